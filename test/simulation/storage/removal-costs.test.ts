// Counts the reads and rewrites that the removal of messages causes.

import { expect, spyOn, test } from "bun:test";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { HeadPage } from "../../../src/storage/segment/head-page.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, messagesDirectory, openStores } from "./store-stage.ts";

const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;
const bodyLength = 128 * 1024;
/** Each segment takes this many messages. */
const perSegment = 40;

interface Filled {
  readonly store: MessageStore;
  readonly time: SimulatedTime;
  readonly disk: SimulatedDisk;
  readonly costs: { reads: number; rewrites: number };
}

/**
 * Stores messages on the subjects `s.0` and `s.1` in turn. The cache contains their heads, but none
 * of their blocks.
 */
async function filled(
  count: number,
  length: number = bodyLength,
  blockCacheBytes: number = 1 << 19,
): Promise<Filled> {
  const time = new SimulatedTime();
  const random = new SimulatedRandom(1);
  const disk = new SimulatedDisk({ random, timers: time });
  // On a slow device the stream would use the redo log, which reads the header of each segment.
  disk.maxSyncMillis = 1;
  const wake = (): void => void time.after(0, () => stores.commitTurn());
  const bytes = Math.max(perSegment * length, 1 << 20);
  const segmentLimits = { minBytes: bytes, maxBytes: bytes, minMillis: 0 };
  const stores = openStores(disk, time, random, { segmentLimits, wake, blockCacheBytes });
  const store = stores.openMessages(location, options);
  for (let sequence = 1; sequence <= count; sequence++) {
    const bodyBytes = new Uint8Array(length).fill(sequence);
    const subject = `s.${sequence % 2}`;
    store.append(runOfOne(newMessage({ sequence, subject, bodyBytes, bodyLength: length })));
    await time.until(() => store.durable === store.written);
  }
  const costs = { reads: 0, rewrites: 0 };
  disk.fault = (action, path) => {
    costs.reads += action === "read" ? 1 : 0;
    costs.rewrites += action === "open" && path.endsWith(".log.tmp") ? 1 : 0;
    return null;
  };
  return { store, time, disk, costs };
}

test("long messages are removed without reading them", async () => {
  const { store, costs } = await filled(20);
  const { bytes } = store.state;
  store.removeBelow(5);
  for (let left = 6; left > 0; left--) {
    expect(store.remove(store.subjectTotals("s.0")?.first ?? 0, false)).toBeTrue();
  }
  expect(costs.reads).toBe(0);
  expect(store.subjectTotals("s.0")).toEqual({ messages: 2, first: 18, last: 20 });
  expect([store.state.firstSequence, store.state.bytes]).toEqual([5, bytes / 2]);
  expect(store.read(5, new MessageView())).toBeTrue();
  expect(costs.reads).toBe(1);
});

test("a message that replaces a diverged one is not described by the former head", async () => {
  const { store } = await filled(4);
  store.integrity?.discard(2);
  const bodyBytes = new Uint8Array(9);
  const message = newMessage({ sequence: 2, subject: "other", bodyBytes, bodyLength: 9 });
  expect(store.restore?.(message)).toBeTrue();
  const view = new MessageView();
  expect([store.describe(2, view), view.subject, view.bodyLength]).toEqual([true, "other", 9]);
  expect(store.remove(2, false)).toBeTrue();
  expect([store.subjectTotals("other"), store.subjectTotals("s.0")?.messages]).toEqual([null, 1]);
});

/** Appends and evicts until `kept` messages have been replaced, and returns the number of reads. */
async function turnOver(
  { store, time, costs }: Filled,
  kept: number,
  length: number,
  batch: number,
): Promise<number> {
  const bodyBytes = new Uint8Array(length + 1);
  costs.reads = 0;
  for (let count = 1; count <= kept; count++) {
    const sequence = store.state.lastSequence + 1;
    const body = { bodyBytes, bodyLength: length + (sequence % 2) };
    store.append(runOfOne(newMessage({ sequence, subject: `s.${sequence % 100}`, ...body })));
    if (batch === 1) {
      store.remove(sequence - kept, false);
    } else if (count % batch === 0 && sequence > kept) {
      store.removeBelow(sequence + 1 - kept);
    }
    if (count % 100 === 0) {
      await time.until(() => store.durable === store.written);
    }
  }
  return costs.reads;
}

