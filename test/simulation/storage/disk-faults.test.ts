// Tests a full or failing disk. The store must stop, report the failure once, acknowledge nothing
// further, and keep all acknowledged messages.

import { describe, expect, test } from "bun:test";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { UnreadableError } from "../../../src/jetstream/store/unreadable.ts";
import { allSeeds, seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, openStores, StoreStage, type StoreVariety } from "./store-stage.ts";

const codes: Readonly<Record<string, readonly string[]>> = {
  read: ["EIO"],
  write: ["EIO", "ENOSPC", "EDQUOT"],
  sync: ["EIO"],
  open: ["EMFILE", "EIO"],
  rename: ["EIO"],
};

function stageOf(seed: number, variety: StoreVariety): StoreStage {
  const random = new SimulatedRandom(seed);
  const time = new SimulatedTime();
  const disk = new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  disk.syncDirectoryNow("/");
  return new StoreStage(disk, { random, time, variety });
}

async function work(stage: StoreStage, steps: number): Promise<void> {
  const { random } = stage;
  for (let left = steps; left > 0; left--) {
    const kind = random.below(20);
    if (kind < 12) {
      stage.append();
    } else if (kind < 15) {
      stage.remove();
    } else if (kind < 16) {
      stage.removeBelow();
    } else if (kind < 19) {
      stage.stores.commitTurn();
    } else {
      await stage.time.run(random.below(300));
    }
  }
}

function checked(stage: StoreStage, what: string): void {
  try {
    stage.checkRecovered();
  } catch (failure) {
    throw new Error(what, { cause: failure });
  }
}

describe("a full disk", () => {
  test("stops the store, and durable messages are intact once space is available", async () => {
    for (const seed of seeds(150)) {
      const stage = stageOf(seed, {});
      stage.disk.capacity = 1000 + stage.random.below(20_000);
      const told: string[] = [];
      stage.store.onFailed = (reason) => told.push(reason);
      await work(stage, 150);
      await stage.settle();
      const { store } = stage;
      if (store.failure !== null) {
        expect(told).toEqual([store.failure]);
        expect(store.failure).toContain("no space left on device");
        const { written, durable } = store;
        stage.stores.commitTurn();
        expect([store.written, store.durable]).toEqual([written, durable]);
        expect(store.remove(store.state.firstSequence, true)).toBe(false);
      }
      await stage.repairAndOpen();
      checked(stage, `seed ${seed}`);
      await stage.settle();
    }
  }, 600_000);
});

