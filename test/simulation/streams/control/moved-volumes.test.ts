// Starts the servers of a cluster on each other's volumes, or once without their volumes. Every
// stream and consumer keeps its state.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { DiagnosedCluster, three, type Volume } from "../support/diagnosed-cluster.ts";

const streams = ["U0", "U1", "U2", "R", "M"];

/**
 * Each server has an unreplicated stream. Each stream has two messages, and a consumer that has
 * received the first.
 */
async function filled(seed = 1): Promise<DiagnosedCluster> {
  const world = await DiagnosedCluster.formed("", seed);
  const client = world.client(0, "a");
  client.subscribe("pulled", () => undefined);
  for (const [index, name] of streams.entries()) {
    const storage = name === "M" ? "memory" : "file";
    const config = index < 3 ? { placement: { tags: [`t${index}`] } } : { num_replicas: 3 };
    await world.request(0, `$JS.API.STREAM.CREATE.${name}`, { name, storage, ...config });
    await world.request(0, name);
    await world.request(0, name);
    await world.request(0, `$JS.API.CONSUMER.CREATE.${name}.c`, {
      stream_name: name,
      config: { durable_name: "c", ack_policy: "none" },
    });
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.${name}.c`, "1", "pulled");
  }
  await world.run(2000);
  return world;
}

async function expectKept(world: DiagnosedCluster, names = streams): Promise<void> {
  await world.run(12_000);
  await world.expectHealthy();
  for (const name of names) {
    expect(await world.request(0, name)).toMatchObject({ stream: name, seq: 3 });
    expect(await world.request(1, `$JS.API.CONSUMER.INFO.${name}.c`)).toMatchObject({
      delivered: { stream_seq: 1 },
      num_pending: 2,
    });
  }
  await world.run(500);
  for (const index of three) {
    const { engine } = world.at(index).jetStream;
    expect(engine?.account("A")?.stream("R")?.access.store.state.messages).toBe(3);
    expect(engine?.cluster?.registeredName(engine.cluster.identity.peer)).toBe(`s${index}`);
    expect(await world.get(index, "/jsz")).toMatch(/"cluster_size": ?3/);
  }
}

function startOn(world: DiagnosedCluster, index: number, volume: Volume = new Map()): void {
  world.attach(index, volume);
  world.start(index);
}

test.each([
  [[1, 0], 0],
  [[1, 0], 10_000],
  [[1, 0, 2], 10_000],
  [[1, 2, 0], 0],
  [[1, 2, 0], 10_000],
  [[2, 0, 1], 10_000],
])(
  "servers that start on the volumes %p, %d ms apart, keep everything",
  async (sources, millis) => {
    const world = await filled();
    const volumes = sources.map((index) => world.detach(index));
    for (const [index, volume] of volumes.entries()) {
      startOn(world, index, volume);
      await world.run(millis);
    }
    await expectKept(world);
  },
);

test("an empty store replaces the store that is missing, not the one that has moved from its server", async () => {
  const world = await filled();
  startOn(world, 1, world.detach(0));
  await world.run(8000);
  world.start(0);
  await expectKept(world, ["U0", "U2", "R", "M"]);
  expect(await world.request(0, "U1")).toMatchObject({ seq: 1 });
});

test.each([
  [[0], 300],
  [[0], 1500],
  [[0], 2500],
  [[0], 3500],
  [[0], 4500],
  [[0], 10_000],
  [[0, 1], 10_000],
  [[1, 2], 10_000],
  [[0, 1, 2], 10_000],
])(
  "servers %p that run for %d ms before their volumes are mounted keep everything",
  async (late, millis) => {
    const world = await filled();
    const volumes = new Map(late.map((index) => [index, world.detach(index)]));
    for (const index of late) {
      world.start(index);
    }
    await world.run(millis);
    for (const [index, volume] of volumes) {
      startOn(world, index, volume);
      await world.run(4000);
    }
    await expectKept(world);
  },
);

test("a server whose own volume is missing says whose store it runs on", async () => {
  const world = await filled();
  startOn(world, 1, world.detach(0));
  await world.run(8000);
  expect(await world.request(2, "U0")).toMatchObject({ seq: 3 });
  expect(await world.get(1, "/healthz")).toContain('"ok"');
  expect(await world.adviceFor(2, /^wrong_store server 's1'.* store of 's0'/)).toContain(
    "missing volume",
  );
});

test("a quorum that starts without its volumes is told to mount them", async () => {
  const world = await DiagnosedCluster.formed();
  startOn(world, 1);
  startOn(world, 2);
  await world.run(8000);
  expect(await world.get(0, "/healthz")).toContain("s1, s2 started with an empty store");
  expect(world.complaints(0).join()).toContain("restart them with their volumes");
  expect(await world.adviceFor(1, /on s1: .* started with an empty store/)).toContain(
    "not mounted",
  );
});

test("a volume that returns to a cluster of empty stores is told apart from it", async () => {
  const world = await DiagnosedCluster.formed();
  const [volume] = three.map((index) => world.detach(index));
  for (const index of three) {
    world.start(index);
  }
  await world.run(4000);
  startOn(world, 0, volume);
  await world.run(4000);
  expect(await world.get(0, "/healthz")).toContain(
    "the stores of s1, s2 belong to another cluster",
  );
  for (const index of [0, 1]) {
    expect(await world.adviceFor(index, /^wrong_store .* different clusters/)).toContain(
      "with their volumes",
    );
  }
});

test.each([0, 8000])(
  "a volume that turns up on another server %d ms after its replacement gets its stream back",
  async (millis) => {
    const world = await filled();
    const volume = world.detach(0);
    world.start(0);
    await world.run(millis);
    startOn(world, 1, volume);
    await expectKept(world, ["U0", "U2", "R", "M"]);
  },
);

test("a replacement that has stored a message keeps the stream, and the former volume keeps its files", async () => {
  const world = await filled();
  const volume = world.detach(0);
  world.start(0);
  await world.run(8000);
  expect(await world.request(0, "U0")).toMatchObject({ seq: 1 });
  startOn(world, 1, volume);
  await world.run(10_000);
  expect(await world.request(1, "U0")).toMatchObject({ seq: 2 });
  expect(await world.adviceFor(1, /^wrong_store .*U0.* replaced while it was away/)).toContain(
    "back it up",
  );
  expect([...world.detach(1).keys()].join("\n")).toMatch(/aside.*U0\/messages/);
});

test.each(seeds(2))(
  "volumes that are missing once and return in any order keep everything (seed %d)",
  async (seed) => {
    const world = await filled(seed);
    const { random } = world.simulation;
    const shuffled = (indexes: readonly number[]): number[] =>
      indexes
        .map((index) => ({ index, rank: random.below(1000) }))
        .sort((one, other) => one.rank - other.rank)
        .map(({ index }) => index);
    const pause = (): Promise<void> =>
      world.run(random.pick([0, random.below(2000), random.below(8000)]));
    const affected = shuffled(three).slice(random.below(3));
    const volumes = affected.map((index) => world.detach(index));
    for (const index of affected.filter(() => random.below(3) > 0)) {
      world.start(index);
      await pause();
    }
    for (const index of shuffled(affected)) {
      startOn(world, index, volumes.splice(random.below(volumes.length), 1)[0]);
      await pause();
    }
    await world.run(5000);
    await expectKept(world);
  },
);
