// Writes one imported stream to this server's stores, then opens it again and compares every
// message with what was written. A failure throws ServerError, and the caller discards the whole
// import.

import { equalBytes } from "../../base/bytes.ts";
import { ServerError } from "../../base/server-error.ts";
import { utf8Bytes } from "../../base/text.ts";
import { openStore } from "../assets/stream-host.ts";
import { BackupError } from "../backup/backup-error.ts";
import type { BlockRecord } from "../backup/message-block.ts";
import { RestoredMessages } from "../backup/restored-messages.ts";
import { replaceJournal } from "../replica/written-consumers.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import type { OnDone, Stores, StreamLocation } from "../store/stores.ts";
import { attemptRead } from "../store/unreadable.ts";
import {
  encodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";
import { MessageDigest } from "./message-digest.ts";

/** Verification ends the turn after this many bytes. */
const verifiedBytesPerTurn = 8 * 1024 * 1024;
const maxConcurrentConsumers = 128;
const low32Bits = 0xffff_ffffn;

export interface StreamWriterDeps {
  readonly stores: Stores;
  /** Resolves in a later turn. Rejects if the import is cancelled. */
  readonly nextTurn: () => Promise<void>;
}

/** A consumer in the formats of its files. */
export interface EncodedConsumer {
  readonly name: string;
  readonly description: Uint8Array;
  /** Null if it has not chosen its start position yet. */
  readonly snapshot: Uint8Array | null;
}

export class StreamWriter {
  readonly store: MessageStore;
  readonly digest: MessageDigest = new MessageDigest();
  readonly #deps: StreamWriterDeps;
  readonly #location: StreamLocation;
  readonly #description: StreamDescription;
  readonly #messages: RestoredMessages;
  /** Covers the omitted messages, and after `verify` also the stored ones. */
  readonly #found: MessageDigest = new MessageDigest();
  /** The last change before the current block. */
  #ticket = 0;

  static async create(
    deps: StreamWriterDeps,
    account: string,
    description: StreamDescription,
  ): Promise<StreamWriter> {
    const location = { account, stream: description.config.name };
    await written((done) =>
      deps.stores.describeStream(location, encodeStreamDescription(description), done),
    );
    return new StreamWriter(deps, location, description);
  }

  private constructor(
    deps: StreamWriterDeps,
    location: StreamLocation,
    description: StreamDescription,
  ) {
    const { config } = description;
    this.#deps = deps;
    this.#location = location;
    this.#description = description;
    this.store = openStore(deps.stores, location.account, { ...config, persistMode: "default" });
    // Expired messages are kept, so that the stream removes them itself and places its delete
    // markers.
    this.#messages = new RestoredMessages({ store: this.store, config }, 0);
  }

  add(record: BlockRecord): void {
    const { bytes, subjectStart, subjectLength } = record;
    const subject = bytes.subarray(subjectStart, subjectStart + subjectLength);
    try {
      this.#messages.add(subject, record);
    } catch (failure) {
      throw failure instanceof BackupError ? new ServerError("import", failure.message) : failure;
    }
    this.digest.add(record, Number(record.timeNanos & low32Bits));
  }

  /** Includes a message in the digest without storing it. */
  omit(record: BlockRecord): void {
    const nanos = Number(record.timeNanos & low32Bits);
    this.digest.add(record, nanos);
    this.#found.add(record, nanos);
  }

  /** Waits until the previous block is durable, so that at most two blocks are kept in memory. */
  async endBlock(): Promise<void> {
    const store = this.store;
    const ticket = this.#ticket;
    this.#ticket = store.written;
    await new Promise<void>((resolve) => {
      const check = (): void => {
        if (store.durable >= ticket || store.failure !== null) {
          resolve();
        }
      };
      store.onDurable = check;
      store.onFailed = check;
      check();
    });
    requireSuccess(store.failure);
  }

  /** Records the last sequence and time, which may be those of a deleted message. */
  endMessages(lastSequence: number, lastTimeNanos: bigint): void {
    const store = this.store;
    if (lastSequence > store.state.lastSequence && lastTimeNanos > 0n) {
      // A store keeps the time of its last message when that message is removed.
      const empty = { headerStart: 0, headerLength: 0, bodyStart: 0, bodyLength: 0 };
      const bytes = new Uint8Array(0);
      this.#messages.add(utf8Bytes("_"), {
        ...empty,
        bytes,
        sequence: lastSequence,
        timeNanos: lastTimeNanos,
      });
      store.remove(lastSequence, false);
    }
    store.skipTo(lastSequence + 1);
  }

  async writeSourcePositions(positions: readonly unknown[]): Promise<void> {
    const journal = this.#deps.stores.openOrigins(this.#location, "file");
    requireSuccess(await replaceJournal(journal, utf8Bytes(JSON.stringify(positions))));
  }

  async writeConsumers(consumers: readonly EncodedConsumer[]): Promise<void> {
    await writeConsumers(this.#deps.stores, this.#location, consumers);
  }

  /** Must be called even after a failure. */
  async close(): Promise<void> {
    await this.store.close();
  }

  /** Reads the closed stream from its files. */
  async verify(): Promise<void> {
    const { stores, nextTurn } = this.#deps;
    requireSuccess(this.store.failure);
    const store = openStore(stores, this.#location.account, this.#description.config);
    const digest = this.#found;
    const view = new MessageView();
    let next = store.nextPresent(1);
    const readSome = (): void => {
      for (
        let bytes = 0;
        bytes < verifiedBytesPerTurn && Number.isFinite(next);
        next = store.nextPresent(next + 1)
      ) {
        if (store.read(next, view)) {
          digest.add(view, Math.imul(view.timeMicros % 2 ** 32, 1000) + view.restNanos);
          bytes += view.subjectLength + view.headerLength + view.bodyLength;
        }
      }
    };
    try {
      while (Number.isFinite(next) && attemptRead(readSome) !== "unavailable") {
        await nextTurn();
      }
    } finally {
      await store.close();
    }
    requireSuccess(store.failure);
    const expected = `${this.digest}, last sequence ${this.store.state.lastSequence}`;
    const found = `${digest}, last sequence ${store.state.lastSequence}`;
    requireSuccess(
      found === expected ? null : `verification failed: wrote ${expected}, but read ${found}`,
    );
  }
}

/** Each consumer's state is read back from its files. */
export async function writeConsumers(
  stores: Stores,
  location: StreamLocation,
  consumers: readonly EncodedConsumer[],
): Promise<void> {
  const write = async ({ name, description, snapshot }: EncodedConsumer): Promise<void> => {
    await written((done) => stores.describeConsumer(location, name, description, done));
    if (snapshot !== null) {
      requireSuccess(await replaceJournal(stores.openConsumer(location, name), snapshot));
      const journal = stores.openConsumer(location, name);
      const isSame = equalBytes(journal.takeRecovered()?.snapshot ?? new Uint8Array(0), snapshot);
      await journal.close();
      requireSuccess(isSame ? null : `verification of the consumer ${JSON.stringify(name)} failed`);
    }
  };
  await forEachConcurrently(consumers, maxConcurrentConsumers, write);
}

/** After a failure, it starts no more work, and rejects when the work in progress has ended. */
export async function forEachConcurrently<T>(
  items: readonly T[],
  max: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const queue = items.values();
  const failures: unknown[] = [];
  const drain = async (): Promise<void> => {
    for (const item of queue) {
      if (failures.length === 0) {
        await work(item).catch((failure: unknown) => failures.push(failure));
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(max, items.length) }, drain));
  if (failures.length > 0) {
    throw failures[0];
  }
}

export async function written(write: (onDone: OnDone) => void): Promise<void> {
  requireSuccess(await new Promise<string | null>(write));
}

function requireSuccess(failure: string | null): void {
  if (failure !== null) {
    throw new ServerError("storage", failure);
  }
}
