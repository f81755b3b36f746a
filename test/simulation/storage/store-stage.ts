// Provides a file store on the simulated disk, and a model of its expected contents. The model
// tracks which changes are durable and which may be lost in a power failure.

import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { TextBytes } from "../../../src/base/text-bytes.ts";
import { openFileStores } from "../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../src/jetstream/store/memory/memory-stores.ts";
import { messageCost } from "../../../src/jetstream/store/message-cost.ts";
import {
  type MessageStore,
  messageTag,
  type NewMessage,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { attemptRead } from "../../../src/jetstream/store/unreadable.ts";
import type { TieredStorage } from "../../../src/jetstream/tier/tiered-storage.ts";
import type { Log } from "../../../src/ports/log.ts";
import type { SealerSource } from "../../../src/storage/crypto/sealing.ts";
import type { SegmentLimits } from "../../../src/storage/segment/segment-size.ts";
import type { DiskBudget } from "../../../src/storage/space/disk-budget.ts";
import { compression } from "../../support/compression.ts";
import { KeepingLog } from "../host/keeping-log.ts";
import type { SimulatedDisk } from "../host/simulated-disk.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { ToySealer } from "./toy-sealer.ts";

const checksumModule = new WebAssembly.Module(
  readFileSync(join(import.meta.dir, "../../../wasm/checksum.wasm")),
);

export const location = { account: "A", stream: "S" } as const;
export const storeDirectory = "/data/jetstream";
export const messagesDirectory: string = `${storeDirectory}/A/streams/S/messages`;

/** Settings that differ from those of a real server. */
export interface StoreVariety {
  readonly space?: DiskBudget;
  readonly syncIntervalMillis?: number;
  readonly segmentLimits?: SegmentLimits;
  readonly blockCacheBytes?: number;
  readonly checkpointBytes?: number;
  readonly smallFilesBytes?: number;
  readonly redoFileBytes?: number;
  /** 1 sends the small batches of a single stream through the redo log. */
  readonly minSharers?: number;
  readonly longBatchBytes?: number;
  readonly secondSyncBytes?: number;
  readonly isSealed?: boolean;
  /** Makes some messages longer than a block. */
  readonly hasLongMessages?: boolean;
  /** Lengthens all messages. From about 400 bytes on, their heads are stored. */
  readonly minBodyBytes?: number;
  readonly sealers?: SealerSource;
  readonly log?: Log;
  readonly scrubRate?: number;
  readonly tieredStorage?: TieredStorage | null;
  readonly wake?: () => void;
}

export function openStores(
  disk: SimulatedDisk,
  time: SimulatedTime,
  random: SimulatedRandom,
  variety: StoreVariety,
): Stores {
  const { isSealed, hasLongMessages: _, minBodyBytes: __, ...others } = variety;
  return openFileStores({
    disk,
    clock: time,
    timers: time,
    random,
    log: new KeepingLog(),
    isAudited: true,
    checksumModule,
    compression,
    directory: storeDirectory,
    syncIntervalMillis: 0,
    sealers: isSealed === true ? { sealerFor: () => new ToySealer() } : null,
    wake: () => undefined,
    memory: new MemoryStores({ wake: () => undefined }),
    ...others,
  });
}

interface Stored {
  readonly text: string;
  readonly cost: number;
  /**
   * The tickets of the message's append and removal. The latter is Infinity if it was not removed.
   */
  readonly added: number;
  removed: number;
}

export interface StageOptions {
  readonly random: SimulatedRandom;
  /** The disk's clock. */
  readonly time: SimulatedTime;
  readonly variety: StoreVariety;
}

/** When syncs are not awaited, all data is synced within this time after it was written. */
const surelySyncedMillis = 200;

export class StoreStage {
  readonly random: SimulatedRandom;
  readonly #variety: StoreVariety;
  disk: SimulatedDisk;
  time: SimulatedTime;
  stores: Stores;
  store: MessageStore;
  /** All messages that may be in the store, by sequence. */
  #messages: Map<number, Stored> = new Map();
  /** The last sequence given to a message that is durable. */
  #durableLast = 0;
  /** The last change that was durable when the power failed. */
  #durable = 0;
  /** The last change that must have been synced. */
  #synced = 0;
  #lastTimeMicros = 1_700_000_000_000_000;
  readonly #view: MessageView = new MessageView();

  constructor(disk: SimulatedDisk, options: StageOptions) {
    this.random = options.random;
    this.#variety = options.variety;
    this.disk = disk;
    this.time = options.time;
    this.stores = this.#openStores();
    this.store = this.#openStore();
  }

  get isRelaxed(): boolean {
    return (this.#variety.syncIntervalMillis ?? 0) > 0;
  }

  // --- changes

  append(tags = 0): void {
    const { random, store } = this;
    if (store.failure !== null) {
      return;
    }
    const sequence = store.state.lastSequence + (random.isOne(12) ? 1 + random.below(4) : 1);
    const extra = this.#variety.hasLongMessages === true && random.isOne(3) ? 8000 : 0;
    const { minBodyBytes = 0 } = this.#variety;
    const length =
      minBodyBytes + extra + (random.isOne(8) ? random.below(3000) : random.below(120));
    const bodyBytes = Uint8Array.from({ length }, (_, at) => 1 + ((sequence * 7 + at) % 250));
    const headerBytes = new TextEncoder().encode(random.isOne(4) ? "NATS/1.0\r\nA: b\r\n\r\n" : "");
    this.#lastTimeMicros += random.below(1000);
    const message: NewMessage = {
      sequence,
      timeMicros: this.#lastTimeMicros,
      restNanos: random.below(1000),
      subject: `s.${random.below(6)}`,
      headerBytes,
      headerStart: 0,
      headerLength: headerBytes.length,
      bodyBytes,
      bodyStart: 0,
      bodyLength: bodyBytes.length,
      expiresMicros: random.isOne(5) ? this.#lastTimeMicros + 1000 : 0,
      tags,
    };
    store.append(runOfOne(message));
    const { subject } = message;
    this.#messages.set(sequence, {
      text: textOf(message),
      cost: messageCost("file", subject.length, headerBytes.length, length),
      added: store.written,
      removed: Number.POSITIVE_INFINITY,
    });
  }

  /** Appends consecutive messages on one subject together. */
  appendRun(): void {
    const { random, store } = this;
    if (store.failure !== null) {
      return;
    }
    const { minBodyBytes = 0 } = this.#variety;
    const firstSequence = store.state.lastSequence + 1;
    const firstMicros = this.#lastTimeMicros + random.below(1000);
    const lengths = Array.from(
      { length: 1 + random.below(20) },
      () => minBodyBytes + random.below(200),
    );
    const subject = `s.${random.below(6)}`;
    const select = (index: number): NewMessage => {
      const sequence = firstSequence + index;
      const bodyLength = lengths[index] ?? 0;
      return {
        sequence,
        timeMicros: firstMicros + index,
        restNanos: 0,
        subject,
        headerBytes: new Uint8Array(0),
        headerStart: 0,
        headerLength: 0,
        bodyBytes: new Uint8Array(bodyLength).fill(1 + (sequence % 250)),
        bodyStart: 0,
        bodyLength,
        expiresMicros: 0,
        tags: 0,
      };
    };
    const count = lengths.length;
    const contentBytes = lengths.reduce((sum, length) => sum + subject.length + length, 0);
    store.append({
      count,
      subject: new TextBytes().set(subject),
      contentBytes,
      select,
    });
    this.#lastTimeMicros = firstMicros + count;
    for (const [index, length] of lengths.entries()) {
      this.#messages.set(firstSequence + index, {
        text: textOf(select(index)),
        cost: messageCost("file", subject.length, 0, length),
        added: store.written,
        removed: Number.POSITIVE_INFINITY,
      });
    }
  }

  /**
   * Appends an atomic batch. Every message but the last is tagged to show that the batch continues.
   */
  appendBatch(): void {
    for (let left = 1 + this.random.below(6); left > 0; left--) {
      this.append(messageTag.batchContinues);
    }
    this.append();
  }

  remove(): void {
    const { state } = this.store;
    const sequence =
      state.firstSequence + this.random.below(state.lastSequence - state.firstSequence + 2);
    this.removeOne(sequence, this.random.isOne(2));
  }

  removeOne(sequence: number, erases: boolean): boolean {
    const wasPresent = this.store.isPresent(sequence);
    const result = attemptRead(() => this.store.remove(sequence, erases));
    const isRemoved =
      result === "unavailable" ? wasPresent && !this.store.isPresent(sequence) : result;
    if (isRemoved) {
      this.#noteRemoved((at) => at === sequence);
    }
    return isRemoved;
  }

  removeBelow(): void {
    const { state, failure } = this.store;
    if (failure !== null) {
      return;
    }
    const span = state.lastSequence - state.firstSequence + 3;
    const first = state.firstSequence + this.random.below(Math.max(1, Math.ceil(span / 3)));
    attemptRead(() => this.store.removeBelow(first));
    // After a read error, some of the messages remain.
    const { firstSequence } = state;
    this.#noteRemoved((at) => at < first && at < firstSequence);
  }

  /** Removes the messages of one subject from a range, as a step of a large purge does. */
  removeMatching(): void {
    const { random, store } = this;
    const { firstSequence, lastSequence } = store.state;
    const subject = `s.${random.below(6)}`;
    const from = firstSequence + random.below(1 + ((lastSequence - firstSequence) >> 1));
    const expected = [...this.#readAll()].filter(([, text]) => text.startsWith(`${subject} `));
    const removed: number[] = [];
    const end = store.removeMatching?.(SubjectFilter.of(subject), from, lastSequence + 1, (at) =>
      removed.push(at),
    );
    const isInRange = (at: number): boolean => at >= from && at < (end ?? 0);
    expect(removed).toEqual(expected.map(([at]) => at).filter(isInRange));
    this.#noteRemoved((at) => removed.includes(at));
  }

  removeAll(): void {
    if (this.store.failure === null) {
      this.store.removeBelow(this.store.state.lastSequence + 1);
      this.#noteRemoved(() => true);
    }
  }

  /** Like a request to purge the whole stream. */
  purge(): void {
    this.removeAll();
    this.store.erasePurged?.(this.store.state.firstSequence);
  }

  skip(): void {
    this.store.skipTo(this.store.state.lastSequence + 1 + this.random.below(5));
  }

  // --- failures and restarts

  async advance(millis: number): Promise<void> {
    const { durable } = this.store;
    await this.time.run(millis);
    if (millis >= surelySyncedMillis) {
      this.#synced = Math.max(this.#synced, durable);
    }
  }

  async settle(): Promise<void> {
    const { store, stores } = this;
    while (store.failure === null && store.durable < store.written) {
      stores.commitTurn();
      await this.time.until(() => store.durable === store.written || store.failure !== null);
    }
  }

  losePower(): void {
    this.#restart((time) => this.disk.losePower(time));
  }

  killProcess(): void {
    this.#restart((time) => this.disk.killProcess(time));
  }

  /** Simulates a repair: a new process opens the store, and the disk works again. */
  async repairAndOpen(): Promise<void> {
    this.disk.fault = () => null;
    this.disk.capacity = Number.MAX_SAFE_INTEGER;
    await this.time.run(1000);
    this.killProcess();
  }

  /** Syncs the recovered data, as startup does before using it. */
  async syncFound(): Promise<void> {
    let isDone = false;
    this.stores.syncFound(() => {
      isDone = true;
    });
    await this.time.until(() => isDone);
    if (this.isRelaxed) {
      this.#synced = this.store.written;
    }
  }

  async closeAndOpen(): Promise<void> {
    await this.#done(this.store.close());
    await this.#done(this.stores.close());
    this.#synced = this.store.durable;
    this.#reopen();
  }

  async end(): Promise<void> {
    await this.#done(this.store.close());
    await this.#done(this.stores.close());
  }

  /** Advances simulated time until the promise settles. */
  async #done(promise: Promise<void>): Promise<void> {
    let isDone = false;
    void promise.then(() => {
      isDone = true;
    });
    await this.time.until(() => isDone);
    await promise;
  }

  // --- checks

  /**
   * Checks after a restart that all durable messages are present, that no unexpected ones are, and
   * that no loss is reported.
   */
  checkRecovered(): void {
    const { store } = this;
    expect(store.failure).toBeNull();
    if (!this.isRelaxed) {
      expect(store.lost).toBeNull();
    }
    expect(store.state.lastSequence).toBeGreaterThanOrEqual(this.#durableLast);
    const found = this.#readAll();
    for (const [sequence, text] of found) {
      const known = this.#messages.get(sequence);
      if (known?.text !== text) {
        expect(known?.text, `message ${sequence} was never stored so`).toBe(text);
      }
    }
    for (const [sequence, known] of this.#messages) {
      this.#checkMessage(sequence, known, found.has(sequence));
    }
    this.#checkNoHoles(found);
    this.#checkNoOpenBatch();
    this.#forgetOthers(found);
    this.checkState();
  }

  /** Checks that the store's state agrees with the messages that can be read. */
  checkState(): void {
    const { state } = this.store;
    const found = this.#readAll();
    const sequences = [...found.keys()];
    const subjects = new Set([...found.values()].map((text) => text.split(" ")[0]));
    const cost = sequences.reduce((sum, at) => sum + (this.#messages.get(at)?.cost ?? 0), 0);
    const first = sequences[0] ?? state.lastSequence + 1;
    expect({ ...pick(state) }).toEqual({
      messages: found.size,
      bytes: cost,
      firstSequence: first,
      subjects: subjects.size,
      deleted: found.size === 0 ? 0 : state.lastSequence - first + 1 - found.size,
    });
    for (const subject of subjects) {
      const own = sequences.filter((at) => found.get(at)?.startsWith(`${subject} `));
      expect(this.store.subjectTotals(subject ?? "")).toEqual({
        messages: own.length,
        first: own[0] ?? 0,
        last: own.at(-1) ?? 0,
      });
    }
  }

  #checkMessage(sequence: number, known: Stored, isFound: boolean): void {
    const durable = this.#durable;
    const isWanted = known.added <= durable && known.removed === Number.POSITIVE_INFINITY;
    if (isWanted && !isFound) {
      throw new Error(`message ${sequence} was durable and is gone`);
    }
    if (known.removed <= durable && isFound) {
      throw new Error(`the removal of message ${sequence} was durable, and it is there`);
    }
  }

  /** The store does not end in the middle of a batch. */
  #checkNoOpenBatch(): void {
    const { lastSequence } = this.store.state;
    this.store.index.eachTagged(messageTag.batchContinues, lastSequence, (sequence) => {
      throw new Error(`message ${sequence} promises another one that is not there`);
    });
  }

  /** Checks that the surviving non-durable messages form a prefix, without gaps. */
  #checkNoHoles(found: ReadonlyMap<number, string>): void {
    if (this.isRelaxed) {
      return;
    }
    let missing = 0;
    for (const [sequence, known] of this.#messages) {
      const mayBeRemoved = known.removed !== Number.POSITIVE_INFINITY;
      if (!found.has(sequence) && !mayBeRemoved && missing === 0) {
        missing = sequence;
      }
      if (missing > 0 && found.has(sequence)) {
        throw new Error(`${sequence} is there without ${missing}`);
      }
    }
  }

  #restart(diskAfter: (time: SimulatedTime) => SimulatedDisk): void {
    this.time.forget();
    this.time = new SimulatedTime();
    this.disk = diskAfter(this.time);
    this.#reopen();
  }

  #reopen(): void {
    this.#durable = this.isRelaxed ? this.#synced : this.store.durable;
    for (const [sequence, { added }] of this.#messages) {
      if (added <= this.#durable) {
        this.#durableLast = Math.max(this.#durableLast, sequence);
      }
    }
    this.stores = this.#openStores();
    this.store = this.#openStore();
  }

  /** Resets the model to the recovered messages, all of which are now durable. */
  #forgetOthers(found: ReadonlyMap<number, string>): void {
    const kept = new Map<number, Stored>();
    for (const [sequence, known] of this.#messages) {
      if (found.has(sequence)) {
        kept.set(sequence, { ...known, added: 0, removed: Number.POSITIVE_INFINITY });
      }
    }
    this.#messages = kept;
    this.#durable = 0;
    this.#synced = 0;
    // The sequence of an unreadable message is not persisted yet.
    const lastFound = [...found.keys()].at(-1) ?? 0;
    this.#durableLast = this.isRelaxed ? lastFound : this.store.state.lastSequence;
  }

  #noteRemoved(isRemoved: (sequence: number) => boolean): void {
    for (const [sequence, known] of this.#messages) {
      if (known.removed === Number.POSITIVE_INFINITY && isRemoved(sequence)) {
        known.removed = this.store.written;
      }
    }
  }

  #readAll(): Map<number, string> {
    const found = new Map<number, string>();
    let at = 0;
    while (this.store.next(SubjectFilter.all, at, this.#view)) {
      const view = this.#view;
      found.set(
        view.sequence,
        textOf({
          ...view,
          subject: view.subject,
          headerBytes: view.headers,
          headerStart: 0,
          bodyBytes: view.body,
          bodyStart: 0,
          tags: 0,
        }),
      );
      at = view.sequence + 1;
    }
    return found;
  }

  #openStores(): Stores {
    const { time } = this;
    // A batch that waits for the redo log is flushed only at the end of a turn.
    const wake = (): void => time.endOfTurn(() => stores.commitTurn());
    const variety = this.#variety.minSharers === 1 ? { wake, ...this.#variety } : this.#variety;
    const stores = openStores(this.disk, time, this.random, variety);
    return stores;
  }

  #openStore(): MessageStore {
    return this.stores.openMessages(location, {
      storage: "file",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    });
  }
}

function textOf(message: NewMessage): string {
  const { subject, timeMicros, restNanos, expiresMicros, headerBytes, bodyBytes } = message;
  const content = Buffer.concat([headerBytes, bodyBytes]).toString("latin1");
  return `${subject} ${timeMicros} ${restNanos} ${expiresMicros} ${content}`;
}

function pick(state: MessageStore["state"]): Readonly<Record<string, number>> {
  const { messages, bytes, firstSequence, subjects, deleted } = state;
  return { messages, bytes, firstSequence, subjects, deleted };
}