describe("a failing disk", () => {
  test("never loses durable messages", async () => {
    let failures = 0;
    for (const seed of allSeeds(150)) {
      const variety = { segmentLimits: { minBytes: 4000, maxBytes: 10_000, minMillis: 0 } };
      const stage = stageOf(seed, { ...variety, blockCacheBytes: 20_000 });
      const { random } = stage;
      let left = random.below(25);
      const action = random.pick(Object.keys(codes));
      stage.disk.fault = (asked) => {
        left -= asked === action ? 1 : 0;
        return asked === action && left < 0 ? random.pick(codes[asked] ?? ["EIO"]) : null;
      };
      await work(stage, 200);
      await stage.settle();
      failures += stage.store.failure === null ? 0 : 1;
      if (random.isOne(2)) {
        stage.disk.fault = () => null;
        stage.losePower();
      } else {
        await stage.repairAndOpen();
      }
      checked(stage, `seed ${seed}, ${action} fails`);
    }
    expect(failures).toBeGreaterThan(allSeeds(150).length / 6);
  }, 600_000);

  test.each([0, 30])(
    "has the messages of a failed sync written again at the next start (sync interval %p)",
    async (syncIntervalMillis) => {
      let failures = 0;
      for (const seed of allSeeds(150)) {
        const isSealed = seed % 3 === 0;
        const segmentLimits = { minBytes: 2000, maxBytes: 6000, minMillis: 0 };
        const stage = stageOf(seed, { syncIntervalMillis, isSealed, segmentLimits });
        const { random } = stage;
        await work(stage, random.below(60));
        stage.disk.fault = (action) => (action === "sync" ? "EIO" : null);
        await work(stage, 60);
        await stage.advance(400);
        failures += stage.store.failure === null ? 0 : 1;
        await stage.repairAndOpen();
        checked(stage, `seed ${seed}, found`);
        await stage.syncFound();
        stage.losePower();
        checked(stage, `seed ${seed}, after a loss of power`);
      }
      expect(failures).toBeGreaterThan(allSeeds(150).length / 2);
    },
    600_000,
  );

  test("that fails again during that rewrite stops the store before it is used", async () => {
    const stage = stageOf(3, {});
    await work(stage, 20);
    stage.disk.fault = (action) => (action === "sync" ? "EIO" : null);
    await stage.settle();
    stage.disk.fault = () => null;
    stage.killProcess();
    expect(stage.store.failure).toBeNull();
    stage.disk.fault = (action) => (action === "sync" ? "EIO" : null);
    await stage.syncFound();
    expect(stage.store.failure).toContain("input/output error");
  });

  test("that temporarily fails reads loses no messages and still accepts writes", async () => {
    const stage = stageOf(11, { blockCacheBytes: 1000 });
    for (let count = 0; count < 2000; count++) {
      stage.append();
    }
    await stage.settle();
    const { store, disk } = stage;
    const view = new MessageView();
    const first = store.state.firstSequence;
    disk.fault = (action) => (action === "read" ? "EIO" : null);
    expect(() => store.read(first, view)).toThrow(UnreadableError);
    expect(() => store.next(SubjectFilter.all, first, view)).toThrow(UnreadableError);
    expect(() => store.sequenceAt(0)).toThrow(UnreadableError);
    expect(() => store.remove(first, false)).toThrow(UnreadableError);
    expect(() => store.removeBelow(first + 10)).toThrow(UnreadableError);
    expect(store.state.firstSequence).toBe(first);
    stage.append();
    await stage.settle();
    expect([store.failure, store.lost, store.durable]).toEqual([null, null, store.written]);
    disk.fault = () => null;
    expect(store.next(SubjectFilter.all, first, view)).toBe(true);
    expect(view.sequence).toBe(first);
    expect(store.remove(first, false)).toBe(true);
  });

  test("reports durable messages before it reports that the next write failed", async () => {
    const stage = stageOf(7, {});
    const { store, stores, disk } = stage;
    stage.append();
    await stage.settle();
    const told: string[] = [];
    store.onDurable = () => told.push(`durable ${store.durable}`);
    store.onFailed = () => told.push("failed");
    stage.append();
    stores.commitTurn();
    stage.append();
    stores.commitTurn();
    disk.fault = (action) => (action === "write" ? "EIO" : null);
    await stage.settle();
    expect(told).toEqual(["durable 2", "failed"]);
  });

  test("that cannot be read at startup yields a failed store that accepts no messages", async () => {
    const stage = stageOf(5, {});
    for (let count = 0; count < 50; count++) {
      stage.append();
    }
    await stage.settle();
    await stage.end();
    const lengths = (): readonly unknown[] =>
      [...stage.disk.files()]
        .filter(([path]) => path.includes("/messages/"))
        .map(([path, { length }]) => [path, length]);
    const before = lengths();
    expect(before.length).toBe(2);
    stage.disk.fault = (action, path) =>
      action === "read" && path.endsWith(".log") ? "EIO" : null;
    const stores = openStores(stage.disk, stage.time, stage.random, {});
    const options = {
      storage: "file",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    } as const;
    const store = stores.openMessages(location, options);
    expect(store.failure).toContain("input/output error");
    expect(store.state.messages).toBe(0);
    expect(lengths()).toEqual(before);
  });
});
