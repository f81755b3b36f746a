// Checks that compaction comes to an end, keeps the tombstones that are needed, and leaves nothing
// behind.

import { expect, spyOn, test } from "bun:test";
import { endOfCached } from "../../../src/jetstream/store/message-reads.ts";
import { type MessageStore, runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { newMessage } from "../../contract/message-store/message-store-contract.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, openStores } from "./store-stage.ts";

const options = { storage: "file", compression: "none", firstSequence: 1, isAsync: false } as const;

class Stage {
  readonly time: SimulatedTime = new SimulatedTime();
  readonly disk: SimulatedDisk;
  readonly store: MessageStore;

  constructor(
    segmentBytes: number,
    files: ReadonlyMap<string, Uint8Array> = new Map(),
    checkpointBytes = 1 << 26,
  ) {
    const random = new SimulatedRandom(1);
    const segmentLimits = { minBytes: segmentBytes, maxBytes: segmentBytes, minMillis: 0 };
    const wake = (): void => void this.time.after(0, () => stores.commitTurn());
    this.disk = SimulatedDisk.withFiles(files, { random, timers: this.time });
    const stores = openStores(this.disk, this.time, random, {
      segmentLimits,
      checkpointBytes,
      wake,
    });
    this.store = stores.openMessages(location, options);
  }

  async append(count: number, bodyLength: number): Promise<void> {
    const body = { bodyBytes: new Uint8Array(bodyLength), bodyLength };
    for (let left = count; left > 0; left--) {
      const sequence = this.store.state.lastSequence + 1;
      this.store.append(runOfOne(newMessage({ sequence, subject: `s.${sequence}`, ...body })));
    }
    await this.sync();
  }

  async remove(first: number, last: number, stride: number): Promise<void> {
    for (let sequence = first; sequence <= last; sequence += stride) {
      this.store.remove(sequence, false);
    }
    await this.sync();
  }

  async sync(): Promise<void> {
    await this.time.until(() => this.store.durable === this.store.written);
  }

  files(suffix: string): [string, Uint8Array][] {
    return [...this.disk.files()].filter(([path]) => path.endsWith(suffix));
  }

  get segmentBytes(): number {
    return this.files(".log").reduce((sum, [, { length }]) => sum + length, 0);
  }

  /** Returns the number of compactions that end within this time. */
  async rewritesIn(millis: number): Promise<number> {
    using renames = spyOn(this.disk, "rename");
    await this.time.run(millis);
    return renames.mock.calls.filter(([from]) => from.endsWith(".log.tmp")).length;
  }
}

async function coldStage(): Promise<Stage> {
  const first = new Stage(500_000);
  await first.append(120, 5000);
  await first.append(1, 10);
  return new Stage(500_000, first.disk.files());
}

test("compaction loads cold blocks in the background", async () => {
  const stage = await coldStage();
  for (let sequence = 30; sequence < 110; sequence++) {
    stage.store.remove(sequence, false);
  }
  const cache = stage.disk.dropPageCache(10);
  expect(await stage.rewritesIn(10_000)).toBe(1);
  expect([cache.loads > 0, cache.blockingReads]).toEqual([true, 0]);
});

test("a step of a removal ends soon after the first cold message", async () => {
  const [warm, cold] = [await coldStage(), await coldStage()];
  const cache = cold.disk.dropPageCache(10);
  expect(endOfCached(warm.store, 10, 120)).toBe(120);
  expect(endOfCached(cold.store, 10, 120)).toBeWithin(11, 40);
  expect(cache.blockingReads).toBe(0);
});

test("the temporary file is removed when the segment is emptied during its compaction", async () => {
  const stage = new Stage(10_000);
  for (let left = 15; left > 0; left--) {
    await stage.append(1, 1000);
  }
  stage.store.removeBelow(9);
  expect(await stage.time.until(() => stage.files(".log.tmp").length > 0)).toBeTrue();
  stage.store.removeBelow(14);
  await stage.time.run(5000);
  expect(stage.files(".log.tmp")).toEqual([]);
});

test("a segment of needed tombstones is rewritten once, and later segments are still compacted", async () => {
  const stage = new Stage(10_000);
  await stage.append(2000, 10);
  await stage.remove(2, 2000, 4);
  await stage.append(10, 2000);
  await stage.append(10, 100_000);
  await stage.append(1, 10);
  const before = stage.segmentBytes;
  await stage.remove(2011, 2019, 1);
  const rewrites = await stage.rewritesIn(10_000);
  expect([rewrites, before - stage.segmentBytes > 800_000]).toEqual([2, true]);
});

test("a store that is idle since its start finishes its compactions", async () => {
  const before = new Stage(10_000);
  await before.append(100, 1000);
  await before.remove(2, 99, 1);
  const stage = new Stage(10_000, before.disk.files());
  expect([await stage.rewritesIn(10_000), stage.files(".tmp")]).toEqual([1, []]);
});

test("kept tombstones are dropped when the log's first message has passed them", async () => {
  const stage = new Stage(10_000);
  await stage.append(2000, 10);
  await stage.append(2, 10);
  await stage.remove(2, 2000, 4);
  await stage.append(1, 10);
  expect(await stage.rewritesIn(10_000)).toBe(1);
  stage.store.removeBelow(2002);
  expect(await stage.rewritesIn(10_000)).toBe(1);
  expect(stage.disk.size(stage.files(".log").sort().at(-2)?.[0] ?? "")).toBeLessThan(1000);
});

test("a queue behind one old message keeps few segments, and rests when it is idle", async () => {
  const stage = new Stage(10_000);
  await stage.append(1, 20_000);
  for (let first = 2; first < 20_000; first += 400) {
    await stage.append(400, 10);
    await stage.remove(first, first + 399, 2);
    await stage.time.run(500);
    await stage.remove(first + 1, first + 399, 2);
    await stage.time.run(500);
  }
  expect(await stage.rewritesIn(10_000)).toBe(0);
  expect(stage.files(".log").length).toBeLessThan(6);
});

test.each([1 << 26, 20_000])(
  "random replacements keep the log's size bounded, with a checkpoint every %d bytes",
  async (checkpointBytes) => {
    const [stage, random] = [new Stage(20_000, new Map(), checkpointBytes), new SimulatedRandom(2)];
    await stage.append(2001, 30);
    const liveBytes = stage.segmentBytes;
    // The first message stays, so that no segment is simply dropped.
    const live = Array.from({ length: 2000 }, (_, at) => at + 2);
    const sizes: number[] = [];
    for (let round = 0; round < 2000; round++) {
      for (let left = 100; left > 0; left--) {
        stage.store.remove(live.splice(random.below(live.length), 1)[0] ?? 0, false);
      }
      live.push(...Array.from({ length: 100 }, (_, at) => stage.store.state.lastSequence + 1 + at));
      await stage.append(100, 30);
      await stage.time.run(100);
      sizes.push(stage.segmentBytes / liveBytes);
    }
    expect(Math.max(...sizes)).toBeLessThan(6);
    await stage.time.run(20_000);
    expect(await stage.rewritesIn(20_000)).toBe(0);
  },
  120_000,
);

test("very many tombstones finish their segment, and survive its compaction", async () => {
  const count = 3 * 65_536;
  const stage = new Stage(count * 40);
  await stage.append(count, 10);
  await stage.remove(2, count, 3);
  await stage.append(1, 10);
  expect([await stage.rewritesIn(3000), stage.files(".log").length]).toEqual([1, 3]);
  const { store } = new Stage(count * 40, new Map(stage.files(".log")));
  expect(store.state).toMatchObject({ messages: (2 * count) / 3 + 1, deleted: count / 3 });
}, 60_000);

/**
 * Writes settings that are never changed, between the updates of one busy key. Returns their
 * sequences.
 */
async function ageBucket(stage: Stage, settings: number, skipped: number): Promise<number[]> {
  const { store } = stage;
  const kept: number[] = [];
  while (kept.length < settings) {
    store.skipTo(store.state.lastSequence + 1 + skipped);
    await stage.append(1, 1000);
    const setting = store.state.lastSequence;
    kept.push(setting);
    for (let left = 3; left > 0; left--) {
      await stage.append(30, 1200);
      await stage.remove(setting + 1, store.state.lastSequence, 1);
    }
    await stage.time.run(1000);
  }
  return kept;
}

test("messages that outlive their neighbours share files", async () => {
  const stage = new Stage(100_000);
  const kept = await ageBucket(stage, 30, 0);
  expect(stage.files(".log").length).toBeLessThanOrEqual(5);
  const { store } = new Stage(100_000, stage.disk.files());
  expect([store.state.messages, kept.filter((one) => store.isPresent(one))]).toEqual([30, kept]);
});

test.each([0, 1e12])(
  "a missing compacted file costs only its live messages, with %d sequences between them",
  async (skipped) => {
    const stage = new Stage(100_000);
    const kept = await ageBucket(stage, 20, skipped);
    for (const [path] of stage.files(".log").slice(0, -1)) {
      const files = stage.disk.files();
      files.delete(path);
      const { store } = new Stage(100_000, files);
      const absent = kept.filter((one) => !store.isPresent(one));
      expect(absent).not.toBeEmpty();
      expect(store.lost?.sequences).toEqual(absent);
    }
  },
);

test("without a checkpoint, a flipped bit among old messages is reported for the message that it hit", async () => {
  const stage = new Stage(100_000);
  const kept = await ageBucket(stage, 5, 1e12);
  const files = new Map(stage.files(".log"));
  for (const bytes of files.values()) {
    const at = Buffer.from(bytes).indexOf(`s.${kept[2]}`);
    bytes.fill(1, at, at + 1);
  }
  expect(new Stage(100_000, files).store.lost?.sequences).toEqual(kept.slice(2, 3));
});
