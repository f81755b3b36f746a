// Saves the signing keys of one OpenID Connect issuer in a file, for a server that starts while the
// provider is down. The file is a cache: it is not synced, and one that is damaged or too old is
// ignored.

import { messageOf } from "../../base/server-error.ts";
import { utf8Bytes } from "../../base/text.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { Host } from "../../ports/host.ts";

type SavedKeysDeps = Pick<Host, "disk" | "clock" | "crypto" | "log">;

/** Older keys are not used, because the provider is likely to have withdrawn some of them. */
const maxSavedAgeMillis = 7 * 24 * 60 * 60 * 1000;
const ownerOnly = 0o600;

export class SavedKeys {
  readonly #directory: string;
  readonly #path: string;
  readonly #deps: SavedKeysDeps;
  #hasWarned = false;

  /** `source` identifies the issuer and the way in which its keys are fetched. */
  constructor(directory: string, source: string, deps: SavedKeysDeps) {
    this.#directory = directory;
    this.#path = `${directory}/${deps.crypto.sha256(utf8Bytes(source)).toHex().slice(0, 32)}.json`;
    this.#deps = deps;
  }

  read(): readonly JsonObject[] | null {
    const { disk, clock, log } = this.#deps;
    let reason = "the file is damaged";
    try {
      if (!disk.exists(this.#path)) {
        return null;
      }
      const saved = parseJsonObject(disk.readText(this.#path));
      const { keys, fetched }: JsonObject = saved.ok ? saved.value : {};
      if (Array.isArray(keys) && typeof fetched === "number") {
        if (clock.wallMillis() - fetched <= maxSavedAgeMillis) {
          return keys.filter(isJsonObject);
        }
        reason = "they are more than seven days old";
      }
    } catch (failure) {
      reason = messageOf(failure);
    }
    log.warn(`Ignoring the OIDC keys in ${this.#path}: ${reason}`);
    return null;
  }

  write(keys: readonly JsonObject[]): void {
    const { disk, clock, log } = this.#deps;
    const temporary = `${this.#path}.new`;
    try {
      disk.makeDirectory(this.#directory);
      disk.writeText(temporary, JSON.stringify({ fetched: clock.wallMillis(), keys }), ownerOnly);
      disk.rename(temporary, this.#path);
      this.#hasWarned = false;
    } catch (failure) {
      if (!this.#hasWarned) {
        log.warn(`Cannot save the OIDC keys in ${this.#path}: ${messageOf(failure)}`);
      }
      this.#hasWarned = true;
    }
  }
}
