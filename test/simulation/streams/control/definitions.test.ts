// Starts servers with a definitions file after the procedures that bring streams into a cluster.
// The file must create what is missing, and leave the same messages as a start without it.

import { describe, expect, test } from "bun:test";
import { readKeptStore } from "../../../support/nats-stores/kept-stores.ts";
import { seeds } from "../../../support/seeds.ts";
import { ip } from "../../cluster/configured-servers.ts";
import { memberConfig, three } from "../support/diagnosed-cluster.ts";
import { messagesOf } from "../support/replica-comparison.ts";
import { VolumeCluster } from "../support/volume-cluster.ts";

const accounts =
  "accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, $SYS { users: [{ user: s, password: s }] } }";
const standalone = `http: 8222\njetstream { store_dir: /data }\n${accounts}`;
const unreplicated = Array.from({ length: 6 }, (_, at) => `S${at}`);

function declaring(names: readonly string[]): object {
  return { account: "A", streams: names.map((name) => ({ name })) };
}

class World extends VolumeCluster {
  constructor(seed = 1) {
    super(seed);
    this.registerNames();
  }

  startAll(indexes: readonly number[], config?: string): void {
    for (const index of indexes) {
      this.start(index, config);
    }
  }

  /** Creates streams with one message each. */
  async fill(index: number, names: readonly string[], replicas = 1): Promise<void> {
    for (const name of names) {
      await this.request(index, `$JS.API.STREAM.CREATE.${name}`, { name, num_replicas: replicas });
      expect(await this.publishTo(index, name)).toBe(true);
    }
  }

  async names(index: number): Promise<readonly string[]> {
    return ((await this.request(index, "$JS.API.STREAM.NAMES"))["streams"] as string[]) ?? [];
  }

  /** The messages of each stream that the cluster serves, from the replica of its leader. */
  async contents(): Promise<Record<string, readonly string[]>> {
    const contents: Record<string, readonly string[]> = {};
    for (const name of await this.names(0)) {
      const { cluster } = await this.request(0, `$JS.API.STREAM.INFO.${name}`);
      const replica = this.replicaOf(Number((cluster as { leader: string }).leader[1]), name);
      contents[name] = replica
        ? messagesOf(replica).map((one) => `${one.sequence} ${one.body}`)
        : [];
    }
    return contents;
  }

  metaGroupOf(index: number): string | undefined {
    return this.at(index).jetStream.engine?.cluster?.identity.group;
  }

  /** What the server reports as the reason why it has not created its definitions. */
  delays(index: number): readonly string[] {
    return this.at(index).definitions?.delays.map(({ problem }) => problem) ?? [];
  }
}

const edge = [3, 4];

function edgeConfig(jetStream = ""): string {
  const remotes = [
    ["s", '"$SYS"'],
    ["a", "A"],
  ].map(
    ([user, account]) => `{ url: "nats://${user}:${user}@${ip(0)}:7422", account: ${account} }`,
  );
  return `http: 8222\njetstream { store_dir: /data, ${jetStream} }\n${accounts}
    cluster { name: edge, port: 6222, routes: [${edge.map((index) => `"nats://${ip(index)}:6222"`)}] }
    leafnodes { remotes: [${remotes}] }`;
}

const hubConfig = memberConfig("leafnodes { port: 7422, no_advertise: true }");

/** `declare` gives the file, if the run has one, to the servers that start after it. */
type Procedure = (world: World, declare: (names: readonly string[]) => void) => Promise<void>;

async function formed(world: World): Promise<void> {
  world.startAll(three, memberConfig());
  expect(await world.becomesHealthy()).toBe(true);
}

