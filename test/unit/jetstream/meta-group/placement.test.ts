import { expect, test } from "bun:test";
import {
  type Candidate,
  choosePeers,
  type PlacementRequest,
} from "../../../../src/jetstream/meta-group/placement.ts";
import type { PeerId } from "../../../../src/replication/replica-id.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";

const server = (name: string, facts: Partial<Candidate> = {}): Candidate => ({
  peer: name as PeerId,
  cluster: "C",
  tags: [],
  isOnline: true,
  availableBytes: 1000,
  streams: 0,
  replicated: 0,
  leaders: 0,
  ...facts,
});

const wish = (facts: Partial<PlacementRequest> = {}): PlacementRequest => ({
  replicas: 3,
  clusters: ["C"],
  tags: [],
  maxBytes: 0,
  uniqueTag: "",
  maxReplicatedStreams: 0,
  staying: [],
  excluded: [],
  ...facts,
});

function chosen(
  candidates: readonly Candidate[],
  wanted: PlacementRequest,
): readonly string[] | string {
  const result = choosePeers(candidates, wanted, new SimulatedRandom(1));
  return result.ok ? [...result.value].sort() : result.refusal;
}

test("the servers with the fewest replicated streams are chosen", () => {
  const servers = [
    server("a", { replicated: 3 }),
    server("b"),
    server("c", { replicated: 1 }),
    server("d", { replicated: 2 }),
  ];
  expect(chosen(servers, wish())).toEqual(["b", "c", "d"]);
});

test("a single replica goes to the server with the fewest, unless that server is far smaller", () => {
  const large = server("b", { availableBytes: 2000, streams: 9, replicated: 8 });
  const single = wish({ replicas: 1 });
  expect(chosen([server("a"), large], single)).toEqual(["a"]);
  expect(chosen([server("a", { streams: 1 }), large], single)).toEqual(["b"]);
  expect(chosen([server("a", { availableBytes: 199 }), large], single)).toEqual(["b"]);
});

test("the chosen server that leads the fewest streams is listed first", () => {
  const servers = [
    server("a", { leaders: 2, availableBytes: 2000 }),
    server("b", { leaders: 1, replicated: 1 }),
    server("c", { leaders: 3 }),
  ];
  expect(choosePeers(servers, wish(), new SimulatedRandom(1))).toMatchObject({
    value: ["b", "a", "c"],
  });
});

test("existing servers are kept, and the remaining replicas are placed on others", () => {
  const servers = ["a", "b", "c"].map((name) => server(name));
  const staying = ["c" as PeerId];
  expect(chosen(servers, wish({ replicas: 2, staying, excluded: ["a" as PeerId] }))).toEqual([
    "b",
    "c",
  ]);
});

test("required and excluded tags apply, and no two servers share a unique tag", () => {
  const servers = [
    server("a", { tags: ["ssd", "az:1"] }),
    server("b", { tags: ["ssd", "az:1"] }),
    server("c", { tags: ["ssd", "az:2"] }),
    server("d", { tags: ["ssd", "old", "az:3"] }),
  ];
  const tags = ["SSD", "!Old"];
  const two = chosen(servers, wish({ replicas: 2, tags, uniqueTag: "az:" }));
  expect(two).toContain("c");
  expect(two).not.toContain("d");
  expect(chosen(servers, wish({ tags, uniqueTag: "az:" }))).toBe(
    "no suitable peers for placement, server tag not unique, tags excluded ['Old']",
  );
});

test("an offline server is chosen only if it is needed and a quorum is online, and never as the leader", () => {
  const awaited = ["a", "b"] as PeerId[];
  const away = server("a", { isOnline: false });
  const busy = ["c", "d", "e"].map((name) => server(name, { replicated: 9, leaders: 9 }));
  expect(chosen([away, ...busy], wish({ awaited }))).toEqual(["c", "d", "e"]);
  const two = [away, ...busy.slice(1)];
  const result = choosePeers(two, wish({ awaited }), new SimulatedRandom(1));
  expect(result.ok && result.value.indexOf(away.peer)).toBe(2);
  const refusal = "no suitable peers for placement, peer offline";
  expect(chosen(two, wish())).toBe(refusal);
  expect(chosen([away, server("c")], wish({ awaited, replicas: 2 }))).toBe(refusal);
  expect(chosen([away, server("b", { isOnline: false }), server("c")], wish({ awaited }))).toBe(
    refusal,
  );
});

test("a placement error lists its reasons", () => {
  const servers = [
    server("a", { isOnline: false }),
    server("b", { availableBytes: 5 }),
    server("c", { tags: ["!jetstream"] }),
    server("d", { cluster: "D" }),
  ];
  expect(chosen(servers, wish({ maxBytes: 10 }))).toBe(
    "no suitable peers for placement, peer offline, exclude tag set, insufficient storage",
  );
  expect(chosen([], wish())).toBe(
    "no suitable peers for placement, jetstream not enabled in cluster",
  );
});

test("the next cluster is used if the nearest one has too few servers", () => {
  const servers = ["a", "b", "c", "d"].map((peer) =>
    server(peer, { cluster: peer < "c" ? "near" : "far" }),
  );
  expect(chosen(servers, wish({ replicas: 2, clusters: ["near", "far"] }))).toEqual(["a", "b"]);
  expect(chosen(servers.slice(1), wish({ replicas: 2, clusters: ["near", "far"] }))).toEqual([
    "c",
    "d",
  ]);
});
