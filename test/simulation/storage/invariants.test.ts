// Breaks invariants of one stream's files on purpose. That stream must halt before it writes, and
// the others must continue.

import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import { haltReason } from "../../../src/base/input-guard.ts";
import { JournalFile } from "../../../src/storage/file/journal-file.ts";
import { LogSync } from "../../../src/storage/log/log-sync.ts";
import { SegmentedLog } from "../../../src/storage/log/segmented-log.ts";
import { WalWriter } from "../../../src/storage/wal/wal-writer.ts";
import { expectAssertions } from "../host/keeping-log.ts";
import { RedoStage, type StagedStream } from "./redo-stage.ts";

let expected: Disposable;
beforeEach(() => {
  expected = expectAssertions();
});
afterEach(() => {
  expected[Symbol.dispose]();
  mock.restore();
});

interface Broken {
  readonly stage: RedoStage;
  readonly victim: StagedStream;
  readonly log: SegmentedLog;
}

/** With several streams, the writes go through the redo log. */
async function stageOf(streams: number): Promise<Broken> {
  const stage = new RedoStage(1, streams, { minSharers: streams > 2 ? 2 : 100 });
  using appending = spyOn(SegmentedLog.prototype, "append");
  await stage.round("first");
  const log = appending.mock.contexts[0] as SegmentedLog;
  await stage.round("second");
  return { stage, victim: stage.streams[0] as StagedStream, log };
}

/** Also checks that a power failure then loses nothing that any stream has acknowledged. */
async function expectOnlyHalted({ stage, victim }: Broken, reason: string): Promise<void> {
  await stage.round("later");
  expect(stage.logged).toEqual([expect.stringContaining(reason)]);
  expect(stage.streams.map(({ store }) => store.failure)).toEqual(
    stage.streams.map((stream) => (stream === victim ? haltReason : null)),
  );
  stage.crash("losePower");
  await stage.start();
  expect(stage.filesWith("later S1")).not.toEqual([]);
  expect(stage.filesWith("later S0")).toEqual([]);
}

const harms: readonly (readonly [reason: string, harm: (log: SegmentedLog) => unknown])[] = [
  ["a batch does not follow the previous one", (log) => log.active.end--],
  ["a change is durable before it was written", (log) => log.synced++],
  ["a change is durable before it was synced", (log) => log.synced--],
  ["a block is not continued where it ends", (log) => log.active.table?.settle(0, 0)],
  ["the log begins after a present message", (log) => log.firstSequence++],
  ["a removal ends before it begins", (log) => log.removeUncounted(2, 1)],
  ["the live bytes of the log and of its segments differ", (log) => log.liveBytes++],
];

test.each(harms.flatMap((harm) => [[2, ...harm] as const, [6, ...harm] as const]))(
  "one of %d streams halts before its write if %s",
  async (streams, reason, harm) => {
    const broken = await stageOf(streams);
    const { stage, victim, log } = broken;
    const before = stage.disk.readBytes(log.active.path);
    harm(log);
    await stage.round("unwritten");
    await stage.time.run(100);
    expect(stage.disk.readBytes(log.active.path)).toEqual(before);
    expect(stage.filesWith(`unwritten ${victim.location.stream}`)).toEqual([]);
    await expectOnlyHalted(broken, reason);
  },
);

test("a sync that claims an unwritten change halts its stream, and acknowledges nothing", async () => {
  const broken = await stageOf(2);
  const { stage, victim } = broken;
  const { durable } = victim.store;
  const { start } = LogSync.prototype;
  spyOn(LogSync.prototype, "start").mockImplementationOnce(function (this: LogSync, ticket) {
    start.call(this, ticket + 1);
  });
  victim.publish("unconfirmed");
  await stage.settle();
  expect(victim.store.durable).toBe(durable);
  await expectOnlyHalted(broken, "a sync has ended out of order");
});

test.each([2, 6])(
  "an exception in the callback of a sync halts one of %d streams",
  async (streams) => {
    const broken = await stageOf(streams);
    broken.victim.store.onDurable = (): void => {
      throw new TypeError("a bug in a callback");
    };
    await broken.stage.round("third");
    await expectOnlyHalted(broken, "a bug in a callback");
  },
);

test("a journal halts alone", async () => {
  using appending = spyOn(JournalFile.prototype, "append");
  const { stage, victim } = await stageOf(6);
  (appending.mock.contexts[0] as JournalFile).durable += 5;
  await stage.round("third");
  expect(stage.logged).toEqual([expect.stringContaining("tickets are out of order")]);
  const failures = stage.streams.flatMap(({ store, journal }) => [store.failure, journal.failure]);
  expect(failures.filter((failure) => failure !== null)).toHaveLength(1);
  expect(victim.journal.failure).toBe(haltReason);
});

test("after a broken invariant of the redo log, the streams are synced separately", async () => {
  const { stage } = await stageOf(6);
  using appending = spyOn(WalWriter.prototype, "append");
  await stage.round("third");
  for (const [file] of appending.mock.calls) {
    file.end = 0;
  }
  expect(await stage.round("fourth")).toBeGreaterThanOrEqual(6);
  expect(stage.logged[0]).toContain("a batch would overwrite durable ones");
  expect(stage.streams.map(({ store }) => store.failure)).toEqual(Array(6).fill(null));
  stage.crash("losePower");
  await stage.start();
  expect(stage.streams.map(({ store }) => store.state.messages)).toEqual(Array(6).fill(4));
});
