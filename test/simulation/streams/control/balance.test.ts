// Tests how leaders and replicas spread over a cluster: when streams are created, after restarts,
// under uneven traffic, and when a server is added.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Reply {
  readonly error?: { readonly description: string };
  readonly cluster?: { readonly leader?: string; readonly replicas?: readonly { name: string }[] };
  readonly state?: { readonly messages: number };
  readonly moves?: readonly { account: string; stream: string; from: string; to: string }[];
  readonly seq?: number;
  readonly moving?: boolean;
}

const read = ({ body }: Received): Reply => JSON.parse(body || '{"error":{}}') as Reply;
const done = (reply: Received): Reply | null => (read(reply).error ? null : read(reply));
const api = "$JS.API";

async function create(
  cluster: StreamCluster,
  prefix: string,
  count: number,
  config: object = {},
): Promise<string[]> {
  await untilHealthy(cluster);
  const names = Array.from({ length: count }, (_, at) => `${prefix}${at}`);
  for (const name of names) {
    await cluster.ask(
      0,
      `${api}.STREAM.CREATE.${name}`,
      { name, num_replicas: 3, ...config },
      done,
    );
  }
  return names;
}

function infoOf(cluster: StreamCluster, name: string): Promise<Reply> {
  return cluster.ask(cluster.alive[0] ?? 0, `${api}.STREAM.INFO.${name}`, "", (reply) =>
    read(reply).cluster?.leader ? read(reply) : null,
  );
}

async function leadersOf(cluster: StreamCluster, names: readonly string[]): Promise<string[]> {
  const leaders: string[] = [];
  for (const name of names) {
    leaders.push((await infoOf(cluster, name)).cluster?.leader ?? "");
  }
  return leaders;
}

/** How often each server occurs, in ascending order. */
function counts(servers: readonly string[]): number[] {
  return [...Map.groupBy(servers, String).values()]
    .map(({ length }) => length)
    .sort((a, b) => a - b);
}

/** Records the stream of each election from now on. */
function elections(cluster: StreamCluster, at = 0): string[] {
  const streams: string[] = [];
  cluster.client(at).subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*", ({ body }) => {
    streams.push((JSON.parse(body) as { stream: string }).stream);
  });
  return streams;
}

async function restart(cluster: StreamCluster, at: number, isKilled = false): Promise<void> {
  if (isKilled) {
    cluster.kill(at);
  } else {
    await cluster.stop(at);
  }
  await cluster.pause(2000);
  cluster.start(at);
  await untilHealthy(cluster);
}

/** Publishes `rate` messages a second to each stream, without asking for acknowledgements. */
function load(
  cluster: StreamCluster,
  names: readonly string[],
  rate = 600,
): Disposable & { sent: number } {
  const client = cluster.client(0);
  const timer = cluster.simulation.time.every(1000, () => {
    client.write(names.map((name) => `PUB ${name} 0\r\n\r\n`.repeat(rate)).join(""));
    running.sent += rate;
  });
  const running = { sent: 0, [Symbol.dispose]: (): void => timer[Symbol.dispose]() };
  return running;
}

/**
 * Publishes to each stream ten times a second, and returns how many publishes each one
 * acknowledged.
 */
async function publishFor(
  cluster: StreamCluster,
  names: readonly string[],
  seconds: number,
): Promise<number[]> {
  const publishTo = async (name: string): Promise<number> => {
    const replies: Promise<Received | null>[] = [];
    for (let sent = 0; sent < seconds * 10; sent++) {
      replies.push(cluster.client(0).request(name, "x"));
      await cluster.pause(100);
    }
    return (await Promise.all(replies)).filter((reply) => reply && done(reply)).length;
  };
  return await Promise.all(names.map(publishTo));
}

test("new streams get their leaders in turn, although one server has more disk space", async () => {
  const cluster = new StreamCluster(1, [1, 2], { maxStore: 1e10 });
  cluster.start(0, { jetStream: { ...cluster.options(0).jetStream, maxStore: 3e10 } });
  await cluster.play(async () => {
    const replicated = await create(cluster, "R", 9);
    const single = await create(cluster, "S", 6, { num_replicas: 1 });
    expect(counts(await leadersOf(cluster, replicated))).toEqual([3, 3, 3]);
    expect(counts(await leadersOf(cluster, single))).toEqual([2, 2, 2]);
    const elected = elections(cluster);
    await cluster.pause(40_000);
    expect(elected).toEqual([]);
  });
}, 60_000);

test("idle and lightly loaded streams keep their leaders, also on a server that becomes slow", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const names = await create(cluster, "R", 9);
    await restart(cluster, 2);
    const elected = elections(cluster);
    using _load = load(cluster, names.slice(0, 5), 100);
    await cluster.pause(20_000);
    cluster.delayFrom(0, 1, 60);
    cluster.delayFrom(0, 2, 60);
    await cluster.pause(80_000);
    expect(elected).toEqual([]);
  });
}, 60_000);

