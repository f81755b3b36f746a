// A redo log and a Raft journal of format version 1 are recovered after a crash.

import { expect, test } from "bun:test";
import { checksumModule } from "../../../src/host/wasm-modules.ts";
import {
  encodeSegmentHead,
  segmentHeadBytes,
} from "../../../src/replication/journal/journal-segment.ts";
import { SegmentWalk } from "../../../src/replication/journal/segment-walk.ts";
import { RecordChecksum } from "../../../src/storage/log/record-checksum.ts";
import { Checksum } from "../../../src/wasm/checksum.ts";
import { readFixture } from "../../support/release-fixtures.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { JournalStage, journalDirectory } from "../replication/journal-stage.ts";
import { RedoStage } from "./redo-stage.ts";

/** `RedoStage(1, 6)` after the rounds "first", "shared" and "later", and a power failure. */
const redoFixture = "13f6a981-redo";
/**
 * `JournalStage(1)`, whose "group 1" has five durable entries. A last batch with 15 more is
 * written, but not synced.
 */
const journalFixture = "13f6a981-journal";

async function unpack(fixture: string): Promise<Map<string, Uint8Array>> {
  const files = await readFixture(fixture);
  return new Map([...files].map(([name, bytes]) => [`/${name}`, bytes]));
}

async function startWith(files: ReadonlyMap<string, Uint8Array>): Promise<RedoStage> {
  const stage = new RedoStage(1, 6);
  for (const text of ["first", "shared", "later"]) {
    await stage.round(text);
  }
  stage.crash("losePower");
  stage.disk = SimulatedDisk.withFiles(files, { random: stage.random, timers: stage.time });
  await stage.start();
  return stage;
}

test("messages that only an old redo file contains are recovered", async () => {
  const stage = await startWith(await unpack(redoFixture));
  expect([stage.logged, stage.redoFiles]).toEqual([[], []]);
  const others = [...(await unpack(redoFixture))].filter(([path]) => !path.includes(".redo"));
  await expect(startWith(new Map(others))).rejects.toThrow();
});

test.each([
  ["complete", 0, 20],
  ["torn", 512, 5],
])(
  "an old journal whose last batch is %s is continued in a new segment",
  async (_, lost, entries) => {
    const files = await unpack(journalFixture);
    const segment = files.get(`${journalDirectory}/0000000001.raft`) ?? new Uint8Array();
    const sector = Math.floor(segment.findLastIndex(Boolean) / 512) * 512;
    segment.fill(0, sector, sector + lost);
    // The archived journals are not encrypted.
    const stage = new JournalStage(1, undefined, false);
    stage.disk = SimulatedDisk.withFiles(files, { random: stage.random, timers: stage.time });
    for (let added = 0; added < 3; added++) {
      stage.restart(false);
      const { log, state } = stage.journal.found.get("group 1")?.saved ?? {};
      expect([log?.lastIndex, log?.damaged, state?.lostTerm]).toEqual([entries + added, 0, 0]);
      expect(stage.journal.mayLackGroups).toBe(false);
      stage.resumeFromRecovered();
      stage.appendTiny("group 1", 1);
      stage.journal.flush();
      stage.time.advance(1000);
    }
  },
);

test("the reader of version 1 refuses a new segment instead of taking it for damage", () => {
  const checksum = new RecordChecksum(Checksum.shared(checksumModule()));
  const head = encodeSegmentHead({ salt: 5n, number: 1, previousEnd: 0, owner: "a" }, checksum);
  expect(() => new SegmentWalk(head, 5n, checksum, null).run(segmentHeadBytes)).toThrow(
    "cannot be decoded",
  );
});