const procedures: Readonly<Record<string, Procedure>> = {
  "growth from one server": async (world, declare) => {
    const first = world.simulation.random.below(3);
    world.start(first, standalone);
    await world.run(200);
    await world.fill(first, unreplicated);
    await world.stop(first);
    declare(unreplicated);
    // The new servers have a quorum long before the reports of the first one arrive.
    for (const other of three) {
      world.simulation.network.link(ip(first), ip(other)).delayMillis = 200;
    }
    world.startAll(three, memberConfig());
  },

  "an import of nats-server's store": async (world, declare) => {
    const { files, view } = readKeptStore("2.15-cluster");
    const config = memberConfig("max_payload: 4MB\nsystem_account: SYS").replace("$SYS", "SYS");
    declare(Object.keys(view).flatMap((key) => /^a (\S+) config$/.exec(key)?.[1] ?? []));
    for (const index of three) {
      const own = Object.entries(files).filter(([path]) => path.startsWith(`s${index}/`));
      const entries = own.map(
        ([path, text]) => [`/data${path.slice(2)}`, Buffer.from(text, "latin1")] as const,
      );
      world.mount(index, new Map(entries));
      world.start(index, config);
      await world.run(world.simulation.random.below(3000));
    }
  },

  // Only the newest copy has the streams, which its server reports again.
  "a restore of volumes of different ages": async (world, declare) => {
    await formed(world);
    await world.fill(0, ["OLD"], 3);
    await world.run(1500);
    const copies = [world.volumeOf(0), world.volumeOf(1)];
    await world.fill(0, unreplicated);
    await world.run(1500);
    world.kill(2);
    for (const [index, copy] of copies.entries()) {
      world.kill(index);
      world.mount(index, copy);
    }
    declare(["OLD", ...unreplicated]);
    world.startAll([0, 1]);
    await world.run(world.simulation.random.below(1000));
    world.start(2);
  },

  "the wipe of a member": async (world, declare) => {
    await formed(world);
    await world.fill(0, ["R3"], 3);
    await world.fill(0, unreplicated);
    declare(["R3", ...unreplicated]);
    const wiped = world.simulation.random.below(3);
    world.wipe(wiped);
    world.start(wiped);
  },

  "a quorum rescue": async (world, declare) => {
    await formed(world);
    await world.fill(0, ["R3"], 3);
    await world.fill(0, unreplicated);
    await world.run(1500);
    declare(["R3", ...unreplicated]);
    world.kill(0);
    world.wipe(1);
    world.wipe(2);
    world.startAll(three);
    for (let steps = 0; !(await world.becomesHealthy()) && steps < 5; steps++) {
      await world.followAdvice();
    }
  },

  "a late start of the hub": async (world, declare) => {
    await formed(world);
    await world.fill(0, ["LOCKS"], 3);
    for (const index of three) {
      await world.stop(index);
    }
    declare(["LOCKS"]);
    world.startAll(edge, edgeConfig());
    await world.run(12_000 + world.simulation.random.below(8000));
    world.startAll(three, hubConfig);
    await world.run(10_000);
    expect(await world.request(3, "LOCKS")).toMatchObject({ seq: 2 });
    expect(world.metaGroupOf(3)).toBe(world.metaGroupOf(0));
  },
};

async function contentsAfter(procedure: Procedure, seed: number, hasFile: boolean) {
  const world = new World(seed);
  await procedure(world, (names) => {
    world.definitions = hasFile ? declaring([...names, "NEW"]) : null;
  });
  await world.run(6000);
  expect(await world.becomesHealthy(), (await world.describe()).join("\n")).toBe(true);
  const contents = await world.contents();
  expect("NEW" in contents).toBe(hasFile);
  return Object.entries(contents).filter(([, messages]) => messages.length > 0);
}

describe.each(Object.entries(procedures))("after %s", (_, procedure) => {
  test.each([...seeds(1)])(
    "the messages are the same as without the file, seed %d",
    async (seed) => {
      const expected = await contentsAfter(procedure, seed, false);
      expect(expected).not.toEqual([]);
      expect(await contentsAfter(procedure, seed, true)).toEqual(expected);
    },
    120_000,
  );
});

test("a member that is down does not delay the creation", async () => {
  const world = new World();
  await formed(world);
  for (const index of three) {
    await world.stop(index);
  }
  world.definitions = declaring(["NEW"]);
  world.startAll([0, 1]);
  await world.run(6000);
  expect(await world.names(0)).toEqual(["NEW"]);
});

test("the creation waits for a member whose disk is too slow to report its stream", async () => {
  const world = new World();
  await formed(world);
  await world.stop(2);
  world.start(2, standalone);
  await world.run(200);
  await world.fill(2, ["S"]);
  await world.stop(2);
  world.simulation.machine(ip(2)).disk.maxSyncMillis = 15_000;
  world.definitions = declaring(["S"]);
  world.start(2, memberConfig());
  await world.millisUntil(() => world.isMeshed(three), 60_000);
  world.kill(0);
  world.start(0);
  await world.millisUntil(() => world.delays(0).join().includes("report"), 20_000);
  expect(world.delays(0)).toEqual(["waiting for server s2 to report its existing stream S"]);
  world.simulation.machine(ip(2)).disk.maxSyncMillis = 1;
  await world.run(20_000);
  expect(world.delays(0)).toEqual([]);
  expect((await world.contents())["S"]).toHaveLength(1);
});

