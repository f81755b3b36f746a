// Starts a server on a copy of another's store. It is refused while the original runs, and takes
// its place otherwise.

import { expect, test } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster, memberConfig, three } from "../support/diagnosed-cluster.ts";

const gateway = (name: string): string =>
  `gateway { name: ${name}, port: 7222, gateways: [{ name: c, url: "nats://${ip(1)}:7222" }] }`;

/** s0 has the only replica of JOBS, with one message, and machine 3 has a copy of its store. */
async function copied(more = ""): Promise<DiagnosedCluster> {
  const world = await DiagnosedCluster.formed(more);
  await world.request(1, "$JS.API.STREAM.CREATE.JOBS", {
    name: "JOBS",
    placement: { tags: ["t0"] },
  });
  await world.request(1, "JOBS");
  world.copyStore(0, 3);
  return world;
}

/** Publishes for five seconds. A second server with the stream would acknowledge too. */
async function expectOneStream(world: DiagnosedCluster): Promise<void> {
  const client = world.client(1, "a");
  const sequences: number[] = [];
  client.subscribe("acks", ({ body }) => sequences.push(JSON.parse(body).seq));
  await world.run(10);
  for (let sent = 0; sent < 50; sent++) {
    client.publish("JOBS", "", "acks");
    await world.run(100);
  }
  expect(sequences).toEqual(Array.from({ length: 50 }, (_, at) => at + 2));
}

test.each([
  ["another name", "", memberConfig()],
  ["the same name", "", memberConfig("server_name: s0")],
  ["a route only to the original", "", memberConfig("", [0])],
  ["a route only to another server", "", memberConfig("", [1])],
  ["a gateway", gateway("c"), memberConfig(gateway("d"), []).replace("name: c", "name: d")],
])(
  "a copy with %s is refused, keeps its files, and joins as the doctor advises",
  async (_, more, config) => {
    const world = await copied(more);
    const segments = (): string[] =>
      [...world.simulation.machine(ip(3)).disk.files().keys()].filter((path) =>
        path.includes("/streams/"),
      );
    const before = segments();
    world.start(3, config);
    await expectOneStream(world);
    expect(await world.get(3, "/healthz")).toContain("uses a copy of the store");
    expect(await world.get(3, "/healthz?js-enabled-only=true")).toContain('"ok"');
    expect(before).not.toBeEmpty();
    expect(segments()).toContainValues(before);
    for (const index of three) {
      expect(await world.get(index, "/healthz")).toContain('"ok"');
    }
    for (const index of [1, 3]) {
      expect(await world.adviceFor(index, /^duplicate_peer .* copy of the store.*s0/)).toContain(
        "an empty store_dir and a name of its own",
      );
    }
    world.wipe(3);
    world.start(3, config.replace("server_name: s0", ""));
    await world.run(6000);
    await world.expectHealthy([0, 1, 2, 3]);
  },
);

test.each([
  ["another name", memberConfig()],
  ["the same name", memberConfig("server_name: s0")],
  ["a route only to the original", memberConfig("", [0])],
  ["a route only to another server", memberConfig("", [1])],
])("a refused copy with %s is stopped as the doctor advises", async (_, config) => {
  const world = await copied();
  world.start(3, config);
  await world.run(6000);
  // This server never sees the copy claim the peer ID.
  world.kill(2);
  world.start(2);
  await world.run(4000);
  expect(await world.adviceFor(1, /^duplicate_peer/)).toContain("stop the refused server");
  world.kill(3);
  await world.run(4000);
  await world.expectHealthy();
});

test.each([[[0]], [[0, 1, 2]]])(
  "the original wins if servers %p start just after the copy",
  async (restarted) => {
    const world = await copied();
    for (const index of restarted) {
      world.kill(index);
    }
    world.start(3, memberConfig());
    for (const index of restarted.toReversed()) {
      await world.run(500);
      world.start(index);
    }
    await world.run(5000);
    await expectOneStream(world);
    expect(world.at(3).jetStream.engine).toBeNull();
    expect(await world.get(0, "/healthz")).toContain('"ok"');
  },
);

