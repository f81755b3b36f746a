// Tests the stores of replicas, whose unsynced data is replayed from the Raft log. After a power
// loss, a store must equal one of its earlier states, and never have a gap that replay would not
// fill.

import { expect, test } from "bun:test";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { attemptRead } from "../../../src/jetstream/store/unreadable.ts";
import { MessageDraft } from "../../../src/jetstream/stream/publish/message-draft.ts";
import { maxWriteDelayMillis } from "../../../src/storage/file/group-commit.ts";
import { allSeeds, seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores } from "./store-stage.ts";

const segmentLimits = { minBytes: 4000, maxBytes: 4000, minMillis: 0 };

function append(store: MessageStore, bytes: number): void {
  const draft = new MessageDraft();
  draft.sequence = store.state.lastSequence + 1;
  draft.timeMicros = 1_700_000_000_000_000 + draft.sequence;
  draft.subject = "s";
  draft.setBody(new Uint8Array(bytes).fill(65));
  store.append(runOfOne(draft));
}

test("after a power failure a replica's store ends before the first missing message, and reports no loss", () => {
  let cut = 0;
  for (const seed of allSeeds(40)) {
    const random = new SimulatedRandom(seed);
    const time = new SimulatedTime();
    let disk = new SimulatedDisk({ random, timers: time });
    disk.makeDirectory("/data");
    disk.syncDirectoryNow("/");
    const open = (): { commitTurn: () => void; store: MessageStore } => {
      const stores = openStores(disk, time, random, { syncIntervalMillis: 1000, segmentLimits });
      const options = { storage: "file", compression: "none", firstSequence: 1 } as const;
      const store = stores.openMessages(location, {
        ...options,
        isAsync: true,
        isReplayable: true,
      });
      return { store, commitTurn: () => stores.commitTurn() };
    };
    let durable = 0;
    for (let life = 0; life < 3; life++) {
      const { store, commitTurn } = open();
      const { messages, lastSequence: last } = store.state;
      expect([seed, life, store.lost, messages]).toEqual([seed, life, null, last]);
      expect([seed, life, last >= durable]).toEqual([seed, life, true]);
      for (let turns = random.below(40); turns > 0; turns--) {
        append(store, random.below(900));
        commitTurn();
        if (random.isOne(10)) {
          const { lastSequence } = store.state;
          store.whenSynced(() => {
            durable = lastSequence;
          });
        }
        time.advance(random.below(100));
      }
      const { lastSequence } = store.state;
      disk = disk.losePower(time);
      const found = open().store.state.lastSequence;
      cut += found < lastSequence ? 1 : 0;
      disk = disk.killProcess(time);
    }
  }
  expect(cut).toBeGreaterThan(allSeeds(40).length / 2);
});

test("after a power failure, damage before the durable position truncates nothing", async () => {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  let disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  const options = {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: true,
    isReplayable: true,
  } as const;
  const stores = openStores(disk, time, random, { syncIntervalMillis: 100 });
  const store = stores.openMessages(location, options);
  for (const bytes of [10, 100, 10, 10]) {
    let isSynced = false;
    append(store, bytes);
    store.whenSynced(() => {
      isSynced = true;
    });
    stores.commitTurn();
    await time.until(() => isSynced);
  }
  disk = disk.losePower(time);
  const path = `${messagesDirectory}/0000000001.log`;
  const at = Buffer.from(disk.readBytes(path)).indexOf("A".repeat(100));
  disk.openFile(path, "update").write(Uint8Array.of(1), 0, 1, at);
  const found = openStores(disk, time, random, {}).openMessages(location, options);
  expect(readableIn(found)).toEqual([1, 3, 4]);
});

/**
 * Changes a suspended store, and writes some of its closed batches. Returns its sequences as of the
 * last written batch.
 */
function changeAhead(
  store: MessageStore,
  random: SimulatedRandom,
  endTurn: () => void,
): readonly number[] {
  const closed: (() => void)[] = [];
  let written: readonly number[] = [];
  store.suspendWrites?.();
  for (let turns = 20 + random.below(80); turns > 0; turns--) {
    append(store, random.below(random.isOne(10) ? 9000 : 900));
    const sequence = store.state.lastSequence - random.below(6);
    if (random.isOne(15)) {
      store.removeBelow(Math.max(1, sequence));
    } else {
      store.remove(sequence, false);
    }
    if (random.isOne(3)) {
      const [write, sequences] = [store.closeBatch?.(), readableIn(store)];
      closed.push(() => {
        write?.();
        written = sequences;
      });
    }
    if (random.isOne(3)) {
      closed.shift()?.();
    }
    endTurn();
  }
  return written;
}

