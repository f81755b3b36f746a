// Tests the redo log, through which many streams and journals share one sync, under power failures
// and disk errors.

import { describe, expect, test } from "bun:test";
import { DiskBudget } from "../../../src/storage/space/disk-budget.ts";
import { seeds } from "../../support/seeds.ts";
import { RedoStage, type StagedStream } from "./redo-stage.ts";
import { storeDirectory } from "./store-stage.ts";

/** Returns streams whose files exist, and whose latest changes are durable only in the redo log. */
async function sharing(...args: ConstructorParameters<typeof RedoStage>): Promise<RedoStage> {
  const stage = new RedoStage(...args);
  await stage.round("first");
  await stage.round("shared");
  expect(stage.redoFiles).toHaveLength(1);
  return stage;
}

function firstOf(stage: RedoStage): StagedStream {
  return stage.streams[0] as StagedStream;
}

describe("sharing a sync", () => {
  test("thirty streams and their confirmed journals take one sync per turn", async () => {
    const stage = await sharing(1, 30);
    expect([await stage.round("a"), await stage.round("b")]).toEqual([1, 1]);
    stage.crash("losePower");
    await stage.start();
    expect(stage.streams.map(({ store }) => store.state.messages)).toEqual(Array(30).fill(4));
    expect([stage.redoFiles, stage.logged]).toEqual([[], []]);
  });

  test("without the redo files, a power failure would lose acknowledged data", async () => {
    const stage = await sharing(1, 30);
    stage.crash("losePower");
    for (const path of stage.redoFiles) {
      stage.disk.remove(path);
    }
    await expect(stage.start()).rejects.toThrow();
  });

  test("a single stream with a journal that is seldom synced is written once", async () => {
    const stage = new RedoStage(1, 1);
    for (let round = 0; round < 20; round++) {
      await stage.round("alone");
      await stage.time.run(300);
    }
    expect(stage.redoFiles).toEqual([]);
  });

  test("a single stream with a journal that is synced frequently takes one sync per turn", async () => {
    const stage = new RedoStage(1, 1);
    for (let round = 0; round < 20; round++) {
      await stage.round("alone");
    }
    expect([await stage.round("a"), await stage.round("b")]).toEqual([1, 1]);
    stage.crash("losePower");
    await stage.start();
    expect(firstOf(stage).store.state.messages).toBe(22);
  });

  test("large messages are written once", async () => {
    const stage = await sharing(1, 6);
    await stage.round("large".padEnd(40_000, "."));
    expect(stage.filesWith("large").filter((path) => !path.endsWith(".log"))).toEqual([]);
  });

  test("a journal's earlier unconfirmed changes join the shared sync", async () => {
    const stage = await sharing(1, 6);
    for (const stream of stage.streams) {
      stream.count("append", false);
    }
    await stage.time.run(50);
    expect(await stage.round("a")).toBe(1);
    stage.crash("losePower");
    await stage.start();
  });

  test("the redo log stays within two files of bounded size, and disappears when idle", async () => {
    const stage = await sharing(1, 6, { redoFileBytes: 10_000 });
    for (let round = 0; round < 100; round++) {
      await stage.round("x".repeat(300));
      expect(stage.redoFiles.length).toBeLessThanOrEqual(2);
      // The rest is preallocated.
      expect(stage.redoFiles.filter((path) => stage.disk.size(path) > 30_000)).toEqual([]);
    }
    await stage.time.run(11_000);
    expect(stage.redoFiles).toEqual([]);
  });

  test("a redo file stays while the sync of a file that it covers is still running", async () => {
    const stage = await sharing(1, 6);
    // A large message bypasses the redo log, so its stream starts a sync of its own.
    stage.disk.extraSyncMillis = 20_000;
    firstOf(stage).publish("large".padEnd(40_000, "."));
    await stage.time.run(100);
    stage.disk.resume();
    await stage.time.run(15_000);
    expect(stage.redoFiles).toHaveLength(1);
    await stage.time.run(10_000);
    expect(stage.redoFiles).toEqual([]);
  });

  test("a clean shutdown leaves no redo file, and loses nothing", async () => {
    const stage = await sharing(1, 6);
    await stage.close();
    expect([stage.redoFiles, stage.disk.exists(`${storeDirectory}/.clean`)]).toEqual([[], true]);
    stage.crash("losePower");
    await stage.start();
  });

  test("sealed streams put no plaintext into the redo log", async () => {
    const stage = await sharing(1, 6, { isSealed: true });
    expect(stage.filesWith("shared S")).toEqual([]);
  });

  test("a stream that was deleted and created again does not get the old records", async () => {
    const stage = await sharing(1, 6);
    await stage.recreate(firstOf(stage));
    await stage.round("new");
    await stage.round("newer");
    stage.crash("losePower");
    await stage.start();
    expect(firstOf(stage).store.state.lastSequence).toBe(2);
  });

  test("an erased message is in no file once its removal is acknowledged", async () => {
    const stage = await sharing(1, 6);
    await stage.round("later");
    expect(stage.filesWith("shared S0")).toHaveLength(2);
    firstOf(stage).remove(2, true);
    await stage.round("meanwhile");
    expect(stage.filesWith("shared S0")).toEqual([]);
    await stage.round("afterwards");
    stage.crash("losePower");
    await stage.start();
    expect(stage.filesWith("shared S0")).toEqual([]);
  });
});

