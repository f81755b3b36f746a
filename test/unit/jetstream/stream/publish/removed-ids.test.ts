// Tests that message ids survive a restart, even if their messages were removed.

import { expect, test } from "bun:test";
import { DuplicateWindow } from "../../../../../src/jetstream/stream/publish/duplicate-window.ts";
import { RemovedIds } from "../../../../../src/jetstream/stream/publish/removed-ids.ts";
import type { Stream } from "../../../../../src/jetstream/stream/stream.ts";
import { endFollowing } from "../../../../support/jetstream/replica-gate.ts";
import { AccountRig } from "../stream-rig.ts";

const publish = (rig: AccountRig, id: string): string =>
  rig.repliesTo("s.a", { "Nats-Msg-Id": id })[0] ?? "";
const stored = (sequence: number): string => `{"stream":"S","seq":${sequence}}`;
const known = (sequence: number): string => `{"stream":"S","seq":${sequence},"duplicate": true}`;

/** Simulates a crash after this turn, and reopens the stream from its store. */
function crash(rig: AccountRig, stream: Stream): Stream {
  rig.time.turn();
  stream.stop();
  return rig.open({});
}

test("an id is known after a crash when its message was removed in the last turn", () => {
  const rig = new AccountRig();
  const stream = rig.open({});
  expect(["a", "b", "c"].map((id) => publish(rig, id))).toEqual([stored(1), stored(2), stored(3)]);
  stream.removeMessage(2, false, () => {});
  const next = crash(rig, stream);
  expect(["a", "b", "c", "d"].map((id) => publish(rig, id))).toEqual([
    known(1),
    known(2),
    known(3),
    stored(4),
  ]);
  // Recovered ids are written again when their messages are removed.
  next.removeMessage(3, false, () => {});
  crash(rig, next);
  expect([publish(rig, "b"), publish(rig, "c")]).toEqual([known(2), known(3)]);
});

test("the ids of purged messages survive a crash one second later, and a clean shutdown", async () => {
  const rig = new AccountRig();
  const stream = rig.open({});
  for (let count = 1; count <= 40; count++) {
    publish(rig, `id ${count}`);
  }
  stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.advance(1100);
  const next = crash(rig, stream);
  expect(publish(rig, "id 40")).toBe(known(40));
  publish(rig, "last");
  next.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.turn();
  const closed = next.close();
  rig.time.turn();
  await closed;
  // Skip the replica comparison: only a replica still knows the id of the last message after it was
  // removed.
  endFollowing(rig.open({}));
  expect([publish(rig, "id 1"), publish(rig, "last")]).toEqual([known(1), known(41)]);
});

test("a removed message's id expires from the window like that of a stored message", () => {
  const rig = new AccountRig();
  const stream = rig.open({});
  publish(rig, "a");
  stream.removeMessage(1, false, () => {});
  rig.time.advance(60_000);
  const next = crash(rig, stream);
  expect(publish(rig, "a")).toBe(known(1));
  rig.time.advance(60_001);
  crash(rig, next);
  expect(publish(rig, "a")).toBe(stored(2));
});

test("a stream without ids opens no journal for them", () => {
  const rig = new AccountRig();
  const opened: boolean[] = [];
  const { openIds: _, ...deps } = rig.deps({});
  const stream = rig.openWith({
    ...deps,
    openIds: (isWanted) => {
      opened.push(isWanted);
      return null;
    },
  });
  rig.repliesTo("s.a", {});
  stream.removeMessage(1, false, () => {});
  stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {});
  rig.time.advance(5000);
  expect(opened).toEqual([false]);
});

/** `journaled` returns the first sequence whose id a restart would find in the journal. */
function journalRig(): { rig: AccountRig; ids: RemovedIds; journaled: () => number } {
  const rig = new AccountRig();
  const window = new DuplicateWindow();
  window.add("a", 7, 1000);
  const { openIds = expect.unreachable(), timers } = rig.deps({});
  const journaled = (): number => new RemovedIds(window, timers, openIds).takeRecovered().sequence;
  return { rig, ids: new RemovedIds(window, timers, openIds), journaled };
}

test("the ids of a bulk removal are appended before the turn's commit", () => {
  const { ids, journaled } = journalRig();
  ids.removedMany();
  expect(journaled()).toBe(7);
});

test("a removal does not wait for the rewrite that a recovery has scheduled", () => {
  const { rig, ids, journaled } = journalRig();
  ids.rewrite();
  ids.removed(7);
  rig.time.turn();
  expect(journaled()).toBe(7);
});
