// Tests a file store under repeated power losses, with thousands of seeds. Durable messages must
// survive, only stored messages may appear, and the store must keep working.

import { expect, test } from "bun:test";
import type { SegmentLimits } from "../../../src/storage/segment/segment-size.ts";
import { collectWhenGrown } from "../../support/collector.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { messagesDirectory, StoreStage, type StoreVariety } from "./store-stage.ts";

async function live(stage: StoreStage, hasRuns: boolean): Promise<void> {
  const { random } = stage;
  const kind = random.below(100);
  if (hasRuns && random.isOne(5)) {
    stage.appendRun();
    return;
  }
  if (kind < 5) {
    stage.appendBatch();
  } else if (kind < 55) {
    for (let left = random.below(8); left >= 0; left--) {
      stage.append();
    }
  } else if (kind < 68) {
    stage.remove();
  } else if (kind < 71) {
    stage.removeBelow();
  } else if (kind < 72) {
    stage.removeAll();
  } else if (kind < 74) {
    stage.skip();
  } else if (kind < 90) {
    stage.stores.commitTurn();
  } else if (kind < 97) {
    await stage.advance(random.below(random.isOne(3) ? 400 : 25));
  } else {
    await stage.settle();
  }
}

async function churn(stage: StoreStage): Promise<void> {
  for (let left = 10; left > 0; left--) {
    if (stage.random.below(120) < stage.store.state.messages) {
      stage.remove();
    } else {
      stage.append();
    }
  }
  stage.stores.commitTurn();
  await stage.advance(stage.random.below(120));
}

/** Returns around the time at which the purged records are removed from the files. */
async function purge(stage: StoreStage): Promise<void> {
  const { random } = stage;
  stage.purge();
  for (let left = random.below(20); left > 0; left--) {
    await live(stage, false);
  }
  stage.stores.commitTurn();
  await stage.advance(random.pick([9500, 19_500]) + random.below(random.isOne(2) ? 600 : 3000));
}

async function restart(stage: StoreStage): Promise<void> {
  const kind = stage.random.below(10);
  if (kind < 7) {
    stage.losePower();
  } else if (kind < 8) {
    stage.killProcess();
  } else {
    await stage.closeAndOpen();
  }
  if (stage.random.isOne(6) && stage.disk.exists(`${messagesDirectory}/index`)) {
    // The index only speeds up recovery, and may be deleted at any time.
    stage.disk.remove(`${messagesDirectory}/index`);
  }
}

/** Limits so small that segments are created and deleted constantly. */
const tiny: SegmentLimits = { minBytes: 6000, maxBytes: 20_000, minMillis: 0 };

function varietyOf(random: SimulatedRandom, syncIntervalMillis: number): StoreVariety {
  return {
    syncIntervalMillis,
    isSealed: random.isOne(3),
    ...(random.isOne(4) ? {} : { segmentLimits: tiny }),
    ...(random.isOne(2) ? {} : { checkpointBytes: random.pick([1000, 15_000]) }),
    ...(random.isOne(2) ? {} : { blockCacheBytes: random.pick([0, 20_000]) }),
  };
}

interface Manner {
  readonly syncIntervalMillis: number;
  /** Replaces messages for a long time, in a log whose compactions wait for checkpoints. */
  readonly isChurning?: boolean;
  readonly isPurging?: boolean;
  readonly hasRuns?: boolean;
  readonly hasLongMessages?: boolean;
  readonly minBodyBytes?: number;
  readonly secondSyncBytes?: number;
  /** Sends small batches through a redo log with files of this size. */
  readonly redoFileBytes?: number;
}

async function run(seed: number, manner: Manner): Promise<void> {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  const { syncIntervalMillis, hasRuns = false, secondSyncBytes, redoFileBytes } = manner;
  const variety = {
    ...varietyOf(random, syncIntervalMillis),
    ...(manner.isChurning ? { segmentLimits: tiny, checkpointBytes: 1000 } : {}),
    hasLongMessages: manner.hasLongMessages === true,
    ...(manner.minBodyBytes ? { minBodyBytes: manner.minBodyBytes, segmentLimits: tiny } : {}),
    ...(secondSyncBytes === undefined ? {} : { secondSyncBytes }),
    ...(redoFileBytes === undefined ? {} : { redoFileBytes, minSharers: 1 }),
  };
  const stage = new StoreStage(disk, { random, time, variety });
  for (let life = 0; life < 4; life++) {
    for (let steps = random.below(60); steps >= 0; steps--) {
      await (manner.isChurning ? churn(stage) : live(stage, hasRuns));
      if (manner.isPurging && random.isOne(15)) {
        await purge(stage);
      }
    }
    expect(stage.store.failure).toBeNull();
    stage.checkState();
    await restart(stage);
    stage.checkRecovered();
  }
  await stage.end();
}

async function runAll(chosen: readonly number[], manner: Manner): Promise<void> {
  for (const seed of chosen) {
    try {
      await run(seed, manner);
      collectWhenGrown();
    } catch (failure) {
      throw new Error(`seed ${seed}, ${JSON.stringify(manner)}`, { cause: failure });
    }
  }
}

/** Seeds that each found a different bug. */
const telling = {
  strict: [100_859],
  relaxed: [100_115, 201_765, 301_456, 301_498, 306_045, 307_149, 600_321],
};

const strict: Manner = { syncIntervalMillis: 0 };
const relaxed: Manner = { syncIntervalMillis: 30 };

test("durable messages survive every power failure", async () => {
  await runAll(seeds(500), strict);
  await runAll(telling.strict, strict);
}, 600_000);

test("no power failure between checkpoints and compactions loses or brings back a message", async () => {
  await runAll(seeds(20), { ...strict, isChurning: true });
  await runAll(seeds(5), { ...relaxed, isChurning: true });
}, 600_000);

test("a store that syncs periodically recovers only messages that were stored", async () => {
  await runAll(seeds(100), relaxed);
  await runAll(telling.relaxed, relaxed);
}, 600_000);

test("messages stored in runs are as durable as messages stored singly", async () => {
  await runAll(seeds(100), { ...strict, hasRuns: true });
  await runAll(seeds(100), { ...relaxed, hasRuns: true });
}, 600_000);

test("two overlapping syncs are as safe as one", async () => {
  await runAll(seeds(250), { ...strict, secondSyncBytes: 1 });
  await runAll(seeds(250), { ...strict, secondSyncBytes: 500, hasRuns: true });
}, 600_000);

test("a sync of the redo log is as safe as a sync of the stream's own file", async () => {
  await runAll(seeds(50), { ...strict, redoFileBytes: 1 << 20 });
  await runAll(seeds(50), { ...strict, redoFileBytes: 3000, secondSyncBytes: 500 });
}, 600_000);

test("messages that are longer than a block survive removals, compactions and power failures", async () => {
  await runAll(seeds(20), { ...strict, hasLongMessages: true });
  await runAll(seeds(10), { ...relaxed, hasLongMessages: true });
}, 600_000);

test("segments with stored heads survive removals, compactions and power failures", async () => {
  await runAll(seeds(40), { ...strict, minBodyBytes: 600, hasRuns: true });
  await runAll(seeds(20), { ...relaxed, minBodyBytes: 600, hasRuns: true });
}, 600_000);

test("erasing purged records loses no later message in a power failure", async () => {
  await runAll(seeds(150), { ...strict, isPurging: true });
  await runAll(seeds(50), { ...strict, isPurging: true, redoFileBytes: 3000 });
  await runAll(seeds(10), { ...strict, isPurging: true, isChurning: true });
  await runAll(seeds(50), { ...relaxed, isPurging: true });
}, 600_000);
