// Tests the individual states in which a power loss can leave the tail of a log. Acknowledged
// messages must be recovered and stay durable.

import { expect, test } from "bun:test";
import { messageTag } from "../../../src/jetstream/store/message-store.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { messagesDirectory, StoreStage, type StoreVariety } from "./store-stage.ts";

const relaxed: StoreVariety = { syncIntervalMillis: 2 };
const longEnoughMillis = 500;
const firstSegment = `${messagesDirectory}/0000000001.log`;

function stageOf(seed: number, variety: StoreVariety): StoreStage {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  return new StoreStage(disk, { random, time, variety });
}

async function appendBatch(stage: StoreStage, length: number): Promise<void> {
  for (let left = length; left > 1; left--) {
    stage.append(messageTag.batchContinues);
  }
  stage.append();
  await stage.settle();
  await stage.advance(longEnoughMillis);
}

test.each([{}, relaxed])(
  "a batch is recovered without its last message if that message was erased",
  async (variety) => {
    for (const seed of seeds(20)) {
      const stage = stageOf(seed, variety);
      await appendBatch(stage, 4);
      const { lastSequence } = stage.store.state;
      expect(stage.removeOne(lastSequence, true)).toBe(true);
      await stage.settle();
      // Any part of the erasure may have reached the disk.
      await stage.advance(stage.random.below(60));
      stage.losePower();
      stage.checkRecovered();
      expect(stage.store.state.messages).toBeGreaterThanOrEqual(3);
    }
  },
);

test("a half-overwritten erased message does not lose later messages when two syncs overlap", async () => {
  for (const seed of seeds(200)) {
    const stage = stageOf(seed, { secondSyncBytes: 1 });
    appendMany(stage, 6);
    stage.stores.commitTurn();
    const last = stage.store.state.lastSequence;
    for (let sequence = last - 5; sequence < last; sequence++) {
      stage.removeOne(sequence, true);
    }
    appendMany(stage, 2);
    stage.stores.commitTurn();
    for (let turns = stage.random.below(60); turns >= 0; turns--) {
      await stage.advance(1);
      stage.stores.commitTurn();
    }
    stage.losePower();
    stage.checkRecovered();
  }
});

test("data written during a sync is synced too, even if no caller waits for it", async () => {
  for (const seed of seeds(20)) {
    const stage = stageOf(seed, relaxed);
    for (let count = 0; count < 5; count++) {
      stage.append();
      await stage.settle();
      await stage.advance(3);
    }
    await stage.advance(longEnoughMillis);
    stage.losePower();
    stage.checkRecovered();
    expect(stage.store.state.messages).toBe(5);
  }
});

test("a segment whose header was never written stays readable across restarts", async () => {
  const stage = stageOf(1, relaxed);
  for (let count = 0; count < 40; count++) {
    stage.append();
  }
  await stage.closeAndOpen();
  const file = stage.disk.openFile(firstSegment, "update");
  file.write(new Uint8Array(512), 0, 512, 0);
  stage.killProcess();
  const { messages } = stage.store.state;
  expect(messages).toBeGreaterThan(20);
  // Remove the index, from which the segment's salt was known.
  stage.disk.remove(`${messagesDirectory}/index`);
  stage.killProcess();
  expect(stage.store.state.messages).toBe(messages);
  await stage.end();
});

function appendMany(stage: StoreStage, count: number): void {
  for (let left = count; left > 0; left--) {
    stage.append();
  }
}

test("a segment that is still waiting for its footer is not rewritten", async () => {
  for (const seed of seeds(20)) {
    const segmentLimits = { minBytes: 4000, maxBytes: 4000, minMillis: 0 };
    const stage = stageOf(seed, { ...relaxed, segmentLimits, blockCacheBytes: 0 });
    appendMany(stage, 60);
    await stage.settle();
    const old = stage.store.state.lastSequence;
    appendMany(stage, 60);
    for (let sequence = 1; sequence <= stage.store.state.lastSequence; sequence++) {
      if (sequence <= old ? sequence % 2 === 0 : sequence % 5 !== 0) {
        stage.removeOne(sequence, true);
      }
    }
    await stage.settle();
    // The next segment is started for a mark, but the turn that would write it never ends.
    await stage.advance(longEnoughMillis);
    await stage.settle();
    stage.stores.commitTurn();
    await stage.advance(longEnoughMillis);
    expect(stage.store.failure).toBeNull();
    stage.checkState();
    expect(stage.store.lost).toBeNull();
  }
});