test.each(seeds(6))(
  "leaders spread again after a rolling restart, and then stay: seed %d",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const names = await create(cluster, "R", 18);
      for (const at of [0, 1, 2]) {
        await restart(cluster, at, seed % 2 === 0);
        await cluster.pause(cluster.simulation.random.below(3) * 15_000);
      }
      const elected = elections(cluster);
      using _load = load(cluster, names, 250);
      await cluster.pause(60_000);
      expect(counts(await leadersOf(cluster, names))).toEqual([6, 6, 6]);
      expect(new Set(elected).size).toBe(elected.length);
      elected.length = 0;
      await cluster.pause(100_000);
      expect(elected).toEqual([]);
    });
  },
  120_000,
);

test("busy streams that share a leader are separated, and keep what they acknowledged", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    const names = await create(cluster, "R", 9);
    const leaders = await leadersOf(cluster, names);
    const busy = names.filter((_, at) => leaders[at] === leaders[0]);
    const bulk = load(cluster, busy, 1000);
    const acknowledged = await publishFor(cluster, busy, 45);
    bulk[Symbol.dispose]();
    await cluster.pause(500);
    expect(counts(await leadersOf(cluster, busy))).toEqual([1, 1, 1]);
    for (const [at, name] of busy.entries()) {
      expect((await infoOf(cluster, name)).state?.messages).toBe(450 + bulk.sent);
      expect(acknowledged[at]).toBe(450);
    }
  });
}, 120_000);

test.each(seeds(4))(
  "pipelined publishers on every server get no error from a transfer, and keep their order: seed %d",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      const names = await create(cluster, "R", 3);
      await restart(cluster, 2);
      const leaders = await leadersOf(cluster, names);
      const shared = names.filter(
        (_, at) => leaders.filter((one) => one === leaders[at]).length > 1,
      );
      const elected = elections(cluster);
      const bulk = load(cluster, shared, 1000);
      const replies = new Map<string, Promise<Received | null>[]>();
      for (let left = 20, rounds = 0; left > 0 && rounds < 2000; rounds++) {
        for (const [name, at] of shared.flatMap((one) => [0, 1, 2].map((n) => [one, n] as const))) {
          const sent = replies.get(`${name} ${at}`) ?? [];
          replies.set(`${name} ${at}`, sent);
          sent.push(cluster.client(at).request(name, "x"));
        }
        await cluster.pause(20);
        left -= elected.length > 0 ? 1 : 0;
      }
      bulk[Symbol.dispose]();
      await cluster.pause(500);
      expect(elected).toHaveLength(1);
      await Promise.all([...replies.values()].flat());
      for (const [key, sent] of replies) {
        const sequences = (await Promise.all(sent)).map((one) => (one && done(one)?.seq) ?? 0);
        expect(sequences.filter((seq, at) => seq <= (sequences[at - 1] ?? 0))).toEqual([]);
        const { state } = await infoOf(cluster, key.split(" ")[0] ?? "");
        expect(state?.messages).toBe(3 * sent.length + bulk.sent);
      }
    });
  },
  120_000,
);

test("a stream whose publishers ask for no acknowledgement is moved too, and misses nothing", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    const names = await create(cluster, "R", 6);
    await restart(cluster, 2);
    const bulk = load(cluster, names);
    await cluster.pause(40_000);
    bulk[Symbol.dispose]();
    await cluster.pause(500);
    expect(await leadersOf(cluster, names)).toContain("three");
    for (const name of names) {
      expect((await infoOf(cluster, name)).state?.messages).toBe(bulk.sent);
    }
  });
}, 60_000);

test("the leader that an operator chose stays, and returns after a rolling restart", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    const names = await create(cluster, "R", 6);
    const leaders = await leadersOf(cluster, names);
    const chosen = names.filter((_, at) => leaders[at] !== "two");
    for (const name of chosen) {
      const request = { placement: { preferred: "two" } };
      await cluster.ask(0, `${api}.STREAM.LEADER.STEPDOWN.${name}`, request, done);
    }
    await cluster.pause(40_000);
    expect(await leadersOf(cluster, chosen)).toEqual(["two", "two", "two", "two"]);
    for (const at of [0, 1, 2]) {
      await restart(cluster, at);
      await cluster.pause(5000);
    }
    using _load = load(cluster, names);
    await cluster.pause(60_000);
    expect(await leadersOf(cluster, chosen)).toEqual(["two", "two", "two", "two"]);
    expect(counts(await leadersOf(cluster, names))).toEqual([1, 1, 4]);
  });
}, 120_000);

