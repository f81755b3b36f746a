// Cuts the power while the Raft journal or the redo log has several writes in flight over recycled
// contents, and checks what recycled files may keep.

import { expect, test } from "bun:test";
import { allSeeds } from "../../support/seeds.ts";
import type { SimulatedDisk } from "../host/simulated-disk.ts";
import { JournalStage, journalDirectory } from "../replication/journal-stage.ts";
import { RedoStage, type StagedStream } from "./redo-stage.ts";

const fileBytes = 100_000;

/** Returns a check whether several writes to a recycled file are in flight. */
function watch(disk: SimulatedDisk): () => boolean {
  const openFile = disk.openFile.bind(disk);
  let isRecycled = false;
  disk.openFile = (path, access) => {
    const isNew = access === "create" && /\.raft|\.redo/.test(path);
    isRecycled = path.endsWith(".spare") || (isRecycled && !isNew);
    return openFile(path, access);
  };
  return () => isRecycled && disk.overwriting.length > 1;
}

/** Returns false if `isDone` was never true. */
function loadJournal(stage: JournalStage, isDone: () => boolean, turns = 1000): boolean {
  for (let left = turns; left > 0 && stage.failure === null; left--) {
    stage.change();
    stage.endTurn(40);
    stage.time.advance(stage.random.below(6));
    if (isDone() && stage.random.isOne(5)) {
      return true;
    }
  }
  return false;
}

async function loadRedo(stage: RedoStage, isDone: () => boolean, turns = 1000): Promise<boolean> {
  const { random } = stage;
  for (let left = turns; left > 0; left--) {
    const stream = random.pick(stage.streams);
    stream.publish(
      `${random.below(1e9)}`.padEnd(random.below(random.isOne(80) ? 50_000 : 600), "."),
    );
    if (random.isOne(3)) {
      stream.count("append", true);
    }
    await stage.time.run(random.below(6));
    if (isDone() && random.isOne(5)) {
      return true;
    }
  }
  return false;
}

/** `play` returns whether it has cut the power at the intended moment, which most seeds must. */
async function forSeeds(play: (seed: number) => boolean | Promise<boolean>): Promise<void> {
  const seeds = allSeeds(20);
  let reached = 0;
  for (const seed of seeds) {
    try {
      reached += Number(await play(seed));
    } catch (failure) {
      throw new Error(`seed ${seed}: ${String(failure)}`, { cause: failure });
    }
  }
  expect(reached).toBeGreaterThanOrEqual(Math.floor(0.9 * seeds.length));
}

test(
  "the journal survives torn and reordered writes, and no discarded batch comes back",
  () =>
    forSeeds((seed) => {
      const stage = new JournalStage(seed, fileBytes);
      const isReached = loadJournal(stage, watch(stage.disk));
      if (seed % 4 === 0) {
        stage.disk.fault = (action) => (action !== "read" && stage.random.isOne(20) ? "EIO" : null);
        loadJournal(stage, () => false, 60);
      }
      for (let life = 0; life < 3; life++) {
        stage.restart(stage.random.isOne(5));
        stage.checkWhole();
        stage.resumeFromRecovered();
        loadJournal(stage, () => false, stage.random.below(15));
      }
      return isReached;
    }),
  3_600_000,
);

test(
  "the redo log survives torn and reordered writes",
  () =>
    forSeeds(async (seed) => {
      const stage = new RedoStage(seed, 1 + (seed % 3), {
        redoFileBytes: fileBytes,
        isSealed: seed % 5 === 0,
      });
      const isReached = await loadRedo(stage, watch(stage.disk));
      if (seed % 4 === 0) {
        stage.disk.fault = (action, path) =>
          action !== "read" && /redo|spare/.test(path) && stage.random.isOne(20) ? "EIO" : null;
        await loadRedo(stage, () => false, 60);
      }
      for (let life = 0; life < 2; life++) {
        stage.crash(stage.random.isOne(5) ? "killProcess" : "losePower");
        await stage.start();
        await loadRedo(stage, () => false, stage.random.below(30));
      }
      expect(
        stage.logged.filter((line) => !/input.output error|never acknowledged/.test(line)),
      ).toEqual([]);
      return isReached;
    }),
  3_600_000,
);