function readableIn(store: MessageStore): readonly number[] {
  const view = new MessageView();
  return Array.from({ length: store.state.lastSequence }, (_, at) => at + 1).filter((sequence) =>
    store.read(sequence, view),
  );
}

test("the files of a suspended store have exactly the closed batches that were released", () => {
  for (const seed of seeds(40)) {
    const random = new SimulatedRandom(seed);
    const time = new SimulatedTime();
    const disk = new SimulatedDisk({ random, timers: time });
    disk.makeDirectory("/data");
    const small = { segmentLimits, checkpointBytes: 3000, blockCacheBytes: 10_000, scrubRate: 1e6 };
    const variety = { ...small, syncIntervalMillis: 100, isSealed: random.isOne(3) };
    const options = {
      storage: "file",
      compression: "none",
      firstSequence: 1,
      isAsync: true,
      isReplayable: true,
    } as const;
    const stores = openStores(disk, time, random, variety);
    const store = stores.openMessages(location, options);
    const written = changeAhead(store, random, () => {
      stores.commitTurn();
      time.advance(random.below(100));
    });
    const found = openStores(disk.killProcess(time), time, random, variety).openMessages(
      location,
      options,
    );
    expect([seed, store.failure, store.lost, found.lost]).toEqual([seed, null, null, null]);
    expect([seed, found.state.messages, readableIn(found)]).toEqual([
      seed,
      written.length,
      written,
    ]);
  }
});

test("a busy replica's store writes several turns together, unless they are large or a sync is wanted", async () => {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  const stores = openStores(disk, time, random, {});
  const options = { storage: "file", compression: "none", firstSequence: 1 } as const;
  const store = stores.openMessages(location, { ...options, isAsync: true, isReplayable: true });
  const isWrittenAfter = (action: () => void): boolean => {
    action();
    stores.commitTurn();
    return store.durable === store.written;
  };
  expect(isWrittenAfter(() => append(store, 100))).toBe(true);
  expect(isWrittenAfter(() => append(store, 100))).toBe(false);
  expect(isWrittenAfter(() => append(store, 100))).toBe(false);
  expect(isWrittenAfter(() => time.advance(maxWriteDelayMillis))).toBe(true);
  // A large batch is written as soon as the callback that ends the turn has returned.
  expect(isWrittenAfter(() => append(store, 300_000))).toBe(false);
  await Promise.resolve();
  expect(store.durable).toBe(store.written);
  expect(isWrittenAfter(() => append(store, 100))).toBe(false);
  expect(isWrittenAfter(() => store.whenSynced(() => undefined))).toBe(true);
});

test.each([
  [false, true],
  [true, false],
])("with a reader (%p), a replica drops what it wrote from the cache: %p", (isRead, isDropped) => {
  const random = new SimulatedRandom(1);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  const stores = openStores(disk, time, random, { blockCacheBytes: 1 << 20 });
  const options = { storage: "file", compression: "none", firstSequence: 1 } as const;
  const store = stores.openMessages(location, { ...options, isAsync: true, isReplayable: true });
  const view = new MessageView();
  append(store, 1000);
  if (isRead) {
    store.read(1, view);
  }
  for (let count = 0; count < 300; count++) {
    append(store, 1000);
    time.advance(maxWriteDelayMillis);
    stores.commitTurn();
  }
  let reads = 0;
  disk.fault = (action) => {
    reads += action === "read" ? 1 : 0;
    return null;
  };
  for (let sequence = 1; sequence <= 300; sequence++) {
    expect(store.read(sequence, view) && view.bodyLength).toBe(1000);
  }
  expect(reads > 0).toBe(isDropped);
});

test.each([
  [1, 400, 0, 100],
  [100, 100, 90, 100],
  [100, 900, 200, 400],
])(
  "in batches of %d, an unreplicated stream without readers caches few of %d messages",
  async (batch, count, min, max) => {
    const random = new SimulatedRandom(1);
    const time = new SimulatedTime();
    const disk = new SimulatedDisk({ random, timers: time });
    disk.makeDirectory("/data");
    const stores = openStores(disk, time, random, { blockCacheBytes: 1 << 20 });
    const options = { storage: "file", compression: "none", firstSequence: 1 } as const;
    const store = stores.openMessages(location, { ...options, isAsync: false });
    for (let sequence = 1; sequence <= count; sequence++) {
      append(store, 1000);
      if (sequence % batch === 0) {
        stores.commitTurn();
        await time.until(() => store.durable === store.written);
      }
    }
    disk.fault = (action) => (action === "read" ? "EIO" : null);
    const view = new MessageView();
    let cached = 0;
    for (let sequence = 1; sequence <= count; sequence++) {
      cached += attemptRead(() => store.read(sequence, view)) === true ? 1 : 0;
    }
    expect(cached).toBeWithin(min, max + 1);
  },
);
