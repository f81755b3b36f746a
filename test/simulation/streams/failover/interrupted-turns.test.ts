// Crashes a server between two of its socket writes. A real process can end in the middle of a
// flush, so the order of the writes decides whether a pull request is forgotten. The requests have
// no expiry.

import { expect, spyOn, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { isStatus } from "../../host/simulated-client.ts";
import { SimulatedSocket } from "../../host/simulated-socket.ts";
import { type Event, elect, play } from "../support/leader-failures.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";

const workers = 24;

/** Resolves when the server has made this many more writes and was killed. */
async function crashAfter(cluster: StreamCluster, at: number, writes: number): Promise<void> {
  const { write } = SimulatedSocket.prototype;
  let left = writes;
  using _spy = spyOn(SimulatedSocket.prototype, "write").mockImplementation(function (
    this: SimulatedSocket,
    bytes,
    offset,
    length,
  ) {
    const isDead = this.localAddress === addressOf(at) && left-- <= 0;
    return isDead ? length : write.call(this, bytes, offset, length);
  });
  for (let waited = 0; left >= 0 && waited < 1000; waited++) {
    await cluster.pause(1);
  }
  cluster.kill(at);
}

/**
 * Workers that send their next request when the last one is complete. They stop if a request or a
 * delivery is missing.
 */
class Workers {
  isPulling = true;
  /** The messages that each reply subject still expects. */
  readonly owed: Map<string, number> = new Map();
  readonly #cluster: StreamCluster;

  constructor(cluster: StreamCluster) {
    this.#cluster = cluster;
  }

  pull(at: number, inbox = `_INBOX.${this.owed.size}`): void {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const client = cluster.client(at);
    const root = cluster.options(0).jetStream.domain ? "$JS.C" : "$JS";
    if (!this.owed.has(inbox)) {
      client.subscribe(inbox, (message) => {
        const left = isStatus(message) ? 0 : (this.owed.get(inbox) ?? 0) - 1;
        const next = (): unknown => this.isPulling && this.pull(at, [inbox][random.below(2)]);
        this.owed.set(inbox, left);
        if (message.reply) {
          client.publish(message.reply, "+ACK");
        }
        if (left === 0) {
          void cluster.pause(random.below(4)).then(next);
        }
      });
    }
    this.owed.set(inbox, 1 + random.below(2));
    client.publish(`${root}.API.CONSUMER.MSG.NEXT.S.w`, `${this.owed.get(inbox)}`, inbox);
  }
}

/**
 * The workers' servers follow the three of the stream's cluster. A follower passes on a hub's
 * requests, but none of their deliveries.
 */
const cases = [
  ["H", "domains", "leader"],
  ["H", "domains", "follower"],
  ["HH", "domains", "leader"],
  ["L", "domains", "leader"],
  ["LL", "domains", "leader"],
  ["H", "leafnodes", "leader"],
  ["LL", "leafnodes", "leader"],
  ["G", "gateways", "leader"],
  ["GG", "gateways", "leader"],
] as const;

test.each(cases.flatMap((one) => seeds(6).map((seed) => [...one, seed] as const)))(
  "busy workers in %s with %s continue if a %s crashes between two writes: seed %d",
  (site, joint, role, seed) => {
    const regions = [..."CCC", ...site];
    const story: Event = async (cluster) => {
      const { random, time } = cluster.simulation;
      const leader = seed % 3;
      const publish = (): void => cluster.client((leader + 1) % 3).publish("s.a", "job");
      const all = new Workers(cluster);
      const servers = [(leader + 1) % 3, ...regions.keys().drop(3)];
      await elect(cluster, leader);
      await cluster.pause(1500);
      for (let count = 0; count < workers; count++) {
        all.pull(servers[count % servers.length] ?? 0);
      }
      {
        using _jobs = time.every(1, publish);
        await cluster.pause(100);
        await crashAfter(cluster, role === "leader" ? leader : (leader + 2) % 3, random.below(100));
      }
      all.isPulling = false;
      await cluster.pause(3000);
      Array.from({ length: 8 * workers }, publish);
      await cluster.pause(500);
      expect([...all.owed].filter(([, left]) => left > 0)).toEqual([]);
    };
    return play(new StreamCluster(seed, [...regions.keys()], {}, regions, joint), {}, story, 2);
  },
);

test.each([0, 1, 2, 3, 4].flatMap((writes) => [false, true].map((one) => [writes, one] as const)))(
  "a hub's request outlasts a crash after %d writes of its turn, which completes another request: %p",
  (writes, completesOther) =>
    play(
      new StreamCluster(1, [0, 1, 2, 3], {}, [..."CCCH"], "leafnodes"),
      {},
      async (cluster, leader) => {
        const [worker, producer] = [cluster.client(3), cluster.client((leader + 1) % 3)];
        const [first, second]: [string[], string[]] = [[], []];
        worker.subscribe("first", ({ reply }) => first.push(reply));
        worker.subscribe("second", ({ reply }) => second.push(reply));
        worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "first");
        producer.publish("s.a", "job");
        await cluster.pause(50);
        worker.inOneWrite(() => {
          if (completesOther) {
            worker.publish(first[0] ?? "", "-NAK");
          }
          worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "second");
        });
        await crashAfter(cluster, leader, writes);
        await cluster.pause(3000);
        for (let count = 0; count < 8; count++) {
          producer.publish("s.a", "job");
        }
        await cluster.pause(500);
        expect(first.length).toBeOneOf([2, 3]);
        expect(second.length).toBeOneOf([1, 2]);
      },
      2,
    ),
);
