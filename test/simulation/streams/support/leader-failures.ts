// Makes the leader of the stream S fail in several ways, and publishes meanwhile.

import { expect, spyOn } from "bun:test";
import { Peers } from "../../../../src/replication/peers.ts";
import { clientsAt, leaderOf, prepare, storedBodies } from "./maintained-stream.ts";
import { StreamCluster } from "./stream-cluster.ts";

export type Event = (cluster: StreamCluster, leader: number) => Promise<void>;

export async function play(
  cluster: StreamCluster,
  config: object,
  story: Event,
  delayMillis?: number,
): Promise<void> {
  // Links measure their round trip when they open.
  if (delayMillis) {
    cluster.delayAll(delayMillis);
  }
  await cluster.play(async () => {
    clientsAt(cluster, cluster.alive);
    await prepare(cluster, config);
    cluster.delayAll(delayMillis ?? cluster.simulation.random.below(20));
    await cluster.pause(1000);
    await story(cluster, await leaderOf(cluster));
  });
}

/**
 * Until the result is disposed of, a short outage replaces the leader of any stream, as a long one
 * does.
 */
export function withoutGrace(): Disposable {
  const { lose } = Peers.prototype;
  return spyOn(Peers.prototype, "lose").mockImplementation(function (this: Peers, id) {
    lose.call(this, id, false);
  });
}

export const kill: Event = async (cluster, leader) => {
  cluster.kill(leader);
  await cluster.pause(2500);
};

export const losePower: Event = async (cluster, leader) => {
  cluster.losePower(leader);
  await cluster.pause(3000);
};

export const freeze: Event = async (cluster, leader) => {
  cluster.machine(leader).freeze("running");
  await cluster.pause(1200 + cluster.simulation.random.below(2000));
  cluster.machine(leader).thaw();
};

export const cutOff: Event = async (cluster, leader) => {
  cluster.cutOff(leader);
  await cluster.pause(1200 + cluster.simulation.random.below(2000));
  cluster.simulation.network.healAll();
};

export async function elect(cluster: StreamCluster, at: number): Promise<void> {
  const placement = { preferred: cluster.options(at).serverName };
  await cluster
    .client(at)
    .request("$JS.API.STREAM.LEADER.STEPDOWN.S", JSON.stringify({ placement }));
}

export const othersOf = (cluster: StreamCluster, leader: number): readonly number[] =>
  cluster.alive.filter((at) => at !== leader);

/**
 * Publishes through each server during the event, and checks the replies and the stream. Returns
 * the unacknowledged publishes.
 */
export async function publishDuring(
  cluster: StreamCluster,
  servers: readonly number[],
  event: () => Promise<void>,
): Promise<readonly string[]> {
  const { time, random } = cluster.simulation;
  const sent: string[] = [];
  const replies: [name: string, sequence: number | undefined][] = [];
  {
    using publishers = new DisposableStack();
    for (const at of servers) {
      const client = cluster.client(at);
      client.subscribe(`${at}.*`, ({ subject, body }) =>
        replies.push([subject, JSON.parse(body || "{}").seq]),
      );
      const publish = (): void => {
        const name = `${at}.${sent.length}`;
        sent.push(name);
        client.publish(
          "s.a",
          name,
          name,
          random.below(4) === 0 ? "Nats-Expected-Stream: S\r\n" : "",
        );
      };
      publishers.use(time.every(5 + random.below(20), publish));
    }
    await cluster.pause(200 + random.below(1000));
    await event();
    await cluster.pause(500);
  }
  await cluster.pause(5000);
  const stored = await storedBodies(cluster, cluster.client(servers[0] ?? 0));
  const isStored = new Set(stored);
  expect(
    replies.filter(([name, sequence]) =>
      sequence ? stored[sequence - 1] !== name : isStored.has(name),
    ),
  ).toEqual([]);
  for (const at of servers) {
    const isOwn = (name: string): boolean => name.startsWith(`${at}.`);
    expect(stored.filter(isOwn)).toEqual(sent.filter((name) => isOwn(name) && isStored.has(name)));
  }
  const acknowledged = new Set(replies.flatMap(([name, sequence]) => (sequence ? name : [])));
  return sent.filter((name) => !acknowledged.has(name));
}

export const linked = (seed: number, joint: "gateways" | "leafnodes"): StreamCluster =>
  new StreamCluster(seed, [0, 1, 2, 3], {}, ["H", "C", "C", "C"], joint);
