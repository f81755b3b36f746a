// Reads an account's part of the fabric's traffic log in steps, and pairs the forwarded requests
// with their responses.

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { LoggedMessage } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";

/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;

/** One reader serves any number of the account's streams. */
export class LogReader {
  readonly client: InternalClient;
  readonly requests: LoggedMessage[] = [];
  /** The log has dropped entries between two updates. */
  hasGap = false;
  /** The last response to each subject. */
  readonly #responses: Map<string, LoggedMessage> = new Map();
  /**
   * The position at which each reply subject first appears, or -1 if a request has used it after
   * that.
   */
  readonly #firstAt: Map<string, number> = new Map();
  #end: number;
  #reading: Gradual<void>;

  constructor(client: InternalClient, from: number, sinceMillis = 0) {
    this.client = client;
    this.#end = from;
    this.#reading = this.#read(sinceMillis);
  }

  /** Reads the entries that the log has now. Callers may run at the same time. */
  *update(): Gradual<void> {
    const end = this.client.logPosition;
    yield* this.#finishReading();
    while (this.#end < end) {
      this.hasGap ||= this.#end < this.client.fabric.holds.logStartPosition;
      this.#reading = this.#read();
      yield* this.#finishReading();
    }
  }

  /** All callers advance the same reading, which one of them may replace between two steps. */
  *#finishReading(): Gradual<void> {
    while (!this.#reading.next().done) {
      yield;
    }
  }

  *#read(sinceMillis = 0): Gradual<void> {
    const entries =
      this.#end < this.client.logPosition ? this.client.readLog(this.#end, sinceMillis) : [];
    this.#end = this.client.logPosition;
    yield* forEachInBatches(entries, stepEntries, (logged) => {
      const { isResponse, subject, reply, position } = logged;
      if (isResponse) {
        this.#responses.set(subject, logged);
      } else {
        this.requests.push(logged);
        const isReused = this.#firstAt.has(reply) || this.#responses.has(reply);
        this.#firstAt.set(reply, isReused ? -1 : position);
      }
    });
  }

  responseTo({ reply, position }: LoggedMessage): LoggedMessage | null {
    const response = this.#responses.get(reply);
    return response !== undefined && response.position > position ? response : null;
  }

  /** Whether no other request, and no earlier response, has its reply subject. */
  isUnique({ reply, position }: LoggedMessage): boolean {
    return reply !== "" && this.#firstAt.get(reply) === position;
  }

  /** Whether its reply subject is unique, and its client still waits here. */
  isIdentified(request: LoggedMessage): boolean {
    return this.isUnique(request) && isOwnInbox(this.client, request.reply);
  }
}

/**
 * Whether the subscriber is still a client or leaf node of this server. A leaf cluster may also
 * have links to other servers.
 */
export function isOwnInbox(client: InternalClient, reply: string): boolean {
  const ways = client.locateInbox(reply);
  const isLocal = ways.length > 0 && ways.every((way) => way === "local");
  return isLocal || (ways.includes("leafnode") && !ways.includes("hub"));
}
