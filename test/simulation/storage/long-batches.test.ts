// Tests power losses in a file store that fills several write batches in one turn, so that one
// batch is synced while the next is written.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { StoreStage } from "./store-stage.ts";

function stageOf(seed: number, longBatchBytes: number): StoreStage {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  return new StoreStage(disk, { random, time, variety: { longBatchBytes } });
}

test("a long batch is written before the turn ends, and a short one at its end", async () => {
  const stage = stageOf(1, 2000);
  const { store, stores, disk } = stage;
  const sizes = (): number =>
    [...disk.files().values()].reduce((sum, file) => sum + file.length, 0);
  const empty = sizes();
  stage.append();
  await Promise.resolve();
  // The first message may be a long batch by itself.
  const before = stores.status.syncs === 0 ? sizes() : empty;
  while (stores.status.syncs === 0) {
    stage.append();
    await Promise.resolve();
  }
  expect(sizes()).toBeGreaterThan(before + 2000);
  await stage.advance(100);
  const { written } = store;
  expect(store.durable).toBe(written);
  stage.append();
  await stage.advance(100);
  expect(store.durable).toBe(written);
  await stage.settle();
  expect(store.durable).toBe(written + 1);
  await stage.end();
});

async function turn(stage: StoreStage): Promise<void> {
  const { random } = stage;
  // Simulate input from several sockets in one turn.
  for (let chunks = random.below(6); chunks >= 0; chunks--) {
    for (let left = random.below(5); left >= 0; left--) {
      if (random.isOne(6)) {
        stage.remove();
      } else if (random.isOne(9)) {
        stage.appendBatch();
      } else {
        stage.append();
      }
    }
    await Promise.resolve();
  }
  stage.stores.commitTurn();
  await stage.advance(random.below(25));
}

test("durable messages survive when batches are written before the turn ends", async () => {
  for (const seed of seeds(30)) {
    const stage = stageOf(seed, 100 + (seed % 7) * 200);
    try {
      for (let life = 0; life < 3; life++) {
        for (let turns = stage.random.below(12); turns >= 0; turns--) {
          await turn(stage);
        }
        expect(stage.store.failure).toBeNull();
        stage.checkState();
        stage.losePower();
        stage.checkRecovered();
      }
      await stage.end();
    } catch (failure) {
      throw new Error(`seed ${seed}`, { cause: failure });
    }
  }
}, 60_000);