test.each([
  [200, 4000, 20, 1 << 19],
  [5000, 100, 1, 1 << 19],
  [60_000, 40, 100, 1 << 22],
])(
  "a stream of %i messages of %i bytes that evicts %i at a time reads nothing once it has turned over",
  async (kept, length, batch, cacheBytes) => {
    const stage = await filled(0, length, cacheBytes);
    const { store } = stage;
    await turnOver(stage, kept, length, batch);
    const { bytes } = store.state;
    expect(await turnOver(stage, kept, length, batch)).toBeWithin(1, bytes / 50_000);
    await turnOver(stage, kept, length, batch);
    expect(await turnOver(stage, kept, length, batch)).toBe(0);
    expect(store.state).toMatchObject({ bytes, messages: kept, subjects: 100 });
    const totals = { messages: kept / 100, first: 3 * kept + 100, last: 4 * kept };
    expect(store.subjectTotals("s.0")).toEqual(totals);
  },
  120_000,
);

test("the heads of overwritten values are dropped although a few old messages stay", async () => {
  const stage = await filled(0, 4000, 1 << 22);
  const { store, time } = stage;
  await turnOver(stage, 2000, 4000, 100);
  await turnOver(stage, 2000, 4000, 100);
  using added = spyOn(HeadPage.prototype, "add");
  const first = store.state.lastSequence + 1;
  for (let sequence = first; sequence < first + 40_000; sequence++) {
    store.append(runOfOne(newMessage({ sequence, subject: `k.${sequence % 100}` })));
    if (sequence - 100 >= first && sequence % 1000 !== 0) {
      store.remove(sequence - 100, false);
    }
    if (sequence % 1000 === 0) {
      await time.until(() => store.durable === store.written);
    }
  }
  const pages = [...new Set(added.mock.contexts as HeadPage[])];
  expect(pages.map(({ cacheSlot }) => cacheSlot >= 0).slice(0, 4)).toEqual([
    true,
    false,
    false,
    false,
  ]);
  expect(store.remove(19_900, false)).toBeTrue();
}, 120_000);

test("a stream whose heads exceed the cache reads the rest in bulk", async () => {
  const stage = await filled(0, 100, 1 << 20);
  await turnOver(stage, 40_000, 100, 100);
  const { bytes } = stage.store.state;
  await turnOver(stage, 40_000, 100, 100);
  expect(await turnOver(stage, 40_000, 100, 100)).toBeWithin(1, bytes / 50_000);
  expect(stage.store.state.bytes).toBe(bytes);
}, 120_000);

test.each([bodyLength, 50_000])(
  "a first segment of %i-byte messages that is being emptied is not rewritten",
  async (length) => {
    const { store, time, disk, costs } = await filled(4 * perSegment, length);
    for (let first = 2; first <= perSegment + 1; first++) {
      store.removeBelow(first);
      await time.run(1000);
    }
    expect(disk.exists(`${messagesDirectory}/0000000001.log`)).toBeFalse();
    expect(costs).toEqual({ reads: 0, rewrites: 0 });
  },
);

test("a first segment that stays sparse is rewritten, and only its live long messages are read", async () => {
  const { store, time, disk, costs } = await filled(perSegment + 1);
  store.removeBelow(perSegment - 1);
  await time.run(4000);
  expect(costs.rewrites).toBe(0);

  await time.run(2000);
  expect(costs.rewrites).toBe(1);
  // Each message was a batch, which begins with a block that contains only its sync marker.
  expect(costs.reads).toBeLessThanOrEqual(perSegment + 2);
  expect(disk.size(`${messagesDirectory}/0000000001.log`)).toBeLessThan(3 * bodyLength);
  const view = new MessageView();
  expect(store.read(perSegment, view)).toBeTrue();
  expect(view.body).toEqual(new Uint8Array(bodyLength).fill(perSegment));
});

