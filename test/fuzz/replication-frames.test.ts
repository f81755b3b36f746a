// Fuzzes replication frames from other servers. Any frame that decodes must be one that could have
// been encoded, and the server must keep running.

import { expect, test } from "bun:test";
import { concatBytes } from "../../src/base/bytes.ts";
import { protocolLevel } from "../../src/formats/protocol-level.ts";
import { entryKind } from "../../src/raft/entry.ts";
import type { MemberId } from "../../src/raft/members.ts";
import { type FrameItem, FrameWriter, readFrame } from "../../src/replication/frame.ts";
import type { PeerListener } from "../../src/replication/peer-transport.ts";
import type { PeerId } from "../../src/replication/replica-id.ts";
import { Replicator } from "../../src/replication/replicator.ts";
import { makeStorage } from "../../src/storage/make-storage.ts";
import { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import { Simulation } from "../simulation/host/simulation.ts";
import { KeyValueState } from "../simulation/replication/key-value-state.ts";
import { scaled, seedOr } from "../support/seeds.ts";

const rounds = scaled(3000);
const seed = seedOr(1);
const other = "other-1" as MemberId;

function anyItem(random: SimulatedRandom, to: MemberId): FrameItem {
  const address = { group: "one", from: other, to };
  const [snapshot, chunk] = [random.below(3), random.below(3)];
  const members = { voters: [other, to], leaving: [], learners: [] };
  const snapshotPoint = { index: random.below(9), term: random.below(4), members };
  const term = random.below(9);
  return random.pick<FrameItem>([
    {
      kind: "heartbeat",
      incarnation: random.below(3),
      level: protocolLevel - 1 + random.below(7),
      wallMillis: term * 1e12,
      fitness: Array.from({ length: random.below(12) }, (_, at) => random.below(5 ** (at + 1))),
      notLeading: [{ group: "one", from: other, term }],
    },
    { kind: "message", ...address, message: { kind: "installSnapshot", term, snapshotPoint } },
    { kind: "message", ...address, message: { kind: "timeoutNow", term } },
    {
      kind: "message",
      ...address,
      message: { kind: "requestVote", term, lastIndex: term, lastTerm: term, isTransfer: true },
    },
    { kind: "askReadIndex", ...address, id: snapshot, term, index: 0 },
    { kind: "readIndex", ...address, id: snapshot, term, index: chunk },
    { kind: "ping", id: term, isUrgent: chunk === 0 },
    { kind: "pong", id: term, replyDelayMillis: chunk },
    { kind: "fragment", serial: chunk, first: snapshot, isLast: term < 4, bytes: random.bytes(9) },
    { kind: "snapshotRequest", ...address, snapshotId: snapshot, position: term },
    { kind: "snapshotStatus", ...address, snapshotId: snapshot, position: chunk },
    { kind: "chunkRequest", ...address, snapshotId: snapshot, chunk },
    {
      kind: "chunk",
      ...address,
      snapshotId: snapshot,
      chunk,
      isLast: false,
      snapshotPoint,
      bytes: random.bytes(random.below(20)),
    },
  ]);
}

test("a frame round-trips", () => {
  const random = new SimulatedRandom(seed);
  for (let round = 0; round < rounds; round++) {
    const items = Array.from({ length: random.below(6) }, () =>
      anyItem(random, "self-1" as MemberId),
    );
    const writer = new FrameWriter();
    for (const item of items) {
      writer.add(item);
    }
    expect([...readFrame(concatBytes(writer.parts))]).toEqual(items);
  }
});

test("a frame refers to large entries instead of copying them", () => {
  const random = new SimulatedRandom(seed);
  const entries = [40_000, 10, 200_000].map((length, at) => {
    return { index: at + 1, term: 1, kind: entryKind.data, bytes: random.bytes(length) };
  });
  const position = { term: 1, previousIndex: 0, previousTerm: 0, committed: 0, round: 0 };
  const message = { kind: "append", ...position, entries } as const;
  const append: FrameItem = { kind: "message", group: "one", from: other, to: other, message };
  const self = "self-1" as MemberId;
  const items = [anyItem(random, self), append, append, anyItem(random, self)];
  const writer = new FrameWriter();
  for (const item of items) {
    writer.add(item);
  }
  expect([...readFrame(concatBytes(writer.parts))]).toEqual(items);
  expect(writer.length).toBeLessThan(1000);
  expect(writer.parts[1]).toBe(entries[0]?.bytes);
  writer.clear(0);
  expect([writer.hasBorrowed, concatBytes(writer.parts).length]).toEqual([false, 0]);
});

test("no frame crashes a server", () => {
  const random = new SimulatedRandom(seed);
  const simulation = new Simulation(seed);
  const host = simulation.machine("10.0.0.1").begin();
  const storage = makeStorage({ ...host, syncIntervalMillis: 0, wake: () => undefined });
  const listeners: PeerListener[] = [];
  const transport = {
    listen: (_self: PeerId, listener: PeerListener) => {
      listeners.push(listener);
    },
    send: () => undefined,
  };
  const replicator = new Replicator({ storage, directory: "/raft", sealer: null, transport });
  replicator.start();
  const id = replicator.newReplica();
  replicator.begin("one", id, [id, other], new KeyValueState(storage, "/state", "one"));
  for (let round = 0; round < rounds; round++) {
    const writer = new FrameWriter();
    writer.add(anyItem(random, id));
    writer.add(anyItem(random, id));
    const frame = concatBytes(writer.parts).slice(
      0,
      random.isOne(3) ? random.below(writer.length) : undefined,
    );
    if (random.isOne(2) && frame.length > 0) {
      frame[random.below(frame.length)] = random.below(256);
    }
    listeners[0]?.frame("other" as PeerId, frame);
    simulation.time.advance(random.below(50));
  }
  expect(replicator.group("one")?.term).toBeGreaterThan(0);
});