describe("disk errors", () => {
  test.each(["open", "write", "sync"])(
    "if the redo log cannot %s, streams sync their own files",
    async (failing) => {
      const stage = new RedoStage(1, 6);
      await stage.round("first");
      stage.disk.fault = (action, path) =>
        action === failing && path.includes(".redo") ? "EIO" : null;
      await stage.round("a");
      await stage.round("b");
      expect(stage.streams.map(({ store }) => store.failure)).toEqual(Array(6).fill(null));
      expect(stage.logged).toEqual([expect.stringContaining("synced separately")]);
      stage.crash("losePower");
      await stage.start();
    },
  );

  test("a nearly full disk gets no redo log", async () => {
    const stage = new RedoStage(1, 6, {
      space: new DiskBudget(undefined, { free: 1 << 20, total: 1 << 20 }),
    });
    await stage.round("first");
    await stage.round("second");
    expect(stage.redoFiles).toEqual([]);
  });

  test("records stay until their stream's file has been synced successfully", async () => {
    const stage = await sharing(1, 6);
    stage.disk.fault = (action, path) =>
      action === "sync" && path.includes("/S0/") ? "EIO" : null;
    await stage.time.run(30_000);
    expect(firstOf(stage).store.failure).toContain("input/output error");
    expect(stage.redoFiles).toHaveLength(1);
    stage.disk.fault = () => null;
    await stage.time.run(6000);
    expect(stage.redoFiles).toEqual([]);
    stage.crash("losePower");
    await stage.start();
  });

  test("a stream whose records cannot be replayed does not open, and the others do", async () => {
    const stage = await sharing(1, 6);
    stage.crash("losePower");
    stage.disk.fault = (action, path) =>
      action === "write" && path.includes("/S0/") ? "EIO" : null;
    const stores = stage.openStores();
    const options = { compression: "none", firstSequence: 1, isAsync: false } as const;
    const store = stores.openMessages(firstOf(stage).location, { storage: "file", ...options });
    expect(store.failure).toContain("input/output error");
    for (const stream of stage.streams.slice(1)) {
      stream.reopen(stores);
    }
    stage.disk.fault = () => null;
    firstOf(stage).reopen(stores);
  });

  test("damage to a redo file is logged, and affects only the record that it touches", async () => {
    const stage = await sharing(1, 6);
    await stage.round("later");
    stage.crash("losePower");
    const [path = ""] = stage.redoFiles;
    const at = Buffer.from(stage.disk.readBytes(path)).indexOf("shared S0");
    stage.disk.openFile(path, "update").write(Uint8Array.of(1), 0, 1, at);
    const stores = stage.openStores();
    expect(stage.logged).toEqual([expect.stringContaining(`${path} is damaged`)]);
    for (const stream of stage.streams.slice(1)) {
      stream.reopen(stores);
    }
  });
});

