// Tests the shared Raft journal under repeated power losses and file damage. Durable data must be
// recovered, and unreadable data must never be mistaken for valid data.

import { expect, test } from "bun:test";
import { entryKind } from "../../../src/raft/entry.ts";
import { batchKind } from "../../../src/replication/journal/batch-layout.ts";
import { firstBatchAt } from "../../../src/replication/journal/journal-segment.ts";
import {
  findExtent,
  sectorContentBytes,
  unstamp,
  walBlockBytes,
} from "../../../src/storage/wal/wal-format.ts";
import { allSeeds, seeds } from "../../support/seeds.ts";
import { JournalStage, journalDirectory, pictureOf, pictureOfEntry } from "./journal-stage.ts";

function live(stage: JournalStage): void {
  for (let left = 10 + stage.random.below(60); left > 0; left--) {
    for (let changes = stage.random.below(4); changes > 0; changes--) {
      stage.change();
    }
    stage.endTurn();
    stage.time.advance(stage.random.below(30));
  }
  expect(stage.failure).toBeNull();
}

/** Checks that all readable data is unchanged, and that all missing data is reported as missing. */
function checkDamaged(stage: JournalStage): number {
  let hurt = 0;
  for (const [name, versions] of stage.versions) {
    const last = versions.at(-1);
    const saved = stage.journal.found.get(name)?.saved;
    if (!saved || last === undefined) {
      expect(stage.journal.mayLackGroups).toBe(true);
      hurt++;
      continue;
    }
    const { log, state } = saved;
    const entries = log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY);
    const readable = entries.filter(({ kind }) => kind !== entryKind.damaged);
    // A replacement entry may be lost so that the old entry reappears. Recovery then replaces it
    // again.
    const written = new Set(versions.flatMap((version) => version.entries));
    expect(readable.map(pictureOfEntry).filter((picture) => !written.has(picture))).toEqual([]);
    const isWhole = readable.length === entries.length && state.lostTerm === 0;
    if (isWhole) {
      expect(pictureOf(saved)).toBe(last.picture);
    } else if (state.lostTerm > 0) {
      expect(state.lostTerm).toBeGreaterThanOrEqual(stage.stores.get(name)?.state.term ?? 0);
    }
    hurt += isWhole ? 0 : 1;
  }
  return hurt;
}

function runAll(play: (stage: JournalStage) => void, chosen = seeds(40)): void {
  for (const seed of chosen) {
    const stage = new JournalStage(seed);
    stage.disk.canOverwrite = seed % 5 !== 0;
    try {
      play(stage);
    } catch (failure) {
      throw new Error(`seed ${seed}: ${String(failure)}`, { cause: failure });
    }
  }
}

test("durable entries survive every power failure", () => {
  runAll((stage) => {
    for (let life = 0; life < 3; life++) {
      live(stage);
      stage.restart(stage.random.isOne(4));
      stage.checkWhole();
      stage.resumeFromRecovered();
    }
  });
}, 600_000);

test("a power failure during a rewrite loses no durable entry", () => {
  runAll((stage) => {
    for (let life = 0; life < 4; life++) {
      live(stage);
      stage.compact("group 1");
      stage.journal.rewrite();
      for (let turns = stage.random.below(12); turns > 0; turns--) {
        stage.change();
        stage.endTurn();
        stage.time.advance(stage.random.below(10));
      }
      stage.restart(false);
      stage.checkWhole();
      stage.resumeFromRecovered();
    }
  });
}, 600_000);

test("a crash between the steps of a large batch loses nothing durable, and counts as no damage", () => {
  runAll((stage) => {
    for (let life = 0; life < 4; life++) {
      live(stage);
      stage.time.advance(1000);
      stage.appendTiny("group 1", 60);
      for (let changes = 0; changes < 30; changes++) {
        stage.change();
      }
      for (let turns = stage.random.below(40); turns >= 0; turns--) {
        stage.endTurn();
        stage.time.singleTurn();
        stage.change();
      }
      expect(stage.journal.isBusy || stage.disk.overwriting.length > 0).toBe(true);
      stage.restart(stage.random.isOne(2));
      stage.checkWhole();
      stage.resumeFromRecovered();
    }
  });
}, 600_000);

