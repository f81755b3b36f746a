import { expect, test } from "bun:test";
import {
  encodeMetaEntry,
  type MetaEntry,
  readMetaEntry,
} from "../../../../src/jetstream/meta-group/meta-entry.ts";
import { assignmentsIn, MetaState } from "../../../../src/jetstream/meta-group/meta-state.ts";
import type { PeerId, ReplicaId } from "../../../../src/replication/replica-id.ts";

const id = (text: string): ReplicaId => text as ReplicaId;
const facts = { name: "n", cluster: "C", tags: ["a", "b"], fileBytes: 5, memoryBytes: 6 };
const server = (peer: string): MetaEntry => ({
  kind: "server",
  server: { peer: peer as PeerId, ...facts },
});
const stream = {
  kind: "stream",
  stream: {
    group: "S-1",
    account: "A",
    name: "orders",
    initialMembers: [id("a-1"), id("b-1")],
    isInMemory: true,
    maxBytes: 9,
    description: new Uint8Array([1, 2, 3]),
  },
} satisfies MetaEntry;

const moved: MetaEntry = {
  kind: "replicas",
  group: "S-1",
  replicas: [id("b-1"), id("c-1")],
  avoided: ["a" as PeerId],
};
const released = {
  kind: "release",
  group: "S-1",
  replica: id("a-1"),
  placement: 1,
} satisfies MetaEntry;

function stateOf(...entries: readonly MetaEntry[]): MetaState {
  const state = new MetaState();
  for (const entry of entries) {
    const read = readMetaEntry(encodeMetaEntry(entry));
    expect(read).toEqual(entry);
    state.apply(read as MetaEntry);
  }
  return state;
}

test("a removed replica is kept until its group releases it", () => {
  const before = stateOf(server("a"), server("b"), server("c"), stream, moved);
  expect(wantedAt(before, "a").map(({ replica }) => replica)).toEqual([id("a-1")]);
  expect(before.erasingAt("a" as PeerId)).toEqual([]);
  before.apply(released);
  expect(wantedAt(before, "a")).toEqual([]);
  expect(before.erasingAt("a" as PeerId)).toEqual([id("a-1")]);
});

test("a replica that is added later gets no initial members", () => {
  const state = stateOf(server("b"), server("c"), stream, moved);
  expect(wantedAt(state, "b")[0]?.initialMembers).toHaveLength(2);
  expect(wantedAt(state, "c")[0]?.initialMembers).toHaveLength(0);
});

test("a stale release for an earlier placement releases no replica", () => {
  const state = stateOf(server("a"), server("b"), server("c"), stream, moved);
  state.apply({ kind: "replicas", group: "S-1", replicas: [id("a-1"), id("b-1")], avoided: [] });
  state.apply(moved);
  state.apply(released);
  expect(state.erasingAt("a" as PeerId)).toEqual([]);
  state.apply({ ...released, placement: 3 });
  expect(state.erasingAt("a" as PeerId)).toEqual([id("a-1")]);
});

test("a name belongs to the first stream that claimed it, until that stream is deleted", () => {
  const other = { ...stream.stream, group: "S-2", initialMembers: [id("c-1")] };
  const state = stateOf(server("a"), server("b"), server("c"), stream, {
    kind: "brought",
    stream: other,
  });
  expect(state.find("A", "orders")?.stream.group).toBe("S-1");
  state.apply({ kind: "streamGone", group: "S-1" });
  state.apply({ kind: "brought", stream: stream.stream });
  expect(state.find("A", "orders")).toBeUndefined();
  state.apply({ kind: "brought", stream: other });
  expect(state.find("A", "orders")?.stream.group).toBe("S-2");
});

test("a replica that is being erased is not assigned again", () => {
  const state = stateOf(server("a"), server("b"), server("c"), stream, moved, released);
  state.apply({ kind: "replicas", group: "S-1", replicas: [id("a-1"), id("b-1")], avoided: [] });
  expect(state.streams.get("S-1")?.replicas).toEqual([id("b-1")]);
});

test("an assignment to only replicas that are being erased leaves the placement unchanged", () => {
  const state = stateOf(server("a"), server("b"), server("c"), stream, moved, released);
  state.apply({ kind: "replicas", group: "S-1", replicas: [id("a-1")], avoided: [] });
  expect(state.streams.get("S-1")?.replicas).toEqual([id("b-1"), id("c-1")]);
});

test("a replica that may have lost its vote is replaced by a new one on the same server", () => {
  const lost: MetaEntry = { kind: "replaced", group: "S-1", replica: id("b-1"), by: id("b-2") };
  const state = stateOf(server("a"), server("b"), stream, lost, lost);
  expect(state.streams.get("S-1")).toMatchObject({
    replicas: [id("a-1"), id("b-2")],
    leaving: [id("b-1")],
  });
  expect(wantedAt(state, "b")).toEqual([
    { group: "S-1", replica: id("b-2"), initialMembers: [] },
    { group: "S-1", replica: id("b-1"), initialMembers: stream.stream.initialMembers },
  ]);
  expect(state.erasing.size).toBe(0);
});

test("the state round-trips, and invalid bytes are rejected", () => {
  const state = stateOf(server("a"), server("b"), stream, moved, released);
  // Treat the changes as handled. They are not encoded, because every stream of a restored state is
  // examined anyway.
  state.changed.clear();
  const bytes = state.encode();
  expect(MetaState.decode(bytes)).toEqual(state);
  expect(MetaState.decode(bytes.subarray(0, bytes.length - 1))).toBeNull();
  expect(MetaState.decode(new Uint8Array(0))).toBeNull();
});

test("a change in progress keeps its decision time, even after a restart", () => {
  const state = stateOf(server("a"), server("b"), server("c"), stream, { ...moved, atMillis: 77 });
  expect(state.streams.get("S-1")?.origin?.changedMillis).toBe(77);
  const restarted = MetaState.decode(state.encode());
  expect(restarted?.streams.get("S-1")?.origin).toMatchObject({ changedMillis: 77 });
});

/** The replicas that a server should have. */
function wantedAt({ streams }: MetaState, peer: string) {
  return [...streams.values()].flatMap((placed) => assignmentsIn(placed, peer as PeerId));
}

test("the load of each server follows assignments, updates and deletions, and survives a snapshot", () => {
  const state = new MetaState();
  const loadsOf = (from: MetaState | null): readonly unknown[] =>
    ["a", "b", "c"].map((peer) => from?.loads.of(peer as PeerId));
  const none = {
    streams: 0,
    replicated: 0,
    leaders: 0,
    reservedMemoryBytes: 0,
    reservedFileBytes: 0,
  };
  const one = { ...none, streams: 1, replicated: 1, reservedMemoryBytes: 9 };
  state.apply(stream);
  expect(loadsOf(state)).toEqual([{ ...one, leaders: 1 }, one, none]);
  state.apply(moved);
  state.apply({ ...stream, stream: { ...stream.stream, maxBytes: 20 } });
  const grown = { ...one, reservedMemoryBytes: 20 };
  const first = { ...grown, leaders: 1 };
  expect(loadsOf(state)).toEqual([none, first, grown]);
  expect(loadsOf(MetaState.decode(state.encode()))).toEqual([none, first, grown]);
  state.apply({ kind: "streamGone", group: "S-1" });
  expect(loadsOf(state)).toEqual([none, none, none]);
});
