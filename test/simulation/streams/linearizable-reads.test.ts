// Linearizable reads: under partitions, crashes and scaling, no get returns a value older than one that was acknowledged or read before
// the get began.

import { expect, test } from "bun:test";
import type { Received } from "../host/simulated-client.ts";
import { StreamCluster } from "./stream-cluster.ts";

const metadata = { "midge.reads": "linearizable" };
const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, allow_direct: true, metadata };
const servers = [0, 1, 2];
const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

type Read = (cluster: StreamCluster, at: number) => Promise<number | null>;

function sequenceIn(reply: Received | null | undefined): number | null {
  const found = /Nats-Sequence: (\d+)/.exec(reply?.headers ?? "");
  return found === null ? null : Number(found[1]);
}

/** Each returns the sequence of the last message, or null if the read failed. */
const reads: readonly Read[] = [
  async (cluster, at) =>
    sequenceIn(await cluster.client(at).request("$JS.API.DIRECT.GET.S.s.a", "", "", 400)),
  async (cluster, at) =>
    sequenceIn(
      await cluster.client(at).request("$JS.API.DIRECT.GET.S", '{"last_by_subj":"s.a"}', "", 400),
    ),
  async (cluster, at) => {
    const subject = "$JS.API.STREAM.MSG.GET.S";
    const reply = await cluster.client(at).request(subject, '{"last_by_subj":"s.a"}', "", 400);
    return JSON.parse(reply?.body || "{}").message?.seq ?? null;
  },
];

async function injectFault(cluster: StreamCluster, config: object): Promise<void> {
  const { random, network } = cluster.simulation;
  const at = random.below(3);
  const kind = random.below(5);
  if (kind === 0) {
    cluster.kill(at);
    await cluster.pause(1000);
    cluster.start(at);
  } else if (kind === 1) {
    const scaled = JSON.stringify({ ...config, num_replicas: random.pick([1, 3, 3]) });
    await cluster.client(at).request("$JS.API.STREAM.UPDATE.S", scaled);
  } else {
    cluster.cutOff(at);
    await cluster.pause(500 + random.below(3500));
    network.healAll();
  }
  await cluster.pause(1500);
}

async function runWithFaults(
  seed: number,
  config: object,
): Promise<{ good: number; stale: number }> {
  const cluster = new StreamCluster(seed);
  const counts = { good: 0, stale: 0 };
  await cluster.play(async () => {
    const { random } = cluster.simulation;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", config, success);
    await cluster.ask(0, "s.a", "first", success);
    cluster.delayAll(3);
    let latest = 1;
    let isRunning = true;
    const write = async (at: number): Promise<void> => {
      const reply = await cluster.client(at).request("s.a", "value", "", 400);
      latest = Math.max(latest, JSON.parse(reply?.body || "{}").seq ?? 0);
    };
    const read = async (at: number): Promise<void> => {
      const required = latest;
      const sequence = await random.pick(reads)(cluster, at);
      if (sequence !== null) {
        counts[sequence >= required ? "good" : "stale"]++;
        latest = Math.max(latest, sequence);
      }
    };
    const repeat = async (step: () => Promise<void>): Promise<void> => {
      while (isRunning) {
        await step();
        await cluster.pause(random.below(200));
      }
    };
    const loops = servers.flatMap((at) => [repeat(() => write(at)), repeat(() => read(at))]);
    for (let fault = 0; fault < 5; fault++) {
      await injectFault(cluster, config);
    }
    isRunning = false;
    await Promise.all(loops);
  });
  return counts;
}

test.each([1, 2, 3])("no read is stale under faults, seed %d", async (seed) => {
  const { good, stale } = await runWithFaults(seed, stream);
  expect(stale).toBe(0);
  expect(good).toBeGreaterThan(100);
});