describe("a new leaf cluster whose hub is down", () => {
  async function started(jetStream: string): Promise<World> {
    const world = new World();
    world.definitions = declaring(["LOCKS"]);
    world.startAll(edge, edgeConfig(jetStream));
    await world.run(18_000);
    return world;
  }

  test.each(["domain: edge", "extension_hint: no_extend"])("works with %s", async (jetStream) => {
    expect(await (await started(jetStream)).names(3)).toEqual(["LOCKS"]);
  });

  test("says that it waits, and continues when the hub turns out to be separate", async () => {
    const world = await started("");
    expect(await world.names(3)).toEqual([]);
    expect(world.delays(3)).toEqual([expect.stringContaining(`for the hub at ${ip(0)}:7422`)]);
    expect(await world.adviceFor(3, /^definitions_pending .* the hub/)).toContain("set a domain");
    world.definitions = null;
    world.start(0, `${standalone}\nleafnodes { port: 7422 }`);
    await world.run(5000);
    expect(await world.names(3)).toEqual(["LOCKS"]);
    expect(await world.checks(3)).not.toContain("definitions_pending");
  });

  test("joins a hub that is new too, so that a stream exists once", async () => {
    const world = await started("");
    world.startAll(three, hubConfig);
    await world.run(15_000);
    expect(await world.request(0, "LOCKS")).toMatchObject({ seq: 1 });
    expect(await world.request(3, "LOCKS")).toMatchObject({ seq: 2 });
    expect(edge.flatMap((index) => world.delays(index))).toEqual([]);
    expect(world.metaGroupOf(3)).toBe(world.metaGroupOf(0));
  });
});

test("a leaf cluster that has joined one hub does not wait for another that is down", async () => {
  const world = new World();
  world.startAll(three, hubConfig);
  expect(await world.becomesHealthy()).toBe(true);
  world.definitions = declaring(["LOCKS"]);
  const standby = `{ url: "nats://s:s@${ip(5)}:7422", account: "$SYS" }`;
  world.startAll(edge, edgeConfig().replace("remotes: [", `remotes: [${standby}, `));
  await world.run(6000);
  expect(await world.names(0)).toEqual(["LOCKS"]);
});

test("a member that is started without its cluster block leaves its replicas alone", async () => {
  const world = new World();
  await formed(world);
  await world.fill(0, ["R3"], 3);
  const before = await world.contents();
  await world.stop(0);
  const replicaFiles = () => [...world.volumeOf(0)].filter(([path]) => path.includes("/R3/"));
  const files = replicaFiles();
  world.definitions = {
    account: "A",
    streams: [{ name: "R3", consumers: [{ name: "c" }] }, { name: "NEW" }],
  };
  world.start(0, standalone);
  await world.run(500);
  expect(await world.names(0)).toEqual(["NEW"]);
  expect(world.at(0).definitions?.errors).toEqual([
    expect.stringMatching(/^cannot create stream R3: .*cluster block/),
    "cannot create consumer R3 > c: its stream was not created",
  ]);
  await world.stop(0);
  expect(files).not.toEqual([]);
  expect(replicaFiles()).toEqual(files);
  world.start(0, memberConfig());
  expect(await world.becomesHealthy()).toBe(true);
  expect(await world.contents()).toEqual({ ...before, NEW: [] });
});

test("a cluster names the remedy if the file lacks its account, and stops trying", async () => {
  const world = new World();
  world.definitions = { streams: [{ name: "S" }] };
  await formed(world);
  await world.finish(Promise.resolve(world.at(0).definitions?.whenDone));
  expect(world.at(0).definitions?.errors).toEqual([expect.stringContaining('set "account"')]);
});

