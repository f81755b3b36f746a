// Direct gets of a replicated stream: any replica answers, no client misses a write made through
// its own server, and a replica that is cut off stops answering.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import type { SimulatedLink } from "../../host/simulated-link.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, allow_direct: true };
const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

test("clients read their own writes, and reads continue when the leader is killed", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const { random } = cluster.simulation;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.pause(3000);
    for (let next = 0; next < 150; next++) {
      const at = random.below(3);
      await cluster.ask(at, "s.a", `m${next}`, success);
      const read = await cluster.client(at).request("$JS.API.DIRECT.GET.S.s.a");
      expect(read?.body).toBe(`m${next}`);
    }
    const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", success));
    const leader = cluster.at(info.cluster.leader);
    const [one = 0, other = 0] = [0, 1, 2].filter((at) => at !== leader);
    // Only the server that took a write is bound to show it at once. The other follower learns of
    // the commit with the next heartbeat.
    await cluster.pause(200);
    cluster.kill(leader);
    for (const at of [one, other]) {
      const last = '{"last_by_subj":"s.a"}';
      const read = await cluster.client(at).request("$JS.API.DIRECT.GET.S", last, "", 500);
      expect(read?.body).toBe("m149");
    }
    const batch = '{"batch":3,"seq":100}';
    const messages = await cluster
      .client(one)
      .requestMany("$JS.API.DIRECT.GET.S", batch, ({ body }) => body === "");
    expect(messages?.map(({ body }) => body)).toEqual(["m99", "m100", "m101", ""]);
    const many = '{"multi_last":["s.*"]}';
    const lasts = await cluster
      .client(other)
      .requestMany("$JS.API.DIRECT.GET.S", many, ({ body }) => body === "");
    expect(lasts?.map(({ body }) => body)).toEqual(["m149", ""]);
  });
}, 60_000);

/** Creates stream S with the message "old". Returns its leader and its followers. */
async function prepare(cluster: StreamCluster, change: object = {}): Promise<readonly number[]> {
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { ...stream, ...change }, success);
  await cluster.ask(0, "s.a", "old", success);
  await cluster.pause(3000);
  return rolesOf(cluster, "S");
}

async function rolesOf(cluster: StreamCluster, name: string): Promise<readonly number[]> {
  const info = JSON.parse(await cluster.ask(0, `$JS.API.STREAM.INFO.${name}`, "", success));
  const leader = cluster.at(info.cluster.leader);
  return [leader, ...[0, 1, 2].filter((at) => at !== leader)];
}

/**
 * The last message. The request of an isolated server may go to a route that is not yet known to be
 * dead, and time out.
 */
async function get(cluster: StreamCluster, at: number, name = "S"): Promise<string> {
  const reply = await cluster.client(at).request(`$JS.API.DIRECT.GET.${name}.s.a`, "", "", 5000);
  return reply === null || reply.headers.startsWith("NATS/1.0 503") ? "unavailable" : reply.body;
}

function linkOf(cluster: StreamCluster, from: number, to: number): SimulatedLink {
  return cluster.simulation.network.link(
    cluster.machine(from).address,
    cluster.machine(to).address,
  );
}

test("a follower does not miss a write whose acknowledgement overtook the replication traffic", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    const [leader = 0, follower = 0] = await prepare(cluster);
    linkOf(cluster, leader, follower).jitterMillis = 400;
    for (let next = 0; next < 30; next++) {
      await cluster.ask(follower, "s.a", `m${next}`, success);
      expect(await get(cluster, follower)).toBe(`m${next}`);
    }
  });
});

test("reads need no round trip while no other server sends anything in the account", async () => {
  const cluster = new StreamCluster(3);
  await cluster.play(async () => {
    const { time } = cluster.simulation;
    const servers = await prepare(cluster);
    cluster.delayAll(20);
    for (const at of servers) {
      await get(cluster, at);
      let waits = 0;
      for (let count = 0; count < 100; count++) {
        const before = time.monotonicMillis();
        expect(await get(cluster, at)).toBe("old");
        waits += time.monotonicMillis() > before ? 1 : 0;
        await cluster.pause(50);
      }
      // Keepalives of the routes count as input.
      expect(waits).toBeLessThan(25);
    }
  });
});

test.each([
  ["by default", {}],
  ["if stale reads are allowed", { "midge.direct_get.allow_stale": "true" }],
])("%s, a follower's get does not wait for a busy leader's next entry", async (_, metadata) => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    const { time } = cluster.simulation;
    const [, follower = 0, other = 0] = await prepare(cluster, { metadata });
    // Without the third replica, no late response makes the leader send its commit index.
    cluster.kill(other);
    await cluster.pause(5000);
    const waits: number[] = [];
    for (const pauseMillis of [0, 60, 1030]) {
      for (let count = 0; count < 40; count++) {
        await cluster.ask(follower, "s.a", "busy", success);
      }
      await cluster.pause(pauseMillis);
      await cluster.ask(follower, "s.a", "last", success);
      const before = time.monotonicMillis();
      expect(await get(cluster, follower)).toBe("last");
      waits.push(time.monotonicMillis() - before);
    }
    expect(waits.filter((millis) => millis > 2)).toEqual([]);
  });
});

test.each([
  ["follower", 1],
  ["leader", 0],
])("an isolated %s stops answering, and answers again when it has caught up", async (_, role) => {
  const cluster = new StreamCluster(4);
  await cluster.play(async () => {
    const servers = await prepare(cluster);
    const [isolated = 0, other = 0] = [servers[role], servers[2]];
    expect(await get(cluster, isolated)).toBe("old");
    cluster.cutOff(isolated);
    await cluster.pause(3100);
    await cluster.ask(other, "s.a", "new", success);
    expect(await get(cluster, isolated)).toBe("unavailable");
    await cluster.pause(15_000);
    expect(await get(cluster, isolated)).toBe("unavailable");
    cluster.simulation.network.healAll();
    await cluster.pause(8000);
    cluster.kill(other);
    expect(await get(cluster, isolated)).toBe("new");
  });
});

test("a stream that allows stale reads is answered by an isolated replica", async () => {
  const cluster = new StreamCluster(6);
  await cluster.play(async () => {
    const metadata = { "midge.direct_get.allow_stale": "true" };
    const servers = await prepare(cluster, { metadata });
    for (const at of servers) {
      cluster.cutOff(at);
    }
    await cluster.pause(15_000);
    for (const at of servers) {
      expect(await get(cluster, at)).toBe("old");
    }
  });
});

test("an isolated replica of a mirror stops answering for the mirror and for its origin", async () => {
  const cluster = new StreamCluster(7);
  await cluster.play(async () => {
    await prepare(cluster, { num_replicas: 1 });
    const origin = (await rolesOf(cluster, "S"))[0];
    const mirror = { name: "M", mirror: { name: "S" }, num_replicas: 3, allow_direct: true };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.M", { ...mirror, mirror_direct: true }, success);
    await cluster.pause(4000);
    const [, ...followers] = await rolesOf(cluster, "M");
    const isolated = followers.find((at) => at !== origin) ?? 0;
    expect(await get(cluster, isolated)).toBe("old");
    cluster.cutOff(isolated);
    await cluster.pause(3100);
    expect(await get(cluster, isolated, "S")).toBe("unavailable");
    expect(await get(cluster, isolated, "M")).toBe("unavailable");
  });
});