test("a pull request without an expiry is served after an automatic transfer", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    const [name = ""] = await create(cluster, "R", 1);
    const consumer = { stream_name: name, config: { durable_name: "D", ack_policy: "explicit" } };
    await cluster.ask(0, `${api}.CONSUMER.CREATE.${name}.D`, consumer, done);
    const preferred = (await leadersOf(cluster, [name]))[0] === "two" ? "three" : "two";
    await cluster.ask(
      0,
      `${api}.STREAM.LEADER.STEPDOWN.${name}`,
      { placement: { preferred } },
      done,
    );
    await cluster.pause(1000);
    await restart(cluster, cluster.at(preferred));
    const received: string[] = [];
    const client = cluster.client(0);
    client.subscribe("in", ({ body, headers }) => received.push(body || headers));
    client.publish(`${api}.CONSUMER.MSG.NEXT.${name}.D`, '{"batch":7}', "in");
    await cluster.pause(25_000);
    await cluster.ask(0, name, "job", done);
    await cluster.pause(500);
    expect(received).toEqual(["job"]);
    expect(await leadersOf(cluster, [name])).toEqual([preferred]);
  });
}, 60_000);

test("a stream does not return to the server that an operator made step down", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    const names = await create(cluster, "R", 3);
    const [former] = await leadersOf(cluster, ["R0"]);
    await cluster.ask(0, `${api}.STREAM.LEADER.STEPDOWN.R0`, "", done);
    using _load = load(cluster, names, 1000);
    await cluster.pause(40_000);
    const leaders = await leadersOf(cluster, names);
    expect(leaders[0]).not.toBe(former);
    expect(counts(leaders)).toEqual([1, 1, 1]);
  });
}, 60_000);

test("balancing can be switched off, and on again by a reload", async () => {
  const cluster = new StreamCluster(6, [0, 1, 2], { balancesLeaders: false });
  await cluster.play(async () => {
    const names = await create(cluster, "R", 6);
    await restart(cluster, 2);
    using _load = load(cluster, names);
    await cluster.pause(40_000);
    expect(await leadersOf(cluster, names)).not.toContain("three");
    for (const at of cluster.alive) {
      cluster.reload(at, {
        jetStream: { ...cluster.options(at).jetStream, balancesLeaders: true },
      });
    }
    await cluster.pause(30_000);
    expect(counts(await leadersOf(cluster, names))).toEqual([2, 2, 2]);
  });
}, 60_000);

const rebalance = `${api}.SERVER.REBALANCE`;

test("a new server gets its share of the replicas that their tags allow, and of the leaders", async () => {
  const cluster = new StreamCluster(7, []);
  for (const at of [0, 1, 2]) {
    cluster.start(at, { serverTags: ["old"] });
  }
  await cluster.play(async () => {
    const tagged = await create(cluster, "T", 2, { placement: { tags: ["old"] } });
    const replicated = [...tagged, ...(await create(cluster, "R", 6))];
    const single = await create(cluster, "S", 8, { num_replicas: 1 });
    for (const name of [...replicated, ...single]) {
      await cluster.ask(0, name, "x", done);
    }
    const admin = cluster.administrator(0);
    const plan = async (): Promise<NonNullable<Reply["moves"]>> =>
      (await cluster.ask(admin, `${rebalance}.PLAN`, "", done)).moves ?? [];
    expect(await plan()).toEqual([]);
    cluster.start(3);
    await untilHealthy(cluster);
    const moves = await plan();
    expect(await plan()).toEqual(moves);
    expect(moves.map(({ to }) => to)).toEqual(Array(8).fill("four"));
    for (const { account, stream, from, to } of moves) {
      await cluster.ask(admin, `${rebalance}.MOVE.${account}.${stream}`, { from, to }, done);
      await cluster.ask(admin, `${rebalance}.PROGRESS.${account}.${stream}`, "", (reply) =>
        reply.body.includes("four") && read(reply).moving === false ? true : null,
      );
    }
    expect(await plan()).toEqual([]);
    await cluster.pause(5000);
    const replicaServers: string[] = [];
    for (const name of [...replicated, ...single]) {
      const { state, cluster: { leader = "", replicas = [] } = {} } = await infoOf(cluster, name);
      const servers = [leader, ...replicas.map((replica) => replica.name)];
      expect(state?.messages).toBe(1);
      expect(tagged.includes(name) && servers.includes("four")).toBe(false);
      replicaServers.push(...servers);
    }
    expect(counts(replicaServers)).toEqual([8, 8, 8, 8]);
    using _load = load(cluster, replicated);
    await cluster.pause(50_000);
    expect(counts(await leadersOf(cluster, replicated))).toEqual([2, 2, 2, 2]);
  });
}, 120_000);

test("a replica is not moved to a server that lacks the space for its messages", async () => {
  const cluster = new StreamCluster(8);
  await cluster.play(async () => {
    await create(cluster, "R", 1);
    await cluster.ask(0, "R0", "x".repeat(100_000), done);
    cluster.start(3, { jetStream: { ...cluster.options(3).jetStream, maxStore: 100_000 } });
    await untilHealthy(cluster);
    const move = { from: "one", to: "four" };
    const reply = await cluster.ask(
      cluster.administrator(0),
      `${rebalance}.MOVE.$G.R0`,
      move,
      read,
    );
    expect(reply.error?.description).toBe("no suitable peers for placement, insufficient storage");
  });
}, 60_000);
