// Implements a test-only session protocol with the lines "sub SUBJECT" and "pub SUBJECT TEXT". It
// is symmetric, so two brokers can use it with each other. Its bytes never pass through the client
// parser.

import type { Account } from "../../src/accounts/account.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { Connection } from "../../src/broker/connection/connection.ts";
import { type ConnectionRecord, recordOf } from "../../src/broker/connection/connection-record.ts";
import type { Decoder } from "../../src/broker/connection/connection-session.ts";
import type { PassingMessage } from "../../src/broker/message.ts";
import type { Link, SessionFactory } from "../../src/broker/session/session.ts";
import type { Subscriber } from "../../src/broker/subscriber.ts";
import { type Outcome, outcome } from "../../src/wasm/fabric.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const newLine = 0x0a;

class LineSession implements Link, Decoder, Subscriber {
  readonly waitsForMoves = false;
  readonly backlogMillis = 0;
  readonly remoteName = "";
  readonly kind = "leafnode";
  readonly logSuffix = "";
  readonly keepsChunks = true;
  readonly takesTraces = false;
  readonly requester = null;
  readonly account: Account;
  readonly connection: Connection;
  readonly #broker: Broker;
  readonly #greeting: string;
  readonly #subscriptions: Disposable[] = [];
  #unread: Uint8Array = new Uint8Array(0);

  constructor(broker: Broker, connection: Connection, account: Account, greeting: string) {
    this.#broker = broker;
    this.connection = connection;
    this.account = account;
    this.#greeting = greeting;
  }

  mayOnlyRespond(): boolean {
    return false;
  }

  get decoder(): Decoder {
    return this;
  }

  record(): ConnectionRecord {
    const facts = {
      name: "lines",
      language: "",
      version: "",
      user: "",
      account: this.account.name,
    };
    const counters = this.#broker.fabric.slotCounters(this.connection.slot);
    return recordOf(this.connection, facts, counters);
  }

  greet(): void {
    this.connection.write(encoder.encode(this.#greeting));
  }

  awaitPeer(): void {
    // This protocol has no idle timeout.
  }

  onDue(): void {
    throw new Error("no deadline was set");
  }

  onClosed(): void {
    for (const subscription of this.#subscriptions) {
      subscription[Symbol.dispose]();
    }
  }

  // --- input from the peer

  ingest(_slot: number, chunk: Uint8Array): Outcome {
    this.#unread = this.#unread.length === 0 ? chunk : Buffer.concat([this.#unread, chunk]);
    return this.resume();
  }

  resume(): Outcome {
    for (;;) {
      const end = this.#unread.indexOf(newLine);
      if (end === -1) {
        return outcome.done;
      }
      const line = decoder.decode(this.#unread.subarray(0, end));
      const [verb = "", subject = "", ...text] = line.split(" ");
      this.#unread = this.#unread.subarray(end + 1);
      const client = this.#broker.internalClient(this.account);
      if (verb === "pub") {
        client.publish(subject, text.join(" "), { origin: this.connection.slot });
        return outcome.rows;
      }
      if (verb === "sub") {
        this.#subscriptions.push(client.subscribe(subject, this));
      }
    }
  }

  saveInput(): void {
    // Unread input stays in the buffer.
  }

  // --- messages from other publishers

  deliver(message: PassingMessage): void {
    const line = `pub ${message.subject} ${decoder.decode(message.body)}\n`;
    this.connection.write(encoder.encode(line));
  }
}

/** Creates the session factory that a listener or dialler passes to the broker. */
export function lineSessions(
  broker: Broker,
  account: Account,
  greeting = "hello\n",
): SessionFactory {
  return { open: (connection) => new LineSession(broker, connection, account, greeting) };
}