describe("a declared interest stream", () => {
  const events = (consumer: object): object => ({
    account: "A",
    streams: [{ name: "EVENTS", retention: "interest", consumers: [{ name: "c" }, consumer] }],
  });

  async function expectComplete(world: World, messages: number): Promise<void> {
    const { config } = await world.request(0, "$JS.API.STREAM.INFO.EVENTS");
    expect(config).toMatchObject({ retention: "interest" });
    expect(JSON.stringify(config)).not.toContain("pending_retention");
    for (const name of ["c", "d"]) {
      const info = await world.request(0, `$JS.API.CONSUMER.INFO.EVENTS.${name}`);
      expect(info).toMatchObject({ num_pending: messages });
    }
  }

  test.each([...seeds(3)])(
    "keeps each message for its consumers if all servers lose power meanwhile, seed %d",
    async (seed) => {
      const world = new World(seed);
      world.definitions = events({ name: "d" });
      world.delay(3, 5);
      world.startAll(three, memberConfig());
      const client = world.client(0, "a");
      const sequences = [0];
      client.subscribe("acks", ({ body }) => sequences.push(JSON.parse(body || "{}").seq ?? 0));
      const wanted = 1 + world.simulation.random.below(20);
      for (let left = 5000; left > 0 && !sequences.includes(wanted); left--) {
        client.publish("EVENTS", "", "acks");
        await world.run(2);
      }
      client.close();
      for (const index of three) {
        world.losePower(index);
      }
      world.startAll(three);
      await world.run(10_000);
      const { state } = await world.request(0, "$JS.API.STREAM.INFO.EVENTS");
      const { last_seq: last } = state as { last_seq: number };
      expect(last).toBeGreaterThanOrEqual(wanted);
      await expectComplete(world, last);
    },
  );

  test("keeps its messages until a rejected consumer is corrected", async () => {
    const world = new World();
    world.definitions = events({ name: "d", num_replicas: 5 });
    world.start(0, standalone);
    await world.run(500);
    expect(world.complaints(0).join()).toContain("limits retention until all its consumers exist");
    await world.publishTo(0, "EVENTS");
    await world.stop(0);
    world.definitions = events({ name: "d" });
    world.start(0);
    await world.run(500);
    await expectComplete(world, 1);
  });

  test("does not change an existing stream with limits retention", async () => {
    const world = new World();
    world.start(0, standalone);
    await world.run(200);
    await world.fill(0, ["EVENTS"]);
    await world.stop(0);
    world.definitions = events({ name: "d" });
    world.start(0);
    await world.run(500);
    expect(world.complaints(0).join()).toContain("retention is limits, not interest");
  });
});

describe("a declared work queue with an archive", () => {
  const queue = (settings: object): object => ({
    account: "A",
    streams: [
      { name: "Q", retention: "workqueue", consumers: [{ name: "w" }], ...settings },
      { name: "ARCHIVE", sources: [{ name: "Q" }] },
    ],
  });

  test.each([...seeds(3)])("archives the first jobs that are finished, seed %d", async (seed) => {
    const world = new World(seed);
    world.definitions = queue({ num_replicas: seed % 2 === 0 ? 1 : 3 });
    world.delay(3, 5);
    world.startAll(three, memberConfig());
    const client = world.client(0, "a");
    let finished = 0;
    client.subscribe("jobs", ({ reply }) => {
      if (reply) {
        client.publish(reply, "+ACK");
        finished++;
      }
    });
    for (let left = 5000; left > 0 && finished < 50; left--) {
      client.publish("Q", "");
      client.publish("$JS.API.CONSUMER.MSG.NEXT.Q.w", '{"batch":20,"no_wait":true}', "jobs");
      await world.run(2);
    }
    client.close();
    await world.run(3000);
    const stateOf = async (name: string) =>
      (await world.request(0, `$JS.API.STREAM.INFO.${name}`))["state"] as { last_seq: number };
    expect(finished).toBeGreaterThanOrEqual(50);
    expect((await stateOf("ARCHIVE")).last_seq).toBe((await stateOf("Q")).last_seq);
    const { config } = await world.request(0, "$JS.API.CONSUMER.INFO.Q.w");
    expect(config).not.toHaveProperty("pause_until");
  });

  test("is running soon after each restart if the queue is in memory", async () => {
    const world = new World();
    world.definitions = queue({ storage: "memory" });
    world.start(0, standalone);
    for (let start = 0; start < 3; start++) {
      // The archive's first request fails, and it repeats it after a second.
      await world.run(2000);
      expect(await world.publishTo(0, "Q")).toBe(true);
      expect(await world.request(0, "$JS.API.CONSUMER.INFO.Q.w")).not.toHaveProperty("paused");
      await world.stop(0);
      world.start(0);
    }
  });
});
