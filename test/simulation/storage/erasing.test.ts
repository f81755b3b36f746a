// Once a store has confirmed an erasure, the message is in none of its files, whatever happens to
// the process or the power.

import { expect, test } from "bun:test";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { StoreStage, type StoreVariety } from "./store-stage.ts";
import { ToySealer } from "./toy-sealer.ts";

const smallSegments = { minBytes: 6000, maxBytes: 20_000, minMillis: 0 };
/** The bodies of the stage repeat after this many sequences. */
const distinctBodies = 250;

function stageOf(seed: number, variety: StoreVariety): StoreStage {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  return new StoreStage(disk, { random, time, variety });
}

/**
 * Returns a search for the files that contain the message's subject, headers and body, plain or
 * sealed.
 */
function finderOf(stage: StoreStage, sequence: number): (() => readonly string[]) | null {
  const view = new MessageView();
  if (!stage.store.read(sequence, view) || view.bodyLength < 20) {
    return null;
  }
  const plain = Buffer.concat([Buffer.from(view.subject), view.headers, view.body]);
  const sealed = new ToySealer().seal(plain).slice(-plain.length);
  return () =>
    [...stage.disk.files()]
      .filter(([, bytes]) => [plain, sealed].some((form) => Buffer.from(bytes).includes(form)))
      .map(([path]) => path);
}

async function turn(stage: StoreStage, millis = 1): Promise<void> {
  stage.stores.commitTurn();
  await stage.advance(millis);
}

async function outcomeOf(stage: StoreStage, sequence: number, work = (): void => {}) {
  const outcome: { isErased?: boolean } = {};
  stage.store.whenErased?.(sequence, (isErased) => {
    outcome.isErased = isErased;
  });
  for (let turns = 0; outcome.isErased === undefined && turns < 2000; turns++) {
    work();
    await turn(stage);
  }
  return outcome.isErased;
}

async function fill(stage: StoreStage, messages: number): Promise<void> {
  for (let count = 0; count < messages; count++) {
    stage.append();
    if (count % 5 === 4) {
      await stage.settle();
    }
  }
}

test.each([
  ["plain", {}],
  ["plain, with a sync interval", { syncIntervalMillis: 60_000 }],
  ["plain, with the redo log", { minSharers: 1 }],
  ["sealed", { isSealed: true }],
  ["sealed, with a sync interval", { isSealed: true, syncIntervalMillis: 60_000 }],
  ["sealed, with the redo log", { isSealed: true, minSharers: 1 }],
] as const)("a confirmed erasure survives a power loss: %s", async (_name, variety) => {
  for (const seed of seeds(25)) {
    const stage = stageOf(seed, { ...variety, segmentLimits: smallSegments });
    const { random, store } = stage;
    await fill(stage, 5 + random.below(70));
    let sequence = 1 + random.below(store.state.lastSequence);
    let find = finderOf(stage, sequence);
    // A short message cannot be recognised in the files, so a later one is erased instead.
    for (; find === null; find = finderOf(stage, sequence)) {
      if (++sequence > store.state.lastSequence) {
        await fill(stage, 5);
      }
    }
    // These removals start compactions, which may copy the message just before it is erased.
    for (let other = 1; other <= store.state.lastSequence; other++) {
      if (other !== sequence && seed % 2 === 0 && !random.isOne(5)) {
        stage.removeOne(other, random.isOne(10));
      }
    }
    await turn(stage, 195 + random.below(15));
    expect(find()).not.toEqual([]);
    stage.removeOne(sequence, true);
    const write = (): void => {
      if (random.isOne(4) && store.state.lastSequence < distinctBodies - 5) {
        stage.append();
      }
    };
    expect(await outcomeOf(stage, sequence, write)).toBe(true);
    expect(find(), `seed ${seed}`).toEqual([]);
    stage.losePower();
    expect(find(), `seed ${seed}`).toEqual([]);
    expect(stage.store.isPresent(sequence)).toBe(false);
    if (!stage.isRelaxed) {
      stage.checkRecovered();
    }
  }
});

test.each([false, true])(
  "an erasure that a power loss interrupts loses nothing and can be repeated (sealed: %p)",
  async (isSealed) => {
    for (const seed of seeds(40)) {
      const stage = stageOf(seed, { isSealed });
      await fill(stage, 10);
      const find = finderOf(stage, 5) ?? ((): readonly string[] => []);
      stage.removeOne(5, true);
      stage.store.whenErased?.(5, () => undefined);
      for (let turns = (seed % 40 || 40) * 3; turns > 0; turns--) {
        await turn(stage);
      }
      stage.losePower();
      stage.checkRecovered();
      stage.removeOne(5, true);
      expect(await outcomeOf(stage, 5)).toBe(true);
      expect(find()).toEqual([]);
    }
  },
);

test("erasing again and again in the newest sealed segment does not multiply the files", async () => {
  const stage = stageOf(1, { isSealed: true });
  for (let round = 0; round < 20; round++) {
    await fill(stage, 5);
    const { lastSequence } = stage.store.state;
    stage.removeOne(lastSequence, true);
    expect(await outcomeOf(stage, lastSequence)).toBe(true);
  }
  expect([...stage.disk.files()].filter(([path]) => path.endsWith(".log"))).toHaveLength(2);
  stage.losePower();
  stage.checkRecovered();
});

test("an erasure whose segment cannot be rewritten is reported as failed", async () => {
  const stage = stageOf(1, { isSealed: true });
  await fill(stage, 10);
  const { lastSequence } = stage.store.state;
  stage.disk.fault = (_action, path) => (path.endsWith(".log.tmp") ? "EIO" : null);
  stage.removeOne(lastSequence, true);
  expect(await outcomeOf(stage, lastSequence)).toBe(false);
  stage.disk.fault = () => null;
  stage.removeOne(lastSequence, true);
  expect(await outcomeOf(stage, lastSequence)).toBe(true);
});

test("a read error delays an erasure and does not fail the store", async () => {
  const stage = stageOf(1, { blockCacheBytes: 1, segmentLimits: smallSegments });
  await fill(stage, 100);
  stage.removeOne(stage.store.nextPresent(5), true);
  stage.disk.fault = (action) => (action === "read" ? "EIO" : null);
  let turns = 0;
  const repair = (): void => {
    if (++turns === 300) {
      stage.disk.fault = () => null;
    }
  };
  expect(await outcomeOf(stage, 5, repair)).toBe(true);
  expect(turns).toBeGreaterThan(300);
  expect(stage.store.failure).toBeNull();
});
