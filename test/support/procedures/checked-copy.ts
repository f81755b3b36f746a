// Runs the worker of one mirror or sourcing stream, and compares the messages that it receives with
// those that are due.

import assert from "node:assert/strict";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import type { ClientConnection } from "../../../src/client/client-connection.ts";

export interface Message {
  /** The last token of the subject. */
  readonly key: string;
  /** Unique in the estate. It begins with the key. */
  readonly body: string;
  /** The origin's sequence. */
  readonly sequence: number;
}

export const pullMillis = 3000;

export class CheckedCopy {
  readonly config: { readonly name: string; readonly [setting: string]: unknown };
  /** The keys that the copy's filters select. */
  keys: readonly string[];
  /** A source's `opt_start_seq`, or 0. */
  start = 0;
  /** True for a mirror, until its origin uses a sequence again. */
  hasOriginSequences: boolean;
  /** After its first fault, a copy is no longer awaited or checked. */
  hasFailed = false;
  /** The messages that are due since the last check. */
  #due: Message[] = [];
  /** The bodies received since the last check, by the copy's sequence. */
  readonly #received: Map<number, string> = new Map();
  /** Identifies redeliveries, which a crash may cause and which are not second copies. */
  readonly #seen: Set<string> = new Set();
  #client: ClientConnection | null = null;
  #inbox = "";

  constructor(config: CheckedCopy["config"], keys: readonly string[]) {
    this.config = config;
    this.keys = keys;
    this.hasOriginSequences = "mirror" in config;
  }

  expect(messages: readonly Message[]): void {
    this.#due.push(
      ...messages.filter(({ key, sequence }) => this.keys.includes(key) && sequence >= this.start),
    );
  }

  pull(client: ClientConnection): void {
    if (client !== this.#client) {
      this.#client = client;
      this.#inbox = client.newInbox();
      client.subscribe(this.#inbox, {
        onError: assert.fail,
        onMessage: ({ reply, payload }) => {
          if (reply !== "") {
            this.#record(Number(reply.split(".").at(-4)), utf8Text(payload));
            client.post({ subject: reply, payload: utf8Bytes("+ACK") });
          }
        },
      });
    }
    const subject = `$JS.API.CONSUMER.MSG.NEXT.${this.config.name}.worker`;
    const request = utf8Bytes(JSON.stringify({ batch: 1000, expires: pullMillis * 1e6 }));
    client.post({ subject, payload: request }, this.#inbox);
  }

  #record(sequence: number, body: string): void {
    if (!this.#seen.has(`${sequence} ${body}`)) {
      this.#seen.add(`${sequence} ${body}`);
      this.#received.set(sequence, body);
    }
  }

  get isWaiting(): boolean {
    return !this.hasFailed && this.#missing().length > 0;
  }

  /** A bucket may replace a value before the worker reads it, so only the last one is required. */
  #missing(): string[] {
    const required =
      "max_msgs_per_subject" in this.config
        ? [...new Map(this.#due.map((message) => [message.key, message])).values()]
        : this.#due;
    const received = new Set(this.#received.values());
    return required.map(({ body }) => body).filter((body) => !received.has(body));
  }

  /** Describes what went wrong since the last check, or returns null. */
  check(): string | null {
    const faults = {
      missing: this.#missing(),
      repeated: [] as string[],
      reordered: [] as string[],
      renumbered: [] as string[],
    };
    const due = new Map(this.#due.map((message, index) => [message.body, { ...message, index }]));
    const lastIndexes = new Map<string, number>();
    for (const [sequence, body] of [...this.#received].sort(([one], [other]) => one - other)) {
      const message = due.get(body);
      due.delete(body);
      if (message === undefined) {
        faults.repeated.push(body);
        continue;
      }
      if (message.index < (lastIndexes.get(message.key) ?? 0)) {
        faults.reordered.push(body);
      }
      if (this.hasOriginSequences && sequence !== message.sequence) {
        faults.renumbered.push(`${body} from ${message.sequence} to ${sequence}`);
      }
      lastIndexes.set(message.key, message.index);
    }
    this.#due = [];
    this.#received.clear();
    const found = Object.entries(faults).filter(([, bodies]) => bodies.length > 0);
    if (this.hasFailed || found.length === 0) {
      return null;
    }
    this.hasFailed = true;
    return found
      .map(([kind, bodies]) => `${bodies.length} ${kind} (${bodies.slice(0, 6).join(", ")})`)
      .join(", ");
  }
}
