import { expect, test } from "bun:test";
import {
  consumerConfigKind,
  encodeConsumerDescription,
} from "../../../../src/jetstream/consumer/config/consumer-config-json.ts";
import {
  planCluster,
  reportRemoved,
  type ServerInventory,
} from "../../../../src/jetstream/nats-import/cluster-plan.ts";
import type {
  Assignments,
  FoundConsumer,
  FoundStream,
} from "../../../../src/jetstream/nats-import/inventory.ts";
import {
  encodeStreamDescription,
  streamConfigKind,
} from "../../../../src/jetstream/stream/config/stream-config-json.ts";

const peers: readonly string[] = ["a", "b", "c"];
const description = encodeStreamDescription({
  config: { ...streamConfigKind.zero, name: "S" },
  createdNanos: 1n,
});
const ofConsumer = encodeConsumerDescription({
  name: "C",
  config: { ...consumerConfigKind.zero, durable: "C" },
  createdNanos: 1n,
});

function assigned(
  index: number,
  members = peers,
  created = "1",
  consumerCreated = created,
): Assignments {
  const consumers = [
    { name: "C", description: ofConsumer, created: consumerCreated, peers: members },
  ];
  return {
    term: 1,
    index,
    streams: [{ account: "A", name: "S", description, created, peers: members, consumers }],
  };
}

function server(
  peer: string,
  found: Partial<FoundStream> | null,
  assignments = assigned(1),
): ServerInventory {
  const stream = {
    account: "A",
    name: "S",
    description,
    lastSequence: 10,
    messages: 10,
    bytes: 100,
    checkpoints: [],
    unstoredMessages: 0,
    isDamaged: false,
    consumers: [],
  };
  return {
    peer,
    serverName: peer,
    peers,
    assignments,
    streams: found === null ? [] : [{ ...stream, ...found }],
  };
}

function consumer(deliveries: number, pending: number, logIndex = 0): FoundConsumer {
  return {
    name: "C",
    description: ofConsumer,
    snapshot: Uint8Array.of(deliveries, pending),
    logTerm: 1,
    logIndex,
    deliveries,
    deliveredSequence: deliveries,
    pending,
  };
}

function chosen(...servers: readonly ServerInventory[]): {
  peer: string | undefined;
  problems: string;
} {
  const problems: string[] = [];
  const plan = planCluster(servers, ({ severity, text }) => problems.push(`${severity}: ${text}`));
  expect(planCluster(servers.toReversed(), () => undefined)).toEqual(plan);
  expect(plan.conflicts).toBe(problems.filter((one) => one.startsWith("error")).length);
  return { peer: plan.streams[0]?.server?.peer, problems: problems.join() };
}

test("the replica with the highest sequence is chosen, with a warning", () => {
  expect(chosen(server("a", {}), server("b", { lastSequence: 11, messages: 11 }))).toEqual({
    peer: "b",
    problems: expect.stringContaining("its replicas differ"),
  });
});

const expiring = encodeStreamDescription({
  config: { ...streamConfigKind.zero, name: "S", maxAgeNanos: 1n },
  createdNanos: 1n,
});

function content(sum: number, lastSequence = 10): Partial<FoundStream> {
  const checkpoints = [8, 10].flatMap((at) =>
    at > lastSequence ? [] : { sequence: at, messages: at, sum },
  );
  return { lastSequence, messages: lastSequence, checkpoints };
}

