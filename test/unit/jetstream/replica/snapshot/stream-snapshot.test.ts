// Tests installing a stream snapshot on a replica that already has some messages.

import { expect, test } from "bun:test";
import { SequenceSet } from "../../../../../src/base/sequence-set.ts";
import { SnapshotReceiver } from "../../../../../src/jetstream/replica/snapshot/snapshot-receiver.ts";
import {
  eachEntry,
  StreamSnapshot,
} from "../../../../../src/jetstream/replica/snapshot/stream-snapshot.ts";
import { noMember, noMembers } from "../../../../../src/raft/members.ts";
import { OutgoingSnapshot } from "../../../../../src/replication/outgoing-snapshot.ts";
import { endFollowing } from "../../../../support/jetstream/replica-gate.ts";
import { StreamRig } from "../../stream/stream-rig.ts";

function rigWith(count: number): StreamRig {
  const rig = new StreamRig();
  for (let next = 1; next <= count; next++) {
    rig.ask("s.a", `${next}`);
    rig.time.turn();
  }
  return rig;
}

test("messages removed on the sender are removed on the receiver, but messages the sender lost are kept", () => {
  const source = rigWith(7);
  const target = rigWith(5);
  for (const sequence of [2, 3, 4]) {
    source.store.remove(sequence, false);
  }
  const lost = new SequenceSet();
  lost.add(3);
  Object.defineProperty(source.store, "integrity", { value: { lost } });
  endFollowing(source.stream);
  endFollowing(target.stream);
  target.stream.stop();
  const receiver = new SnapshotReceiver(target.stream);
  const copy = new StreamSnapshot(source.stream, []);
  for (let chunk = copy.next(); chunk !== null; chunk = copy.next()) {
    const take = (entry: Uint8Array): boolean => receiver.take(entry);
    expect(eachEntry(chunk, take)).toBeTrue();
  }
  expect(target.sequences).toEqual([1, 3, 5, 6, 7]);
});

test("a snapshot chunk contains few enough messages to be built quickly", () => {
  const source = rigWith(520);
  const copy = new StreamSnapshot(source.stream, []);
  const sizes: number[] = [];
  for (let chunk = copy.next(); chunk !== null; chunk = copy.next()) {
    let entries = 0;
    eachEntry(chunk, () => {
      entries++;
      return true;
    });
    sizes.push(entries);
  }
  expect(Math.max(...sizes)).toBeLessThan(510);
  expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThanOrEqual(520);
});

test("a temporarily unreadable message is not reported as removed: no chunk is produced", () => {
  const source = rigWith(5);
  endFollowing(source.stream);
  source.store.isUnreadable = true;
  const snapshotPoint = { index: 1, term: 1, members: noMembers };
  const ask = {
    kind: "snapshotRequest",
    group: "S",
    from: noMember,
    to: noMember,
    snapshotId: 1,
  } as const;
  const out = new OutgoingSnapshot(
    { ...ask, position: 0 },
    snapshotPoint,
    new StreamSnapshot(source.stream, []),
  );
  expect(out.next()).toBeNull();
  expect(out.isOver).toBe(true);
});

test("a receiver that cannot read the messages in a gap removes them later", () => {
  const source = rigWith(5);
  const target = rigWith(5);
  source.store.remove(3, false);
  endFollowing(source.stream);
  endFollowing(target.stream);
  target.stream.stop();
  target.store.isUnreadable = true;
  const receiver = new SnapshotReceiver(target.stream);
  const snapshot = new StreamSnapshot(source.stream, []);
  for (let chunk = snapshot.next(); chunk !== null; chunk = snapshot.next()) {
    eachEntry(chunk, (entry) => receiver.take(entry));
  }
  target.store.isUnreadable = false;
  target.time.advance(1000);
  expect(target.sequences).toEqual([1, 2, 4, 5]);
});