test("a bug while a redo file is retired is logged, and the file stays until the next attempt", async () => {
  const stage = await sharing(1, 6);
  const files = stage.redoFiles;
  stage.disk.fault = (_action, path) => {
    if (path.includes(".redo")) {
      throw new TypeError("a bug");
    }
    return null;
  };
  await stage.time.run(11_000);
  expect(stage.redoFiles).toEqual(files);
  expect(stage.logged).toEqual([
    expect.stringContaining("internal error: TypeError: a bug"),
    expect.stringContaining(`cannot delete ${files[0]} yet`),
  ]);
  await stage.round("meanwhile");
  stage.disk.fault = () => null;
  await stage.time.run(6000);
  expect(stage.redoFiles).toEqual([]);
  stage.crash("losePower");
  await stage.start();
  expect(stage.streams.map(({ store }) => store.state.messages)).toEqual(Array(6).fill(3));
});

async function step(stage: RedoStage, isFailing: boolean): Promise<void> {
  const { random } = stage;
  const stream = random.pick(stage.streams);
  const { firstSequence, lastSequence } = stream.store.state;
  const kind = random.below(200);
  if (kind < 90) {
    stream.publish(`${random.below(1e9)}`.padEnd(random.below(random.isOne(9) ? 3000 : 200), "."));
  } else if (kind < 130) {
    stream.count(random.isOne(10) ? "replace" : "append", !random.isOne(3));
  } else if (kind < 155) {
    stream.remove(firstSequence + random.below(lastSequence - firstSequence + 2), random.isOne(20));
  } else if (kind < 157) {
    stream.purge();
  } else if (kind < 158 && !isFailing) {
    await stage.recreate(stream);
  } else if (kind < 159 && !isFailing) {
    await stage.done(stream.close());
    stream.reopen(stage.stores);
  } else {
    await stage.time.run(random.below(random.isOne(30) ? 6000 : 20));
  }
}

async function live(seed: number, isFailing: boolean): Promise<void> {
  const stage = new RedoStage(seed, 5, {
    isSealed: seed % 3 === 0,
    // With the highest value, only frequently synced journals start a shared batch.
    minSharers: [2, 3, 2, 100][seed % 4] ?? 2,
    redoFileBytes: seed % 5 < 2 ? 30_000 : 1 << 20,
    segmentLimits: { minBytes: 4000, maxBytes: 10_000, minMillis: 0 },
    checkpointBytes: 3000,
  });
  const { random } = stage;
  stage.disk.canOverwrite = seed % 7 !== 0;
  for (let life = 0; life < 3; life++) {
    const isFaulty = (action: string): boolean => action !== "read" && action !== "open";
    stage.disk.fault = (action) =>
      isFailing && isFaulty(action) && random.isOne(60) ? "EIO" : null;
    for (let steps = random.below(300); steps >= 0; steps--) {
      await step(stage, isFailing);
    }
    stage.disk.fault = () => null;
    if (random.isOne(6)) {
      await stage.close();
    }
    stage.crash(random.isOne(5) ? "killProcess" : "losePower");
    await stage.start();
  }
  // An unfinished batch in a redo file is not damage.
  expect(stage.logged.filter((line) => /redo.* is damaged/.test(line))).toEqual([]);
}

test.each([
  ["power failures", false],
  ["disk errors and power failures", true],
])(
  "acknowledged changes of many streams survive %s",
  async (_name, isFailing) => {
    for (const seed of seeds(40)) {
      try {
        await live(seed, isFailing);
      } catch (failure) {
        throw new Error(`seed ${seed}`, { cause: failure });
      }
    }
  },
  600_000,
);