test.each<[string, Partial<FoundStream>[], string, string]>([
  ["one lost messages", [{ messages: 5 }, {}, {}], "b", "warning"],
  ["one missed a purge", [{}, { messages: 5 }, { messages: 5 }], "b", "warning"],
  ["one is damaged", [{ messages: 1, isDamaged: true }, {}], "b", "warning"],
  ["one is behind", [{ lastSequence: 8, messages: 8 }, {}], "b", "warning"],
  ["one expired more", [{ messages: 9 }, { description: expiring }], "b", "warning"],
  ["there is no majority", [{ messages: 5 }, {}, { messages: 7 }], "b", "error"],
  ["one has other content", [content(1), content(2), content(2)], "b", "warning"],
  ["two have different content", [content(1), content(2)], "a", "error"],
  ["one is behind with the same content", [content(2, 8), content(2)], "b", "warning"],
  ["one is behind with other content", [content(1, 8), content(2)], "b", "error"],
  ["the latest lacks messages", [{}, { lastSequence: 11, messages: 6 }, {}], "b", "error"],
])("replicas that differ because %s", (_, replicas, peer, severity) => {
  expect(chosen(...replicas.map((found, at) => server(peers[at] ?? "", found)))).toEqual({
    peer,
    problems: expect.stringContaining(`${severity}: its replicas differ`),
  });
});

const logged = { unstoredMessages: 1 };

test.each<[string, (Partial<FoundStream> | null)[], boolean]>([
  ["a quorum has logged it", [logged, logged, {}], true],
  ["one replica has logged it and another has no files", [logged, null, {}], true],
  ["only one replica has logged it", [logged, {}, {}], false],
  ["one replica has stored it", [logged, logged, { lastSequence: 11, messages: 11 }], false],
])("whether a message in a Raft log needs a decision if %s", (_, replicas, isNeeded) => {
  const { problems } = chosen(...replicas.map((found, at) => server(peers[at] ?? "", found)));
  expect(problems.startsWith("error: messages after sequence 10 may have been")).toBe(isNeeded);
});

test("a stream that the meta group never listed is a conflict if it has messages", () => {
  const none = { term: 1, index: 2, streams: [] };
  expect(chosen(server("a", {}, none)).problems).toStartWith("error: the meta group does not list");
  expect(chosen(server("a", { messages: 0 }, none)).problems).toStartWith("warning");
});

const outdated =
  "warning: a replica of an earlier assignment is not imported: a has 10 messages up to sequence 99 (100 bytes, checksum 0)";

test("a server that was no longer a member is ignored", () => {
  const stale = server("a", { lastSequence: 99 });
  expect(chosen(stale, server("b", {}, assigned(2, ["b", "c"])))).toEqual({
    peer: "b",
    problems: outdated,
  });
});

test("a stream that was deleted while a server was down does not return", () => {
  expect(chosen(server("a", {}), server("b", null, { term: 1, index: 2, streams: [] }))).toEqual({
    peer: undefined,
    problems: expect.stringContaining("had deleted it"),
  });
});

test("a deposed meta leader with a longer log does not hide a stream that was created since", () => {
  const deposed = server("a", null, { term: 1, index: 30, streams: [] });
  expect(chosen(deposed, server("b", {}, { ...assigned(5), term: 2 }))).toEqual({
    peer: "b",
    problems: "",
  });
});

test("a deletion that only a minority has is a conflict", () => {
  const leader = server("a", null, { term: 1, index: 2, streams: [] });
  expect(chosen(leader, server("b", {}), server("c", {})).problems).toStartWith("error");
});

test("an outdated replica is a conflict if it is the only one, unless its server was renamed", () => {
  const moved = assigned(2, ["b"]);
  expect(chosen(server("a", {}), server("b", null, moved)).problems).toStartWith(
    "error: its servers have no files",
  );
  expect(chosen(server("new", {}, moved))).toEqual({ peer: "new", problems: "" });
});

test("the replica of a renamed server is chosen if the others are behind", () => {
  expect(chosen(server("a", {}), server("new", { lastSequence: 11, messages: 11 })).peer).toBe(
    "new",
  );
});

test("a removed server's stream is a conflict only if the cluster does not have it", () => {
  const plan = planCluster([server("a", {})], () => undefined);
  const conflictsOf = (name: string): number =>
    reportRemoved(server("d", { name }), plan, () => undefined);
  expect([conflictsOf("S"), conflictsOf("T")]).toEqual([0, 1]);
});