test("the journal shrinks when the logs are compacted, although nothing more is appended", () => {
  runAll((stage) => {
    live(stage);
    live(stage);
    for (const name of stage.stores.keys()) {
      stage.compact(name);
    }
    // Recycled files are kept for ten seconds.
    for (let second = 0; second < 15; second++) {
      stage.journal.rest();
      stage.endTurn();
      stage.time.advance(1000);
    }
    const segments = [...stage.disk.files()].filter(([path]) => path.endsWith(".raft"));
    const used = segments.reduce((sum, [, bytes]) => sum + bytes.findLastIndex(Boolean), 0);
    // Less than one segment of the stage is not worth freeing.
    expect(used).toBeLessThan(stage.segmentBytes);
    stage.restart(false);
    stage.checkWhole();
  });
});

test("a log of tiny entries is not rewritten, because that would free nothing", () => {
  const stage = new JournalStage(1);
  stage.appendTiny("group 1", 2000);
  for (let second = 0; second < 5; second++) {
    stage.endTurn();
    stage.time.advance(1000);
    stage.journal.rest();
    expect(stage.journal.stragglers()).toEqual([]);
  }
});

test("a disk failure during any operation preserves durable entries", () => {
  runAll((stage) => {
    for (let life = 0; life < 4; life++) {
      const action = stage.random.pick(["write", "sync"]);
      stage.disk.fault = (wanted) => (wanted === action && stage.random.isOne(12) ? "EIO" : null);
      for (let left = 60; left > 0 && stage.failure === null; left--) {
        stage.change();
        stage.endTurn();
        stage.time.advance(stage.random.below(30));
      }
      stage.reopen();
      stage.checkWhole();
      stage.resumeFromRecovered();
      if (stage.random.isOne(2)) {
        stage.restart(false);
        stage.checkWhole();
        stage.resumeFromRecovered();
      }
    }
  });
}, 600_000);

test("damage across several sectors is detected, and no vote is cast twice", () => {
  let hurt = 0;
  runAll((stage) => {
    live(stage);
    stage.time.advance(1000);
    const files = segmentsOf(stage);
    // The last batch is left intact, because losing all of it is indistinguishable from never
    // having written it.
    const [path, bytes] = stage.random.pick(files);
    const place = firstBatchAt + stage.random.below((bytes.length - firstBatchAt) / 2);
    const length = Math.min(stage.random.below(3000), (bytes.length - place) / 2);
    const file = stage.disk.openFile(path, "update");
    file.write(stage.random.bytes(length), 0, length, place);
    stage.restart(true);
    hurt += checkDamaged(stage);
  }, allSeeds(40));
  expect(hurt).toBeGreaterThan(0);
}, 600_000);

test("a flipped bit is never mistaken for valid data or for unwritten space", () => {
  let hurt = 0;
  runAll((stage) => {
    live(stage);
    stage.time.advance(1000);
    const files = segmentsOf(stage);
    const [path, bytes] = stage.random.pick(files);
    const place = stage.random.below(bytes.length);
    const file = stage.disk.openFile(path, "update");
    file.write(Uint8Array.of((bytes[place] ?? 0) ^ (1 << stage.random.below(8))), 0, 1, place);
    stage.restart(true);
    hurt += checkDamaged(stage);
  }, allSeeds(40));
  expect(hurt).toBeGreaterThan(0);
}, 600_000);

interface PlacedRecord {
  readonly at: number;
  readonly kind: number;
}