test("the same check finds stale reads on a stream without the setting", async () => {
  let stale = 0;
  for (let seed = 1; seed <= 10 && stale === 0; seed++) {
    stale = (await runWithFaults(seed, { ...stream, metadata: {} })).stale;
  }
  expect(stale).toBeGreaterThan(0);
});

test("a leader that has just been cut off fails every kind of get", async () => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(0, "s.a", "first", success);
    const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success));
    const leader = cluster.at(info.cluster.leader);
    const client = cluster.client(leader);
    expect(await Promise.all(reads.map((read) => read(cluster, leader)))).toEqual([1, 1, 1]);
    cluster.cutOff(leader);
    const [direct, get] = await Promise.all([
      client.request("$JS.API.DIRECT.GET.S", '{"multi_last":["s.*"]}', "", 5000),
      client.request("$JS.API.STREAM.MSG.GET.S", '{"seq":1}', "", 5000),
    ]);
    expect(direct?.headers).toStartWith("NATS/1.0 503");
    expect(JSON.parse(get?.body ?? "").error.err_code).toBe(10008);
  });
});

test("concurrent gets share a round trip, and each gets its own response", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    const { time } = cluster.simulation;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    for (const key of ["a", "b", "c"]) {
      await cluster.ask(0, `s.${key}`, `value ${key}`, success);
    }
    await cluster.pause(2000);
    cluster.delayAll(20);
    const keys = Array.from({ length: 1500 }, (_, at) => "abc"[at % 3]);
    for (const at of servers) {
      const before = time.monotonicMillis();
      const replies = await Promise.all(
        keys.map((key, index) =>
          index % 2 === 0
            ? cluster.client(at).request(`$JS.API.DIRECT.GET.S.s.${key}`, "")
            : cluster.client(at).request("$JS.API.DIRECT.GET.S", `{"last_by_subj":"s.${key}"}`),
        ),
      );
      expect(replies.map((reply) => reply?.body)).toEqual(keys.map((key) => `value ${key}`));
      expect(time.monotonicMillis() - before).toBeWithin(40, 130);
    }
  });
});

test.each([1, 3])(
  "a mirror with %d replicas stops serving gets for an origin that becomes linearizable",
  async (replicas) => {
    const cluster = new StreamCluster(6);
    await cluster.play(async () => {
      const origin = { ...stream, num_replicas: 1 };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...origin, metadata: {} }, success);
      await cluster.ask(0, "s.a", "first", success);
      const mirror = { name: "M", mirror: { name: "S" }, num_replicas: replicas };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.M", mirror, success);
      const responders = async (): Promise<readonly string[]> => {
        await cluster.pause(3000);
        const names = new Set<string>();
        for (let count = 0; count < 60; count++) {
          const reply = await cluster.client(count % 3).request("$JS.API.DIRECT.GET.S.s.a", "");
          names.add(/Nats-Stream: (\w+)/.exec(reply?.headers ?? "")?.[1] ?? "none");
        }
        return [...names].sort();
      };
      expect(await responders()).toEqual(["M", "S"]);
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", origin, success);
      expect(await responders()).toEqual(["S"]);
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...origin, metadata: {} }, success);
      expect(await responders()).toEqual(["M", "S"]);
    });
  },
);

test("settings that cannot give the guarantee are rejected with the reason", async () => {
  const cluster = new StreamCluster(7);
  await cluster.play(async () => {
    const reasonFor = (change: object): Promise<string> =>
      cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, ...change }, ({ body }) =>
        body.includes("10052") ? JSON.parse(body).error.description : null,
      );
    expect(await reasonFor({ metadata: { "midge.reads": "linearisable" } })).toBe(
      'metadata midge.reads must be "linearizable" or absent',
    );
    expect(
      await reasonFor({ metadata: { ...metadata, "midge.direct_get.allow_stale": "true" } }),
    ).toContain("cannot be combined with midge.direct_get.allow_stale");
    expect(await reasonFor({ subjects: [], mirror: { name: "O" } })).toContain("on a mirror");
  });
});