test("a stream without any files is a conflict", () => {
  expect(chosen(server("a", null)).problems).toStartWith("error: no server has its files");
});

test("a consumer has its most advanced state, even from another server than the messages", () => {
  const servers = [
    server("a", { lastSequence: 11, consumers: [consumer(3, 0)] }),
    server("b", { consumers: [consumer(4, 1)] }),
    server("c", { consumers: [consumer(4, 2)] }),
  ];
  expect(planCluster(servers, () => undefined).streams[0]?.consumers[0]?.snapshot).toEqual(
    Uint8Array.of(4, 1),
  );
});

function skipping(state: FoundConsumer): FoundConsumer {
  return { ...state, deliveredSequence: 9, snapshot: Uint8Array.of(9) };
}

function chosenState(...states: readonly FoundConsumer[]): Uint8Array | null | undefined {
  const servers = states.map((state, index) => server(peers[index] ?? "", { consumers: [state] }));
  return planCluster(servers, () => undefined).streams[0]?.consumers[0]?.snapshot;
}

test("a consumer does not skip a message that some of its replicas have passed without a delivery", () => {
  const state = consumer(4, 0);
  expect(chosenState(skipping(state), state, state)).toEqual(state.snapshot);
  expect(chosenState(skipping(state), state, skipping(state))).toEqual(state.snapshot);
  expect(chosenState(skipping(consumer(4, 0, 1)), state, state)).toEqual(state.snapshot);
  const waiting = consumer(4, 2);
  expect(chosenState(skipping(state), waiting, skipping(state))).toEqual(waiting.snapshot);
});

test("a consumer keeps its position if the replicas behind it lack acknowledgements or its start", () => {
  const { snapshot } = skipping(consumer(0, 0));
  expect(chosenState(consumer(4, 1), skipping(consumer(4, 0, 1)))).toEqual(snapshot);
  expect(chosenState(consumer(0, 0), skipping(consumer(0, 0, 1)))).toEqual(snapshot);
  const unstarted = { ...consumer(0, 0), snapshot: null };
  expect(chosenState(unstarted, skipping(consumer(0, 0)))).toEqual(snapshot);
});

test("a stream that was deleted and created again while a server was down has its new messages", () => {
  const stale = server("a", { lastSequence: 99 });
  const recreated = assigned(3, peers, "2");
  expect(chosen(stale, server("b", {}, recreated))).toEqual({ peer: "b", problems: outdated });
  // A repeated create request may also change the time, so an only replica is kept.
  expect(chosen(stale, server("b", null, recreated)).peer).toBe("a");
});

test.each([
  ["deleted and created again", consumer(1, 0, 2), assigned(3, peers, "1", "2")],
  ["reset", consumer(1, 0, 21), assigned(1)],
  ["led by another server", { ...consumer(9, 0, 15), logTerm: 2 }, assigned(1)],
])("a consumer that was %s while a server was down has its new state", (_, state, assignments) => {
  const servers = [
    server("a", { consumers: [consumer(8, 0, 20)] }),
    server("b", { consumers: [state] }, assignments),
  ];
  expect(planCluster(servers, () => undefined).streams[0]?.consumers[0]?.snapshot).toEqual(
    state.snapshot,
  );
});

test("a memory stream is planned without files, with the servers that had it", () => {
  const inMemory = encodeStreamDescription({
    config: { ...streamConfigKind.zero, name: "S", storage: "memory" },
    createdNanos: 1n,
  });
  const streams = assigned(1, ["b"]).streams.map((one) => ({ ...one, description: inMemory }));
  expect(
    planCluster(
      ["a", "b"].map((peer) => server(peer, null, { term: 1, index: 1, streams })),
      () => undefined,
    ),
  ).toMatchObject({
    streams: [{ server: null, formerServers: ["b"] }],
    conflicts: 0,
  });
});
