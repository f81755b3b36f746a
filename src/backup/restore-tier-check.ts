// Finds out whether the bucket of tiered storage has newer messages of a stream than a point has.

import { listTierCopies } from "../client/tier-copies.ts";
import { Fields } from "../formats/json-fields.ts";
import { settingsOf } from "../formats/metadata-settings.ts";
import { type BackupApi, RequestError } from "./backup-api.ts";
import type { SavedStream } from "./manifest.ts";
import { savedConfigOf } from "./restored-config.ts";

export class RestoreTierCheck {
  readonly #api: BackupApi;
  /** Null until a tiered stream needs them. */
  #copies: readonly Fields[] | null = null;

  constructor(api: BackupApi) {
    this.#api = api;
  }

  /** Describes the newer messages, or returns null. Only warns if the bucket cannot be listed. */
  async newerCopyText(saved: SavedStream): Promise<string | null> {
    if (!isTiered(saved)) {
      return null;
    }
    this.#copies ??= await this.#listCurrent();
    const own = this.#copies.filter((copy) => copy.string("name", "") === saved.name);
    for (const problem of own.map((copy) => copy.string("error", "")).filter(Boolean)) {
      this.#warn(`its copy of ${saved.name} cannot be read (${problem})`);
    }
    const last = own.reduce((highest, copy) => Math.max(highest, copy.number("last_seq", 0)), 0);
    return last > saved.state.last_seq
      ? `tiered storage has ${saved.name} up to sequence ${last}, and the point only up to ${saved.state.last_seq}`
      : null;
  }

  async #listCurrent(): Promise<readonly Fields[]> {
    const api = this.#api;
    try {
      const { copies } = await listTierCopies(
        async (operation, body) =>
          new Fields(await api.retrying(() => api.request(operation, body))),
      );
      return copies
        .map((copy) => new Fields(copy))
        .filter((copy) => !copy.boolean("deleted", false) && !copy.boolean("superseded", false));
    } catch (failure) {
      if (!(failure instanceof RequestError)) {
        throw failure;
      }
      this.#warn(`it cannot be listed (${failure.message})`);
      return [];
    }
  }

  #warn(reason: string): void {
    this.#api.deps.warn(
      `the bucket of tiered storage may have newer messages than the point, but ${reason}: check with midge tier list`,
    );
  }
}

function isTiered(saved: SavedStream): boolean {
  const metadata = new Fields(savedConfigOf(saved)).object("metadata") ?? {};
  return settingsOf("stream").some(
    ({ key, guarantee }) => guarantee === "tiered_storage" && Boolean(metadata[key]),
  );
}