test("a second rewrite keeps the long messages that follow removed ones of the same length", async () => {
  const { store, time, disk } = await filled(perSegment + 1);
  const view = new MessageView();
  for (const kept of [
    [1, 5, 9, 13, 17, 21, 25, 29],
    [1, 17],
  ]) {
    for (let sequence = 1; sequence <= perSegment; sequence++) {
      if (!kept.includes(sequence)) {
        store.remove(sequence, false);
      }
    }
    await time.run(20_000);
    expect(store.lost?.sequences).toBeUndefined();
    expect(kept.filter((sequence) => store.read(sequence, view))).toEqual(kept);
    const size = disk.size(`${messagesDirectory}/0000000001.log`);
    expect(size).toBeLessThan((kept.length + 1) * bodyLength);
  }
});

test("a spared first segment is rewritten once the rest of the stream has been removed", async () => {
  const { store, time, costs, disk } = await filled(4 * perSegment);
  store.removeBelow(perSegment);
  await time.run(10_000);
  expect(costs.rewrites).toBe(0);
  for (let sequence = perSegment + 1; sequence <= 4 * perSegment; sequence++) {
    store.remove(sequence, false);
  }
  await time.run(2000);
  expect(disk.size(`${messagesDirectory}/0000000001.log`)).toBeLessThan(2 * bodyLength);
});

test("a search skips a long message that turns out to be damaged", async () => {
  const { store, disk } = await filled(6);
  const view = new MessageView();
  using file = disk.openFile(`${messagesDirectory}/0000000001.log`, "update");
  for (const sequence of [2, 4]) {
    file.write(new Uint8Array(8), 0, 8, (sequence - 0.5) * bodyLength);
  }
  expect(store.next(SubjectFilter.all, 2, view)).toBeTrue();
  expect(view.body).toEqual(new Uint8Array(bodyLength).fill(3));
  expect(store.previous(SubjectFilter.all, 4, view)).toBeTrue();
  expect(view.body).toEqual(new Uint8Array(bodyLength).fill(3));
  expect(store.lost?.sequences).toEqual([2, 4]);
});

test("a range of short messages is read at once, and leaves the state that single removals leave", async () => {
  const [ranged, single] = [await filled(700, 1000), await filled(700, 1000)];
  for (let below = 101; below <= 501; below += 100) {
    // A leader announces evictions some time before it applies them.
    ranged.store.prepareRemoval?.(below + 100);
    ranged.store.removeBelow(below);
    while (single.store.state.firstSequence < below) {
      single.store.remove(single.store.state.firstSequence, false);
    }
    expect(ranged.store.state).toEqual(single.store.state);
  }
  expect([ranged.costs.reads, single.costs.reads]).toEqual([2, 2]);
  expect(ranged.store.subjectTotals("s.0")).toEqual({ messages: 100, first: 502, last: 700 });
  const view = new MessageView();
  expect(ranged.store.next(SubjectFilter.all, 1, view)).toBeTrue();
  expect(view.body).toEqual(new Uint8Array(1000).fill(501));
});

test("a range is removed although one of its records is damaged and its first read fails", async () => {
  const { store, disk } = await filled(300, 1000);
  using file = disk.openFile(`${messagesDirectory}/0000000001.log`, "update");
  file.write(new Uint8Array(8).fill(255), 0, 8, 150_000);
  let reads = 0;
  disk.fault = (action) => (action === "read" && reads++ === 0 ? "EIO" : null);
  store.removeBelow(101);
  store.removeBelow(201);
  expect([store.state.firstSequence, store.state.messages, store.lost]).toEqual([201, 100, null]);
});
