// A busy leader sends entries in batches to the follower that the quorum does not wait for. That
// must delay no acknowledgement for long, and the follower must still get everything.

import { expect, spyOn, test } from "bun:test";
import { Replicator } from "../../../../src/replication/replicator.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const body = "x".repeat(100);
const warmUp = 50;

/**
 * Returns the stream's leader and its followers. All servers are 1 ms apart, except the slow
 * follower.
 */
async function prepare(cluster: StreamCluster, slow: 0 | 1): Promise<number[]> {
  const config = { name: "S", subjects: ["s"], num_replicas: 3 };
  const name = await cluster.ask(0, "$JS.API.STREAM.CREATE.S", config, ({ body: reply }) =>
    reply === "" ? null : (JSON.parse(reply).cluster?.leader ?? null),
  );
  const leader = cluster.at(name);
  const followers = [0, 1, 2].filter((at) => at !== leader);
  await cluster.pause(2000);
  cluster.delayAll(1);
  cluster.limitSyncs(1);
  cluster.delayFrom(followers[slow] ?? 0, leader, 3);
  return [leader, followers[1 - slow] ?? 0, followers[slow] ?? 0];
}

/** Publishes one message after the other, and returns how long each acknowledgement took. */
async function publish(
  cluster: StreamCluster,
  at: number,
  count: number,
  pauseMillis = 0,
): Promise<number[]> {
  const { time } = cluster.simulation;
  const waits: number[] = [];
  for (let left = count; left > 0; left--) {
    const before = time.monotonicMillis();
    expect((await cluster.client(at).request("s", body))?.body).toContain('"seq"');
    waits.push(time.monotonicMillis() - before);
    await (pauseMillis > 0 ? cluster.pause(pauseMillis) : null);
  }
  return waits;
}

function storedOn(cluster: StreamCluster, at: number): number {
  return localReplicas(cluster, "S").get(at)?.store.state.messages ?? 0;
}

test.each([0, 1] as const)(
  "slower follower %i gets fewer messages, and catches up in a pause",
  async (which) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const [leader = 0, fast = 0, slow = 0] = await prepare(cluster, which);
      await publish(cluster, leader, warmUp);
      using sent = watchAppends();
      await publish(cluster, leader, 200);
      const appends = sent.appends.filter(({ entries }) => entries > 0);
      const counts = [...Map.groupBy(appends, ({ to }) => to).values()].map(({ length }) => length);
      const [seldom = 0, often = 0] = counts.sort((one, other) => one - other);
      expect(seldom * 3).toBeLessThan(often);
      await cluster.pause(50);
      expect([storedOn(cluster, fast), storedOn(cluster, slow)]).toEqual([
        warmUp + 200,
        warmUp + 200,
      ]);
    });
  },
);

test("of two equally fast followers, one gets the entries in batches and is reported as current", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const [leader = 0, , other = 0] = await prepare(cluster, 0);
    cluster.delayFrom(other, leader, 1);
    await publish(cluster, leader, warmUp);
    using sent = watchAppends();
    await publish(cluster, leader, 200, 1);
    expect(sent.appends.length).toBeLessThan(220);
    const info = await cluster.client(leader).request("$JS.API.STREAM.INFO.S", "");
    const { replicas } = JSON.parse(info?.body ?? "").cluster;
    expect(replicas).toMatchObject([{ current: true }, { current: true }]);
    expect(replicas).toContainEqual(expect.objectContaining({ lag: expect.any(Number) }));
  });
});

test("if the faster follower is cut off, an acknowledgement takes at most 15 ms longer", async () => {
  const cluster = new StreamCluster(2);
  await cluster.play(async () => {
    const [leader = 0, fast = 0] = await prepare(cluster, 0);
    await publish(cluster, leader, warmUp);
    cluster.cutOff(fast);
    const [first = 0, ...later] = await publish(cluster, leader, 50);
    expect(first).toBeLessThanOrEqual(Math.max(...later) + 15);
    expect(Math.max(...later)).toBeLessThan(15);
  });
});

test.each([0, 1] as const)(
  "a paced publisher never waits for slower follower %i",
  async (which) => {
    const cluster = new StreamCluster(3);
    await cluster.play(async () => {
      const [leader = 0, , slow = 0] = await prepare(cluster, which);
      cluster.delayFrom(slow, leader, 12);
      const waits = await publish(cluster, leader, 2 * warmUp, 30);
      expect(Math.max(...waits.slice(warmUp))).toBeLessThanOrEqual(Math.max(...waits.slice(1, 30)));
    });
  },
);

test.each([
  ["the leader", [0]],
  ["the faster follower", [1]],
  ["both servers of the quorum", [0, 1]],
])(
  "acknowledged messages that the slower follower lacks survive a power cut of %s",
  async (_, roles) => {
    const cluster = new StreamCluster(4);
    await cluster.play(async () => {
      const servers = await prepare(cluster, 1);
      const [leader = 0, , slow = 0] = servers;
      const count = 2 * warmUp + 7;
      await publish(cluster, leader, count);
      expect(storedOn(cluster, slow)).toBeLessThan(count - 3);
      const victims = roles.map((role) => servers[role] ?? 0);
      for (const at of victims) {
        cluster.losePower(at);
      }
      await cluster.pause(5000);
      for (const at of victims) {
        cluster.start(at);
      }
      expect(await untilReplicasAgree(cluster, "S")).toHaveLength(count);
    });
  },
);

test.each([107, 111, 115])(
  "a deferred follower gets its entries within 15 ms if the other one stalls after %i",
  async (count) => {
    const cluster = new StreamCluster(4);
    await cluster.play(async () => {
      const [leader = 0, fast = 0] = await prepare(cluster, 1);
      await publish(cluster, leader, count);
      cluster.delayFrom(fast, leader, 1000);
      const [wait] = await publish(cluster, leader, 1);
      // The round trip to the slower follower takes 4 ms.
      expect(wait).toBeLessThanOrEqual(4 + 15);
    });
  },
);

test("a group whose commits are more than 5 ms apart defers no follower", async () => {
  const cluster = new StreamCluster(5);
  await cluster.play(async () => {
    const [leader = 0, fast = 0, slow = 0] = await prepare(cluster, 0);
    cluster.delayFrom(fast, leader, 6);
    cluster.delayFrom(slow, leader, 12);
    await publish(cluster, leader, warmUp);
    using sent = watchAppends();
    await publish(cluster, leader, warmUp);
    const sizes = sent.appends.map(({ entries }) => entries);
    expect(sizes.filter((size) => size > 0)).toEqual(Array.from({ length: 2 * warmUp }, () => 1));
  });
});

/** Records the appends that are sent. The messages themselves are reused. */
function watchAppends(): Disposable & { readonly appends: { to: string; entries: number }[] } {
  const appends: { to: string; entries: number }[] = [];
  const { send } = Replicator.prototype;
  const spy = spyOn(Replicator.prototype, "send");
  spy.mockImplementation(function (this: Replicator, group, to, message) {
    if (message.kind === "append") {
      appends.push({ to, entries: message.entries.length });
    }
    send.call(this, group, to, message);
  });
  return { appends, [Symbol.dispose]: () => spy.mockRestore() };
}