/** The file offsets at which the records of a segment begin. */
function recordsOf(path: string, bytes: Uint8Array): readonly PlacedRecord[] {
  const number = Number.parseInt(path.slice(journalDirectory.length + 1), 10);
  const content = unstamp(
    bytes.slice(0, findExtent(bytes, firstBatchAt, number).end),
    firstBatchAt,
    number,
  );
  const view = new DataView(content.buffer, content.byteOffset, content.byteLength);
  const records: PlacedRecord[] = [];
  let [fileAt, contentAt] = [firstBatchAt - walBlockBytes, 0];
  for (let at = 0; at < content.length; at += view.getUint32(at, true)) {
    const kind = view.getUint8(at + 4);
    if (kind === batchKind.head) {
      fileAt = Buffer.from(bytes).indexOf(content.subarray(at, at + 20), fileAt + walBlockBytes);
      contentAt = at;
    }
    const within = at - contentAt;
    records.push({ at: fileAt + within + 8 * Math.floor(within / sectorContentBytes), kind });
  }
  return records;
}

function recordBoundaries(path: string, bytes: Uint8Array): readonly number[] {
  return [firstBatchAt, ...recordsOf(path, bytes).map(({ at }) => at)];
}

function segmentsOf({ disk }: JournalStage): [path: string, bytes: Uint8Array][] {
  return [...disk.files()].filter(([name]) => name.endsWith(".raft"));
}

type Loss = (stage: JournalStage, path: string, bytes: Uint8Array) => void;

function truncate({ disk }: JournalStage, path: string, length: number): void {
  const file = disk.openFile(path, "update");
  file.truncate(length);
  file.syncNow();
}

const losses: Record<string, Loss> = {
  "truncated anywhere": (stage, path, bytes) =>
    truncate(stage, path, stage.random.below(bytes.length)),
  "truncated on a record boundary": (stage, path, bytes) =>
    truncate(stage, path, stage.random.pick(recordBoundaries(path, bytes))),
  "overwritten with zeros from a record boundary on": (stage, path, bytes) => {
    truncate(stage, path, stage.random.pick([0, ...recordBoundaries(path, bytes)]));
    truncate(stage, path, bytes.length);
  },
  emptied: (stage, path) => truncate(stage, path, 0),
  deleted: ({ disk }, path) => disk.remove(path),
  "deleted with its directory": ({ disk }) => disk.removeDirectory(journalDirectory),
};

test.each(Object.entries(losses))(
  "a segment that is %s never passes for a complete log",
  (_, lose) => {
    let hurt = 0;
    runAll((stage) => {
      live(stage);
      stage.time.advance(1000);
      const { owner } = stage.journal;
      const files = segmentsOf(stage);
      lose(stage, ...stage.random.pick(files));
      // The loss is still known if the process ends again before, or just after, it has written
      // anything.
      for (let restarts = 0; restarts < 3; restarts++) {
        stage.restart(restarts === 0);
        expect(stage.journal.owner).toBe(owner);
        hurt += checkDamaged(stage);
        if (stage.random.isOne(2)) {
          stage.journal.flush();
          stage.time.advance(stage.random.below(30));
        }
      }
    });
    expect(hurt).toBeGreaterThan(0);
  },
  600_000,
);

test("entries stay with their group when one batch loses its tail and the next its head", () => {
  runAll((stage) => {
    live(stage);
    stage.time.advance(1000);
    const files = segmentsOf(stage);
    const [path, bytes] = stage.random.pick(files);
    const records = recordsOf(path, bytes);
    const heads = records.filter(({ kind }) => kind === batchKind.head);
    const head = records.indexOf(stage.random.pick(heads));
    for (const { at } of records.slice(Math.max(0, head - 1), head + 1)) {
      stage.disk.openFile(path, "update").write(new Uint8Array(20).fill(0xee), 0, 20, at);
    }
    stage.restart(true);
    stage.checkWhole();
  });
}, 600_000);

test("a truncation is detected although a power failure rolled the watermark back", () => {
  runAll((stage) => {
    live(stage);
    stage.time.advance(1000);
    stage.disk = stage.disk.losePower(stage.time);
    const files = segmentsOf(stage);
    const [path, bytes] = files.sort(([one], [other]) => (one < other ? 1 : -1))[0] ?? [
      "",
      new Uint8Array(),
    ];
    const head = recordsOf(path, bytes).findLast(({ kind }) => kind === batchKind.head);
    truncate(stage, path, head?.at ?? 0);
    stage.restart(true);
    expect(checkDamaged(stage)).toBe(stage.versions.size);
  });
}, 600_000);
