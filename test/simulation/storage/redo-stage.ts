// Provides several streams, each with a consumer journal, on one simulated disk, and a model of
// what they have acknowledged.

import { expect } from "bun:test";
import {
  emptyMessage,
  type MessageStore,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import type { StateJournal } from "../../../src/jetstream/store/state-journal.ts";
import type { Stores, StreamLocation } from "../../../src/jetstream/store/stores.ts";
import { KeepingLog } from "../host/keeping-log.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { openStores, type StoreVariety, storeDirectory } from "./store-stage.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();

interface Stored {
  readonly text: string;
  readonly added: number;
  removed: number;
}

/** A stream, and a journal whose state is a count that each change increments. */
export class StagedStream {
  readonly location: StreamLocation;
  store: MessageStore;
  journal: StateJournal;
  #messages: Map<number, Stored> = new Map();
  #hasEverFailed = false;
  #count = 0;
  /** The count after each ticket of the journal. */
  #counts: Map<number, number> = new Map();

  constructor(stores: Stores, name: string) {
    this.location = { account: "A", stream: name };
    [this.store, this.journal] = this.#open(stores);
  }

  publish(text: string): number {
    const { store } = this;
    const sequence = store.state.lastSequence + 1;
    const bodyBytes = encoder.encode(text);
    const content = { subject: "s", bodyBytes, bodyLength: bodyBytes.length };
    if (store.failure === null) {
      store.append(runOfOne({ ...emptyMessage(), ...content, sequence, timeMicros: sequence }));
      this.#messages.set(sequence, { text, added: store.written, removed: Infinity });
    }
    return sequence;
  }

  remove(sequence: number, erases: boolean): void {
    const known = this.#messages.get(sequence);
    if (known !== undefined && this.store.remove(sequence, erases)) {
      known.removed = this.store.written;
    }
  }

  purge(): void {
    if (this.store.failure === null) {
      this.store.removeBelow(this.store.state.lastSequence + 1);
      this.store.erasePurged?.(this.store.state.firstSequence);
      for (const known of this.#messages.values()) {
        known.removed = Math.min(known.removed, this.store.written);
      }
    }
  }

  count(how: "append" | "replace", isConfirmed: boolean): void {
    if (this.journal.failure === null) {
      this.#count++;
      this.journal[how](encoder.encode(String(this.#count)));
      this.#counts.set(this.journal.written, this.#count);
      if (isConfirmed) {
        this.journal.wantDurable();
      }
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.store.close(), this.journal.close()]);
  }

  /**
   * Opens the files again, and checks that they contain everything that was durable and nothing
   * that was never stored.
   */
  reopen(stores: Stores): void {
    const { durable } = this.store;
    this.#hasEverFailed ||= this.store.failure !== null;
    const durableCount = this.#counts.get(this.journal.durable) ?? 0;
    [this.store, this.journal] = this.#open(stores);
    expect([this.store.failure, this.journal.failure]).toEqual([null, null]);
    // The part of a record that a failed write left behind can count as a lost message, but it was
    // never acknowledged.
    expect(this.#hasEverFailed || this.store.lost === null).toBe(true);
    const kept = new Map<number, Stored>();
    const view = new MessageView();
    for (const [sequence, { text, added, removed }] of this.#messages) {
      const isFound = this.store.read(sequence, view);
      if (isFound ? removed <= durable : added <= durable && removed === Infinity) {
        throw new Error(
          `${this.location.stream} ${sequence}: ${isFound ? "reappeared" : "is lost"}`,
        );
      }
      if (isFound) {
        expect(decoder.decode(view.body)).toBe(text);
        kept.set(sequence, { text, added: 0, removed: Infinity });
      }
    }
    expect(this.store.state.messages).toBe(kept.size);
    this.#messages = kept;
    this.#checkJournal(durableCount);
  }

  #checkJournal(durableCount: number): void {
    const recovered = this.journal.takeRecovered();
    const records = recovered === null ? [] : [recovered.snapshot, ...recovered.changes];
    const counts = records.map((record) => Number(decoder.decode(record)));
    expect(counts).toEqual(counts.map((_, at) => (counts[0] ?? 0) + at));
    const count = counts.at(-1) ?? 0;
    expect(count).toBeGreaterThanOrEqual(durableCount);
    expect(count).toBeLessThanOrEqual(this.#count);
    this.#count = count;
    this.#counts = new Map([[0, count]]);
  }

  #open(stores: Stores): [MessageStore, StateJournal] {
    const options = { compression: "none", firstSequence: 1, isAsync: false } as const;
    return [
      stores.openMessages(this.location, { storage: "file", ...options }),
      stores.openOrigins(this.location, "file"),
    ];
  }
}

export class RedoStage {
  readonly random: SimulatedRandom;
  readonly streams: StagedStream[];
  readonly #log: KeepingLog = new KeepingLog();
  /** Warnings and errors. */
  readonly logged: string[] = this.#log.complaints;
  readonly #variety: StoreVariety;
  time: SimulatedTime = new SimulatedTime();
  disk: SimulatedDisk;
  stores: Stores;

  constructor(seed: number, streams: number, variety: StoreVariety = {}) {
    this.random = new SimulatedRandom(seed);
    this.#variety = variety;
    this.disk = new SimulatedDisk({ random: this.random, timers: this.time });
    this.disk.makeDirectory("/data");
    this.disk.syncDirectoryNow("/");
    this.stores = this.#openStores();
    this.streams = Array.from(
      { length: streams },
      (_, at) => new StagedStream(this.stores, `S${at}`),
    );
  }

  /** The paths of the redo files, including a spare. */
  get redoFiles(): readonly string[] {
    const names = this.disk.list(storeDirectory).filter((name) => /^\.redo|\.spare$/.test(name));
    return names.map((name) => `${storeDirectory}/${name}`);
  }

  /** The paths of the files that contain the text. */
  filesWith(text: string): readonly string[] {
    const files = [...this.disk.files()];
    return files.filter(([, bytes]) => Buffer.from(bytes).includes(text)).map(([path]) => path);
  }

  /**
   * Publishes to every stream and confirms a change of every journal in one turn. Returns the
   * number of syncs that it took.
   */
  async round(text: string): Promise<number> {
    const { syncs } = this.stores.status;
    for (const stream of this.streams) {
      stream.publish(`${text} ${stream.location.stream}`);
      stream.count("append", true);
    }
    await this.settle();
    return this.stores.status.syncs - syncs;
  }

  async settle(): Promise<void> {
    const all = this.streams.flatMap(({ store, journal }) => [store, journal]);
    for (const { journal } of this.streams) {
      journal.wantDurable();
    }
    const isDone = (): boolean =>
      all.every(({ failure, durable, written }) => failure !== null || durable === written);
    expect(await this.time.until(isDone)).toBe(true);
  }

  /** Deletes a stream and creates an empty one with the same name. */
  async recreate(stream: StagedStream): Promise<void> {
    await this.done(stream.close());
    await this.done(new Promise((resolve) => this.stores.removeStream(stream.location, resolve)));
    this.streams[this.streams.indexOf(stream)] = new StagedStream(
      this.stores,
      stream.location.stream,
    );
  }

  async close(): Promise<void> {
    await this.done(Promise.all(this.streams.map((stream) => stream.close())));
    await this.done(this.stores.close());
  }

  /** Ends the process, and gives it a working disk. */
  crash(how: "losePower" | "killProcess"): void {
    this.time.forget();
    this.time = new SimulatedTime();
    this.disk = this.disk[how](this.time);
  }

  async start(): Promise<void> {
    this.stores = this.#openStores();
    for (const stream of this.streams) {
      stream.reopen(this.stores);
    }
    await this.done(new Promise<void>((resolve) => this.stores.syncFound(resolve)));
  }

  /** Opens only the stores, without the streams. */
  openStores(): Stores {
    this.stores = this.#openStores();
    return this.stores;
  }

  /** Advances simulated time until the promise settles. */
  async done(promise: Promise<unknown>): Promise<void> {
    let isDone = false;
    void promise.then(() => {
      isDone = true;
    });
    // A chain of promises may need several turns.
    for (let turns = 0; turns < 10 && !isDone; turns++) {
      await this.time.until(() => isDone);
    }
    expect(isDone).toBe(true);
  }

  #openStores(): Stores {
    const { time } = this;
    const log = this.#log;
    const wake = (): void => time.endOfTurn(() => stores.commitTurn());
    const stores = openStores(this.disk, time, this.random, { wake, log, ...this.#variety });
    return stores;
  }
}
