// Finished segments store the heads of their records. Removals that use them must leave what
// reading the records leaves, also if the heads are damaged.

import { expect, spyOn, test } from "bun:test";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { HeadPage } from "../../../src/storage/segment/head-page.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { readFixture } from "../../support/release-fixtures.ts";
import { allSeeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { messagesDirectory, StoreStage, type StoreVariety } from "./store-stage.ts";

const segmentBytes = 256 * 1024;
const segmentLimits = { minBytes: segmentBytes, maxBytes: segmentBytes, minMillis: 0 };
const count = 4000;

function stageOf(seed: number, variety: StoreVariety, files?: Map<string, Uint8Array>): StoreStage {
  const [random, time] = [new SimulatedRandom(seed), new SimulatedTime()];
  const disk = SimulatedDisk.withFiles(files ?? new Map(), { random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  return new StoreStage(disk, { random, time, variety: { segmentLimits, ...variety } });
}

/** Stores 512 bytes on each of ten subjects in turn, and restarts. */
async function filled(variety: StoreVariety = {}, bodyLength = 512): Promise<StoreStage> {
  const stage = stageOf(1, variety);
  const bodyBytes = new Uint8Array(bodyLength).fill(7);
  for (let sequence = 1; sequence <= count; sequence++) {
    const subject = `größe.${sequence % 10}`;
    stage.store.append(runOfOne(newMessage({ sequence, subject, bodyBytes, bodyLength })));
    if (sequence % 20 === 0) {
      await stage.settle();
    }
  }
  await stage.closeAndOpen();
  return stage;
}

function segmentsOf({ disk }: Pick<StoreStage, "disk">): string[] {
  const names = disk.list(messagesDirectory).filter((name) => name.endsWith(".log"));
  return names.map((name) => `${messagesDirectory}/${name}`);
}

/**
 * Returns the share of the stream's bytes that `work` reads. The first segment is removed before,
 * because it begins without heads.
 */
function shareRead({ disk, store }: StoreStage, work: (store: MessageStore) => void): number {
  store.removeBelow(501);
  const { bytes } = store.state;
  using file = disk.openFile(segmentsOf({ disk })[0] ?? "", "read");
  using read = spyOn(Object.getPrototypeOf(file), "read");
  work(store);
  return read.mock.calls.reduce((sum, call) => sum + Number(call[2]), 0) / bytes;
}

function expectRest({ store }: StoreStage, first: number): void {
  const { messages, bytes, firstSequence, subjects } = store.state;
  const left = count + 1 - first;
  expect([firstSequence, messages, bytes, subjects]).toEqual([first, left, left * 551, 10]);
  const own = Math.ceil(first / 10) * 10;
  expect(store.subjectTotals("größe.0")).toEqual({
    messages: (count - own) / 10 + 1,
    first: own,
    last: count,
  });
}

// With segments this small, the search for each footer reads 6 % of the stream.
const maxShare = 0.12;

test.each([false, true])(
  "removals read heads instead of records (sealed: %p)",
  async (isSealed) => {
    const ranged = await filled({ isSealed });
    expect(shareRead(ranged, (store) => store.removeBelow(3501))).toBeLessThan(maxShare);
    expectRest(ranged, 3501);

    const single = await filled({ isSealed });
    const evict = (store: MessageStore): void => {
      for (let sequence = 1; sequence < 3501; sequence++) {
        store.remove(sequence, false);
      }
    };
    expect(shareRead(single, evict)).toBeLessThan(maxShare);
    expectRest(single, 3501);

    const matching = await filled({ isSealed });
    const purge = (store: MessageStore): unknown =>
      store.removeMatching?.(SubjectFilter.of("*.3"), 1, 3501, () => undefined);
    expect(shareRead(matching, purge)).toBeLessThan(maxShare);
    expect(matching.store.subjectTotals("größe.3")).toEqual({
      messages: 50,
      first: 3503,
      last: 3993,
    });
  },
);

test("the heads of a sealed segment do not show its subjects", async () => {
  const stage = await filled({ isSealed: true });
  for (const path of segmentsOf(stage)) {
    expect(Buffer.from(stage.disk.readBytes(path)).includes("größe")).toBeFalse();
  }
});

test("short messages have no stored heads", async () => {
  const { store } = await filled({}, 100);
  expect(store.loadHeads?.(1000, new MessageView())).toBe(1000);
});

test("a range of short messages is read many blocks at a time", async () => {
  const { store, disk } = await filled({}, 100);
  using file = disk.openFile(segmentsOf({ disk })[0] ?? "", "read");
  using read = spyOn(Object.getPrototypeOf(file), "read");
  expect(store.removeBelow(3501)).toBe(3500);
  expect(read.mock.calls.length).toBeLessThan(12);
  expect(store.state).toMatchObject({ firstSequence: 3501, messages: 500, bytes: 500 * 139 });
});

test("loading records that are in the page cache reads only samples", async () => {
  const { store, disk } = await filled({}, 100);
  using file = disk.openFile(segmentsOf({ disk })[0] ?? "", "read");
  const view = new MessageView("ahead");
  expect(store.loadHeads?.(100, view)).toBe(100);
  using read = spyOn(Object.getPrototypeOf(file), "readCached");
  expect(store.loadRecords?.(100, 1400, view)).toBeGreaterThanOrEqual(1400);
  expect(read.mock.calls.reduce((sum, call) => sum + Number(call[2]), 0)).toBeWithin(1, 10);
});

test("a range may contain a multiple of 2^32", async () => {
  const { store } = stageOf(1, {});
  const first = 2 ** 32 - 300;
  for (let sequence = first; sequence < first + 700; sequence++) {
    store.append(runOfOne(newMessage({ sequence, subject: `s.${sequence % 2}` })));
  }
  const end = first + 600;
  expect(store.removeMatching?.(SubjectFilter.of("*.1"), first, end, () => undefined)).toBe(end);
  expect(store.removeBelow(end)).toBe(300);
  expect(store.subjectTotals("s.1")).toEqual({ messages: 50, first: end + 1, last: end + 99 });
  expect(store.lost).toBeNull();
});

test("the end of a number of bytes is exact within a segment", async () => {
  const { store } = await filled();
  const ends = [0, 550, 551, 300 * 551 + 550].map((bytes) => store.endOfBytes?.(bytes, count));
  expect(ends).toEqual([1, 1, 2, 301]);
  expect(store.endOfBytes?.(300 * 551, 200)).toBe(200);
});

test.each(["flipped", "cut"])("the records are read if the heads are %s", async (damage) => {
  const stage = await filled();
  const files = stage.disk.files();
  for (const path of segmentsOf(stage).slice(0, -1)) {
    const bytes = files.get(path) ?? new Uint8Array();
    const at = bytes.length - 3000;
    files.set(path, damage === "cut" ? bytes.slice(0, at) : bytes.with(at, (bytes[at] ?? 0) ^ 1));
  }
  for (const keepsIndex of [true, false]) {
    const kept = [...files].filter(([path]) => keepsIndex || !path.endsWith("/index"));
    const damaged = stageOf(1, {}, new Map(kept));
    expect(damaged.store.loadHeads?.(1000, new MessageView())).toBe(1000);
    damaged.store.removeBelow(3501);
    expectRest(damaged, 3501);
    expect(damaged.store.lost).toBeNull();
  }
});

test("a message that replaces a diverged one is not described by the stored head", async () => {
  const { store } = await filled();
  store.integrity?.discard(1000);
  const bodyBytes = new Uint8Array(9);
  const message = newMessage({ sequence: 1000, subject: "other", bodyBytes, bodyLength: 9 });
  expect(store.restore?.(message)).toBeTrue();
  const view = new MessageView();
  expect(store.loadHeads?.(1000, view)).toBe(1000);
  expect(store.describe(1000, view) && view.subject).toBe("other");
});

test("the stored heads of release 3.0 are used", async () => {
  const files = await readFixture("stored-heads");
  const stage = stageOf(1, {}, new Map([...files].map(([name, bytes]) => [`/${name}`, bytes])));
  expect(shareRead(stage, (store) => store.removeBelow(3501))).toBeLessThan(maxShare);
  expectRest(stage, 3501);
});

async function change(stage: StoreStage): Promise<void> {
  const { random } = stage;
  const kind = random.below(20);
  if (kind < 8) {
    const hasRuns = random.isOne(2);
    for (let left = hasRuns ? 12 : 120; left > 0; left--) {
      if (hasRuns) {
        stage.appendRun();
      } else {
        stage.append();
      }
      if (random.isOne(hasRuns ? 2 : 15)) {
        await stage.settle();
      }
    }
  } else if (kind < 11) {
    stage.remove();
  } else if (kind < 14) {
    stage.removeBelow();
  } else if (kind < 17) {
    stage.removeMatching();
  } else if (kind < 19) {
    await stage.advance(random.below(8000));
  } else {
    stage.skip();
  }
}

test("removals by stored heads agree with the records, across restarts", async () => {
  using decode = spyOn(HeadPage, "decode");
  const seeds = allSeeds(8);
  for (const seed of seeds) {
    const stage = stageOf(seed, {
      segmentLimits: { minBytes: 40_000, maxBytes: 80_000, minMillis: 0 },
      minBodyBytes: 500,
      isSealed: seed % 3 === 0,
      blockCacheBytes: seed % 2 === 0 ? 20_000 : 1 << 20,
    });
    for (let life = 0; life < 3; life++) {
      for (let left = 12; left > 0; left--) {
        await change(stage);
      }
      stage.checkState();
      if (stage.random.isOne(2)) {
        stage.losePower();
      } else {
        await stage.closeAndOpen();
      }
      stage.checkRecovered();
    }
    await stage.end();
  }
  expect(decode.mock.calls.length).toBeGreaterThan(seeds.length);
}, 600_000);
