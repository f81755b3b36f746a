// Represents one authenticated request: its validated parameters, its body, and the resources that end with its response.

import { concatBytes } from "../base/bytes.ts";
import type { Host } from "../ports/host.ts";
import { hasWildcard } from "../subjects/subject.ts";
import { type CallerConnection, tooLarge } from "./caller-connection.ts";
import { callerLeft, causedBy, HttpFailure } from "./http-failure.ts";
import type { ParameterName } from "./parameters.ts";
import type { Session } from "./sessions.ts";

export type Arguments = ReadonlyMap<ParameterName, string>;

/** A body that declares at most this length is read in one step. */
const smallBodyBytes: number = 16 * 1024;

export class Call {
  readonly host: Host;
  readonly request: Request;
  readonly connection: CallerConnection;
  readonly #session: Session;
  readonly #arguments: Arguments;
  #resources: DisposableStack | null = null;
  #reservedBytes = 0;
  #hasEnded = false;

  constructor(host: Host, request: Request, given: Arguments, session: Session) {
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
    if (declared <= smallBodyBytes && !headers.has("transfer-encoding")) {
      return await this.request.bytes().catch(() => Promise.reject(callerLeft));
    }
    const parts: Uint8Array[] = [];
    let length = 0;
    for await (const part of this.bodyParts()) {
      length += part.length;
      if (length > maxPayload) {
        throw tooLarge(maxPayload);
      }
      this.reserve(part.length);
      parts.push(part);
    }
    return concatBytes(parts);
  }

  /** Throws if the body is incomplete. */
  async *bodyParts(): AsyncGenerator<Uint8Array> {
    try {
      yield* this.request.body ?? [];
    } catch (cause) {
      throw causedBy(cause, 400, "the body is incomplete");
    }
    if (this.request.signal.aborted) {
      throw callerLeft;
    }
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
    const { signal } = this.request;
    if (this.#hasEnded || signal.aborted) {
      resource[Symbol.dispose]();
      throw callerLeft;
    }
    if (this.#resources === null) {
      this.#resources = new DisposableStack();
      signal.addEventListener("abort", () => this.end());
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