test.each([
  ["s0", "kill"],
  ["s0", "losePower"],
  ["renamed", "kill"],
  ["renamed", "losePower"],
] as const)("a store that moves to a server named %s after %s keeps working", async (name, end) => {
  const world = await copied();
  world[end](0);
  world.start(3, memberConfig(`server_name: ${name}`));
  await world.run(5000);
  await expectOneStream(world);
  await world.expectHealthy([1, 2, 3]);
});

test("an original that was replaced during a partition stops when it returns", async () => {
  const world = await copied();
  for (const other of [1, 2, 3]) {
    world.simulation.network.cut(ip(0), ip(other));
  }
  world.start(3, memberConfig());
  await world.run(8000);
  world.simulation.network.healAll();
  await expectOneStream(world);
  expect(world.at(0).jetStream.engine).toBeNull();
  expect(await world.get(3, "/healthz")).toContain('"ok"');
  world.kill(0);
  await world.run(4000);
  await world.expectHealthy([1, 2, 3]);
});

test("a server whose store has moved off its full disk does not resume", async () => {
  const world = await copied();
  const { disk } = world.simulation.machine(ip(0));
  const { capacity } = disk;
  disk.capacity -= disk.space().free;
  await world.request(1, "JOBS", { text: "x".repeat(500_000) });
  // JetStream is down only while its restart fails.
  disk.capacity = capacity;
  disk.fault = (action) => (action === "sync" ? "ENOSPC" : null);
  await world.run(8000);
  expect(world.at(0).jetStream.engine).toBeNull();
  world.start(3, memberConfig());
  await world.run(5000);
  disk.fault = () => null;
  await expectOneStream(world);
  expect(await world.get(0, "/healthz")).toContain("uses a copy of the store");
  world.kill(0);
  await world.run(4000);
  await world.expectHealthy([1, 2, 3]);
});

test("an original that an outdated copy has displaced returns as the doctor advises", async () => {
  const world = await copied();
  await world.request(1, "JOBS");
  world.kill(0);
  world.start(3, memberConfig());
  await world.run(5000);
  world.start(0);
  await world.run(3000);
  expect(await world.adviceFor(0, /^duplicate_peer/)).toContain("stop the other one and restart");
  world.kill(3);
  world.kill(0);
  world.start(0);
  await world.run(6000);
  expect(await world.request(1, "JOBS")).toMatchObject({ seq: 3 });
  await world.expectHealthy();
});

function leafConfig(hub: number, more = ""): string {
  const remote = (account: string, user: string): string =>
    `{ account: "${account}", url: "nats://${user}:${user}@${ip(hub)}:7422" }`;
  return memberConfig(
    `leafnodes { remotes: [${remote("$SYS", "s")}, ${remote("A", "a")}] }\n${more}`,
  )
    .replace(/cluster \{.*/, "")
    .replace("/data", "/data, extension_hint: will_extend");
}

test.each([
  ["a hub server", 0, 1],
  ["a leaf node at the same hub server", 3, 1],
  ["a leaf node at another hub server", 3, 2],
])(
  "a leaf node on a copy of %s stops, and joins as the doctor advises",
  async (_, original, hub) => {
    const world = await DiagnosedCluster.formed("leafnodes { port: 7422 }");
    world.start(3, leafConfig(1, "server_tags: [t3]"));
    await world.run(4000);
    const placement = { tags: [`t${original}`] };
    await world.request(original, "$JS.API.STREAM.CREATE.JOBS", { name: "JOBS", placement });
    await world.request(1, "JOBS");
    world.copyStore(original, 4);
    world.delay(5, 5);
    world.start(4, leafConfig(hub));
    await expectOneStream(world);
    expect(await world.get(original, "/healthz")).toContain('"ok"');
    expect(await world.adviceFor(4, /^duplicate_peer .* copy of the store/)).toContain(
      "an empty store_dir",
    );
    world.wipe(4);
    world.start(4);
    await world.run(6000);
    await world.expectHealthy([0, 1, 2, 3, 4]);
  },
);
