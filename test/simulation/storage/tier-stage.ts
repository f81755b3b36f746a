// Provides a tiered file store on the simulated disk, and a memory store that receives the same
// changes as its oracle. After a crash, the changes since the last sync are applied again, as a
// Raft log would do.

import { expect } from "bun:test";
import { copyBytes } from "../../../src/base/bytes.ts";
import { SequenceSet } from "../../../src/base/sequence-set.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { TextBytes } from "../../../src/base/text-bytes.ts";
import { defaultTieredStorageOptions } from "../../../src/config/options/tiered-storage-options.ts";
import { BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import { checksumModule } from "../../../src/host/wasm-modules.ts";
import { fillView } from "../../../src/jetstream/store/index/record-view.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import {
  emptyMessage,
  type MessageStore,
  messageTag,
  type NewMessage,
  runOfOne,
} from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import type { Archive, StoreTier } from "../../../src/jetstream/store/store-tier.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { attemptRead } from "../../../src/jetstream/store/unreadable.ts";
import {
  type ObjectFormatDeps,
  ObjectWriter,
  type WrittenObject,
} from "../../../src/jetstream/tier/format/object-format.ts";
import { objectKey, TieredStorage } from "../../../src/jetstream/tier/tiered-storage.ts";
import { messageLength, writeMessage } from "../../../src/storage/log/record.ts";
import { RecordChecksum } from "../../../src/storage/log/record-checksum.ts";
import { Checksum } from "../../../src/wasm/checksum.ts";
import { s2 } from "../../support/compression.ts";
import { mixedWord } from "../../support/renaming/words.ts";
import { KeptLog } from "../../unit/broker/broker-rig.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedObjectStore } from "../host/simulated-object-store.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores, type StoreVariety } from "./store-stage.ts";

export const tierDirectory: string = `${messagesDirectory}/tier`;

export const formatDeps: ObjectFormatDeps = {
  checksum: new RecordChecksum(Checksum.shared(checksumModule())),
  copyBytes,
  s2,
};
const subjects = ["a.1", "a.2", `a.${mixedWord}`, "b.\udcff", "b.2", "rare"] as const;
const filters = [[], ["a.1"], ["rare"], ["a.*"], ["b.2", "rare"], ["none"]].map(
  (patterns) => new SubjectFilter(patterns),
);

export interface TierVariety extends StoreVariety {
  readonly isReplayable?: boolean;
}

export function tieredStorageOn(
  bucket: SimulatedObjectStore,
  time: SimulatedTime,
  random: SimulatedRandom,
): TieredStorage {
  return new TieredStorage({
    bucket: bucket.portOf("server", time).open(() => defaultTieredStorageOptions),
    url: "s3://bucket",
    formatDeps,
    settings: () => defaultTieredStorageOptions,
    sealing: {
      ciphers: new BunCiphers(),
      s2,
      random,
      key: null,
      previousKey: null,
      cipher: "aes-256-gcm",
    },
  });
}

export class TierStage {
  readonly random: SimulatedRandom;
  readonly oracle: MessageStore = new MemoryStore({
    firstSequence: 1,
    cost: "file",
    onWritten: () => undefined,
  });
  readonly log: KeptLog = new KeptLog();
  variety: TierVariety;
  time: SimulatedTime = new SimulatedTime();
  disk: SimulatedDisk;
  bucket: SimulatedObjectStore;
  stores: Stores;
  store: MessageStore;
  archive: Archive;
  /** The committed objects, and the last sequence that they cover. */
  written: WrittenObject[] = [];
  uploaded = 0;
  /** While true, the store misses all changes, like a replica that is down. */
  isBehind = false;
  /** Chooses the subjects of new messages, instead of the few usual ones. */
  subjectOf: ((sequence: number) => string) | null = null;
  #storage: TieredStorage;
  #limits: readonly [number, number] = [0, 0];
  #unsynced: ((store: MessageStore) => void)[] = [];
  readonly #messages: Map<number, NewMessage> = new Map();
  #lastTimeMicros = 0;
  #attempts = 0;

