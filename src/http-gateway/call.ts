// Represents one authenticated request: its validated parameters, its body, and the resources that
// end with its response.

import { concatBytes } from "../base/bytes.ts";
import type { Host } from "../ports/host.ts";
import type { WebRequest } from "../ports/http.ts";
import { isSubset } from "../subjects/overlap.ts";
import { hasWildcard } from "../subjects/subject.ts";
import { type CallerConnection, tooLarge } from "./caller-connection.ts";
import { callerLeft, HttpFailure } from "./http-failure.ts";
import type { ParameterName } from "./parameters.ts";
import type { Session } from "./sessions.ts";
import type { WebhookSettings } from "./webhooks.ts";

/** Several filters are joined with spaces. */
export type Arguments = ReadonlyMap<ParameterName, string>;

export class Call {
  readonly host: Host;
  readonly request: WebRequest;
  readonly connection: CallerConnection;
  readonly settings: WebhookSettings;
  readonly #session: Session;
  readonly #arguments: Arguments;
  #resources: DisposableStack | null = null;
  #reservedBytes = 0;
  #hasEnded = false;

  constructor(
    host: Host,
    request: WebRequest,
    given: Arguments,
    session: Session,
    settings: WebhookSettings,
  ) {
    this.settings = settings;
    this.host = host;
    this.request = request;
    this.connection = session.connection;
    this.#session = session;
    this.#arguments = given;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  get wantsJson(): boolean {
    return this.request.headers.get("accept")?.includes("application/json") ?? false;
  }

  /** Omits a filter that another one contains, because a consumer would reject it. */
  get filters(): readonly string[] {
    const all = [...new Set(this.#arguments.get("filter")?.split(" "))];
    return all.filter((one) => !all.some((other) => other !== one && isSubset(one, other)));
  }

  /** Returns "" if the parameter is absent. */
  text(name: ParameterName): string {
    return this.#arguments.get(name) ?? "";
  }

  number(name: ParameterName): number | null {
    return this.#arguments.has(name) ? Number(this.text(name)) : null;
  }

  flag(name: ParameterName): boolean {
    return this.text(name) === "true";
  }

  literal(name: "subject" | "reply"): string {
    if (hasWildcard(this.text(name))) {
      throw new HttpFailure(400, `${name} must not have wildcards`);
    }
    return this.text(name);
  }

  /** Reads a body that must fit in one message. */
  async body(): Promise<Uint8Array> {
    const { maxPayload } = this.connection;
    const { headers } = this.request;
    const declared = Number(headers.get("content-length") ?? Number.NaN);
    if (declared > maxPayload) {
      throw tooLarge(maxPayload);
    }
    const parts: Uint8Array[] = [];
    let length = 0;
    for (let part = await this.readPart(); part !== null; part = await this.readPart()) {
      length += part.length;
      if (length > maxPayload) {
        throw tooLarge(maxPayload);
      }
      this.reserve(part.length);
      parts.push(part);
      if (length === declared) {
        break;
      }
    }
    return concatBytes(parts);
  }

  /** Resolves with null at the end of the body. */
  readPart(): Promise<Uint8Array | null> {
    return this.#session.readBodyPart(this.request);
  }

  /** Counts memory towards the session's limit until the call ends. */
  reserve(bytes: number): void {
    if (this.#hasEnded) {
      throw callerLeft;
    }
    this.#session.reserve(bytes);
    this.#reservedBytes += bytes;
  }

  /** Disposes of the resource when the response ends or the caller disconnects. */
  use<Resource extends Disposable>(resource: Resource): Resource {
    if (this.#hasEnded || this.request.isAborted) {
      resource[Symbol.dispose]();
      throw callerLeft;
    }
    if (this.#resources === null) {
      this.#resources = new DisposableStack();
      this.request.onAborted(() => this.end());
    }
    return this.#resources.use(resource);
  }

  end(): void {
    if (!this.#hasEnded) {
      this.#hasEnded = true;
      this.#resources?.dispose();
      this.#session.endRequest(this.#reservedBytes);
    }
  }
}