test("without direct writes, the journal still recycles its files and loses nothing", () => {
  const stage = new JournalStage(1, fileBytes);
  stage.disk.canOverwrite = false;
  let reuses = 0;
  stage.disk.fault = (action, path) => {
    reuses += Number(action === "rename" && path.endsWith(".spare"));
    return null;
  };
  expect(loadJournal(stage, () => stage.disk.overwriting.length > 0)).toBe(false);
  expect(reuses).toBeGreaterThan(0);
  stage.restart(false);
  stage.checkWhole();
});

test("a flipped bit in the last acknowledged batch is damage, although the watermark is older", () => {
  const stage = new JournalStage(1, fileBytes);
  expect(loadJournal(stage, watch(stage.disk))).toBe(true);
  stage.time.advance(1000);
  const watermark = stage.disk.readBytes(`${journalDirectory}.watermark`);
  stage.appendTiny("group 1", 60);
  stage.journal.flush();
  const before = stage.disk.files();
  stage.time.advance(1000);
  const path = `${journalDirectory}/${stage.disk.list(journalDirectory).at(-1)}`;
  const bytes = stage.disk.readBytes(path);
  const at = bytes.findIndex((byte, offset) => byte !== before.get(path)?.[offset]) + 700;
  stage.disk.openFile(path, "update").writeAll([Uint8Array.of((bytes[at] ?? 0) ^ 1)], at);
  stage.disk.openFile(`${journalDirectory}.watermark`, "update").writeAll([watermark], 0);
  stage.restart(true);
  const log = stage.journal.found.get("group 1")?.saved.log;
  expect([log?.lastIndex, log?.damaged]).toEqual([stage.stores.get("group 1")?.log.lastIndex, 1]);
});

test.each([
  ["a rewrite", (stage: JournalStage): void => stage.journal.rewrite(), 3],
  [
    "a restart",
    (stage: JournalStage): void => {
      stage.restart(true);
      stage.resumeFromRecovered();
    },
    3,
  ],
  ["a quiet period", (): void => undefined, 14],
])("after %s, the journal keeps no recycled contents", (_, act, seconds) => {
  const stage = new JournalStage(1, fileBytes);
  expect(loadJournal(stage, watch(stage.disk))).toBe(true);
  act(stage);
  for (const name of stage.stores.keys()) {
    stage.compact(name);
  }
  for (let left = seconds; left > 0; left--) {
    stage.journal.rest();
    stage.endTurn(1e6);
    stage.time.advance(1000);
  }
  const [name, ...others] = stage.disk.list(journalDirectory);
  expect(others).toEqual([]);
  expect(stage.disk.readBytes(`${journalDirectory}/${name}`).findLastIndex(Boolean)).toBeLessThan(
    30_000,
  );
});

test.each(["spare", "redo"])(
  "an erasure reaches the old contents of a recycled %s file",
  async (kind) => {
    const stage = new RedoStage(1, 6, { redoFileBytes: fileBytes });
    for (let round = 1; round <= 15; round++) {
      await stage.round(round === 15 ? "secret" : "public");
    }
    const quiet = stage.streams.shift() as StagedStream;
    for (const place of new Set(["spare", kind])) {
      for (let left = 100; !stage.filesWith("secret S0").join().includes(place); left--) {
        expect(left).toBeGreaterThan(0);
        await stage.round("public");
      }
    }
    stage.streams.push(quiet);
    quiet.remove(15, true);
    await stage.round("meanwhile");
    await stage.round("afterwards");
    stage.crash("losePower");
    expect(stage.filesWith("secret S0")).toEqual([]);
  },
);

test.each([
  ["batches of 100 KB use the redo log", 1, true],
  ["a bulk load is written once", 20, false],
])("on a slow device, %s", async (_, count, isShared) => {
  const stage = new RedoStage(1, 1);
  stage.disk.extraSyncMillis = 10;
  for (let round = 0; round < 8; round++) {
    for (let left = count; left > 0; left--) {
      stage.streams[0]?.publish("x".repeat(100_000));
      await stage.time.run(0);
    }
    await stage.settle();
  }
  expect(stage.redoFiles.length > 0).toBe(isShared);
});

test("a stream keeps using the redo log after direct writes were briefly unavailable", async () => {
  const stage = new RedoStage(1, 1);
  stage.disk.extraSyncMillis = 10;
  let isDirect = false;
  for (let round = 0; round < 60; round++) {
    stage.disk.canOverwrite = round === 20 ? null : true;
    stage.streams[0]?.publish("x".repeat(40_000));
    await stage.time.run(0);
    isDirect ||= round > 20 && stage.disk.overwriting.length > 0;
    await stage.time.run(40);
  }
  expect(isDirect).toBe(true);
});