  constructor(seed: number, variety: TierVariety = {}) {
    this.random = new SimulatedRandom(seed);
    this.variety = { segmentLimits: { minBytes: 2000, maxBytes: 6000, minMillis: 0 }, ...variety };
    this.disk = new SimulatedDisk({ random: this.random, timers: this.time });
    this.bucket = new SimulatedObjectStore(this.time, this.random);
    this.#storage = tieredStorageOn(this.bucket, this.time, this.random);
    this.stores = this.#openStores();
    this.store = this.#openStore();
    this.archive = this.#storage.nextArchive(location, null);
    this.nextEpoch();
  }

  get tier(): StoreTier {
    if (this.store.tier === undefined) {
      throw new Error("the store has no tier");
    }
    return this.store.tier;
  }

  /** The paths of the files in a directory whose names end with the suffix. */
  files(directory: string, suffix: string): readonly string[] {
    const names = this.disk.list(directory).filter((name) => name.endsWith(suffix));
    return names.map((name) => `${directory}/${name}`);
  }

  get segmentBytes(): number {
    return this.files(messagesDirectory, ".log").reduce(
      (sum, path) => sum + this.disk.size(path),
      0,
    );
  }

  // --- changes

  retain(maxBytes: number, maxAgeMicros = 0): void {
    this.#limits = [maxBytes, maxAgeMicros];
    this.tier.retain(maxBytes, maxAgeMicros);
  }

  append(count = 1): void {
    const { random, oracle } = this;
    for (let left = count; left > 0; left--) {
      const sequence = oracle.state.lastSequence + (random.isOne(30) ? 3 : 1);
      const bodyBytes = utf8Bytes(`body-${sequence}-`.padEnd(random.below(100), "x"));
      const headerBytes = utf8Bytes(random.isOne(4) ? "NATS/1.0\r\nA: b\r\n\r\n" : "");
      const timeMicros = Math.max(
        this.#lastTimeMicros + 1,
        Math.floor(this.time.wallMillis()) * 1000,
      );
      this.#lastTimeMicros = timeMicros;
      const message = {
        ...emptyMessage(),
        ...{ sequence, timeMicros, bodyBytes, headerBytes },
        subject:
          this.subjectOf?.(sequence) ?? subjects[random.isOne(60) ? 5 : random.below(5)] ?? "",
        bodyLength: bodyBytes.length,
        headerLength: headerBytes.length,
        expiresMicros: random.isOne(10) ? timeMicros + 1000 : 0,
        tags: random.isOne(5) ? messageTag.messageId : 0,
      };
      this.#messages.set(sequence, message);
      this.#change((store) => {
        if (sequence > store.state.lastSequence) {
          store.append(runOfOne(message));
        }
      });
    }
  }

  remove(sequence: number, erases = false): void {
    this.#change((store) => store.remove(sequence, erases));
  }

  removeBelow(first: number): void {
    this.#change((store) => store.removeBelow(first));
  }

  nextEpoch(): void {
    const archive = this.#storage.nextArchive(location, this.archive);
    this.archive = archive;
    this.#change((store) => store.tier?.apply({ change: "epoch", archive }));
  }

  /** Uploads the next sequences as one object, if they include a message. */
  upload(count: number = Number.MAX_SAFE_INTEGER): void {
    const last = Math.min(this.oracle.state.lastSequence, this.uploaded + count);
    this.commit(this.build(this.uploaded + 1, last));
  }

  /** Writes the present messages in the range to the bucket. Returns null if there are none. */
  build(first: number, last: number): WrittenObject | null {
    const { oracle, archive } = this;
    const writer = new ObjectWriter(formatDeps);
    writer.begin(this.#storage.sealerOf(archive, "none"));
    for (let at = oracle.nextPresent(first); at <= last; at = oracle.nextPresent(at + 1)) {
      writer.add(this.#recordOf(at));
    }
    if (writer.lastSequence === 0) {
      return null;
    }
    const name = `${archive.owner}-${archive.epoch}-${first}-${this.#attempts++}`;
    const written = writer.finish(name, first, last);
    this.bucket.objects.set(objectKey(archive, name), written.bytes.slice());
    return written;
  }

  commit(written: WrittenObject | null): void {
    if (written === null) {
      return;
    }
    const { object, index } = written;
    const { epoch } = this.archive;
    this.written = [
      ...this.written.filter((old) => old.object.lastSequence < object.firstSequence),
      written,
      ...this.written.filter((old) => old.object.firstSequence > object.lastSequence),
    ];
    this.uploaded = Math.max(this.uploaded, object.lastSequence);
    this.#change((store) => store.tier?.apply({ change: "object", epoch, object, index }));
  }

  /** The committed objects that contain a present message. */
  get live(): readonly WrittenObject[] {
    return this.written.filter(
      ({ object }) => this.oracle.nextPresent(object.firstSequence) <= object.lastSequence,
    );
  }

  /** Brings a store that is behind up to date, as a snapshot of a fully uploaded stream does. */
  installSnapshot(): void {
    this.append();
    this.upload();
    const { archive, live } = this;
    const { firstSequence, lastSequence } = this.oracle.state;
    const removed = new SequenceSet();
    removed.addRange(0, firstSequence - 1);
    this.oracle.index.eachGap((first, last) => void removed.addRange(first, last));
    this.isBehind = false;
    this.#change((store) => {
      store.tier?.apply({ change: "epoch", archive });
      for (const { object, index } of live) {
        store.tier?.adopt(object, index, removed);
      }
      for (
        let at = removed.nextPresent(store.state.firstSequence);
        at >= 0 && at <= lastSequence;
        at = removed.nextPresent(at + 1)
      ) {
        store.remove(at, false);
      }
    });
  }

  // --- syncs and restarts

  async sync(): Promise<void> {
    let isSynced = false;
    this.store.whenSynced(() => {
      isSynced = true;
    });
    await this.time.until(() => isSynced);
    this.#unsynced = [];
  }

  /** The next crash repeats none of the changes so far, as on a stream without a Raft log. */
  dropReplay(): void {
    this.#unsynced = [];
  }

  /** Deletes the objects that the store does not list, as the leader does after a sync. */
  async sweep(): Promise<void> {
    const listed = new Set(this.tier.objects.map(({ name }) => objectKey(this.archive, name)));
    await this.sync();
    for (const key of [...this.bucket.objects.keys()].filter((one) => !listed.has(one))) {
      this.bucket.objects.delete(key);
    }
  }

  crash(kind: "power" | "kill", whileDown: () => void = () => undefined): void {
    const { objects } = this.bucket;
    const { time } = this;
    time.forget();
    this.time = new SimulatedTime(time.monotonicMillis());
    this.disk =
      kind === "power" ? this.disk.losePower(this.time) : this.disk.killProcess(this.time);
    this.bucket = new SimulatedObjectStore(this.time, this.random);
    for (const [key, bytes] of objects) {
      this.bucket.objects.set(key, bytes);
    }
    whileDown();
    this.#open();
    for (const change of this.#unsynced) {
      change(this.store);
    }
  }

  async restart(whileDown: () => void = () => undefined): Promise<void> {
    for (const closable of [this.store, this.stores]) {
      let isDone = false;
      void closable.close().then(() => {
        isDone = true;
      });
      await this.time.until(() => isDone);
    }
    this.#unsynced = [];
    whileDown();
    this.#open();
  }

  // --- checks

  /** Compares everything that needs no download, and checks that none was made. */
  checkMetadata(): void {
    const requests = this.bucket.requests.length;
    const { firstSequence, lastSequence } = this.oracle.state;
    const positions = [0, 1, 2, 3].map(
      () => firstSequence + this.random.below(lastSequence - firstSequence + 2),
    );
    expect(this.store.failure).toBeNull();
    expect(this.store.lost).toBeNull();
    expect(this.#answers(this.store, [0, ...positions])).toEqual(
      this.#answers(this.oracle, [0, ...positions]),
    );
    expect(this.tier.objects).toEqual(this.live.map(({ object }) => object));
    expect(this.tier.remoteBytes).toBe(this.live.reduce((sum, { object }) => sum + object.size, 0));
    expect(this.tier.localBytes).toBeLessThanOrEqual(this.store.state.bytes);
    expect(this.bucket.requests.length).toBe(requests);
  }

  /** Reads every message, and waits for the downloads that this takes. */
  async checkContents(): Promise<void> {
    const view = new MessageView();
    const found: string[] = [];
    const expected: string[] = [];
    for (let at = 0; this.oracle.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
      expected.push(`${metadataOf(view)} ${view.headers.join()} ${view.body.join()}`);
    }
    for (let at = 0, waits = 0; waits < 5000;) {
      const result = attemptRead(() => this.store.next(SubjectFilter.all, at, view));
      if (result === false) {
        break;
      }
      if (result === true) {
        found.push(`${metadataOf(view)} ${view.headers.join()} ${view.body.join()}`);
        at = view.sequence + 1;
      } else {
        waits++;
        await this.time.run(10);
      }
    }
    expect(found).toEqual(expected);
  }

  #answers(store: MessageStore, positions: readonly number[]): unknown {
    const view = new MessageView();
    const tagged: number[] = [];
    store.index.eachTagged(messageTag.messageId, 0, (sequence) => void tagged.push(sequence));
    const searches = positions.flatMap((at) =>
      filters.map((filter) => [
        `${filter.patterns} at ${at}`,
        store.count(filter, at),
        store.describeNext(filter, at, view) && metadataOf(view),
        store.describePrevious(filter, at, view) && metadataOf(view),
        store.nextOf(new TextBytes().set("rare"), at),
        store.sequenceAt(this.#messages.get(at)?.timeMicros ?? 0),
      ]),
    );
    const totals = subjects.map((subject) => store.subjectTotals(subject));
    const expired = store.index.expired(Number.MAX_SAFE_INTEGER, 100_000);
    return { state: { ...store.state }, tagged, searches, totals, expired };
  }

  // --- internals

  #change(change: (store: MessageStore) => void): void {
    change(this.oracle);
    if (!this.isBehind) {
      change(this.store);
      this.#unsynced.push(change);
    }
  }

  #recordOf(sequence: number): MessageView {
    const message = this.#messages.get(sequence) ?? emptyMessage();
    const view = new MessageView();
    const hasPrevious = this.oracle.previous(
      new SubjectFilter([message.subject]),
      sequence - 1,
      view,
    );
    const subject = new TextBytes().set(message.subject);
    const bytes = new Uint8Array(messageLength(message, subject));
    const data = new DataView(bytes.buffer);
    writeMessage(
      bytes,
      data,
      0,
      message,
      subject,
      0,
      hasPrevious ? sequence - view.sequence : 0,
      copyBytes,
    );
    fillView(view, bytes, data, 0);
    view.recordStart = 0;
    view.recordsEnd = bytes.length;
    return view;
  }

  #open(): void {
    this.#storage = tieredStorageOn(this.bucket, this.time, this.random);
    this.stores = this.#openStores();
    this.store = this.#openStore();
    this.tier.retain(...this.#limits);
  }

  #openStores(): Stores {
    const { time, log } = this;
    const { isReplayable: _, ...variety } = this.variety;
    const wake = (): void => time.endOfTurn(() => stores.commitTurn());
    const stores = openStores(this.disk, time, this.random, {
      tieredStorage: this.#storage,
      wake,
      log,
      ...variety,
    });
    return stores;
  }

  #openStore(): MessageStore {
    const isReplayable = this.variety.isReplayable === true;
    return this.stores.openMessages(location, {
      storage: "file",
      compression: "none",
      firstSequence: 1,
      isAsync: isReplayable,
      isReplayable,
    });
  }
}

function metadataOf(view: MessageView): string {
  const { sequence, subject, timeMicros, headerLength, bodyLength, expiresMicros } = view;
  return `${sequence} ${subject} ${timeMicros} ${headerLength} ${bodyLength} ${expiresMicros}`;
}
