// Tests a worker that is separated from its consumer by a leaf node link. Its requests have no
// expiry, so it stops if one is lost.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { isStatus } from "../../host/simulated-client.ts";
import { countRace, isReplacingLink } from "../support/accepted-races.ts";
import { elect, play } from "../support/leader-failures.ts";
import { leaderOf } from "../support/maintained-stream.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";

const workers = 12;
const pullMillis = 400;

/**
 * Sends requests for one job each, at intervals. The result has the responses to each request. A
 * request that a leaf node refuses while it replaces its link is sent again.
 */
async function pullAll(cluster: StreamCluster, name = ""): Promise<readonly string[][]> {
  const root = cluster.options(0).jetStream.domain ? "$JS.C" : "$JS";
  const client = cluster.client(3);
  const all = Array.from({ length: workers }, (): string[] => []);
  for (const [at, responses] of all.entries()) {
    const reply = `_INBOX.${name}${at}`;
    const pull = (): void => client.publish(`${root}.API.CONSUMER.MSG.NEXT.S.w`, "1", reply);
    void isReplacingLink(cluster, 3).then((wasWithoutLink) => {
      if (wasWithoutLink && responses.length === 1 && responses[0]?.startsWith("NATS/1.0 503")) {
        countRace("a leaf node had no link for a pull request");
        responses.pop();
        pull();
      }
    });
    client.subscribe(reply, (message) => {
      responses.push(isStatus(message) ? message.headers : message.body);
      if (message.reply) {
        client.publish(message.reply, "+ACK");
      }
    });
    pull();
    await cluster.pause(pullMillis);
  }
  return all;
}

const cases = ["H", "L"].flatMap((region) =>
  (["leafnodes", "domains"] as const).flatMap((joint) =>
    [0, 1, 2].flatMap((at) => seeds(1).map((seed) => [region, joint, at, seed] as const)),
  ),
);

test.each(cases)(
  "each request from %s with %s is served while server %d is frozen, and at most once more afterwards: seed %d",
  (region, joint, at, seed) =>
    play(
      new StreamCluster(seed, [0, 1, 2, 3], {}, ["C", "C", "C", region], joint),
      {},
      async (cluster) => {
        cluster.machine(at).freeze("running");
        const all = await pullAll(cluster);
        await cluster.pause(3000);
        for (let count = 0; count < 4 * workers; count++) {
          cluster.client((at + 1) % 3).publish("s.a", "job");
        }
        await cluster.pause(1000);
        expect(all).toEqual(all.map(() => ["job"]));
        cluster.machine(at).thaw();
        await cluster.pause(3000);
        expect(all.filter((one) => !["job", "job,job"].includes(one.join()))).toEqual([]);
      },
      25,
    ),
);

test.each(["H", "L"])("a request from %s is not repeated after an outage of all links", (region) =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", region], "domains"),
    {},
    async (cluster) => {
      cluster.cutOff(3);
      const all = await pullAll(cluster);
      await cluster.pause(3000);
      cluster.simulation.network.healAll();
      for (let count = 0; count < 4 * workers; count++) {
        cluster.client(0).publish("s.a", "job");
      }
      await cluster.pause(6000);
      expect(all).toEqual(all.map(() => ["job"]));
    },
  ),
);

test("a hub's request is served once if only the link to its server was down", () =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "domains"),
    {},
    async (cluster, leader) => {
      cluster.simulation.network.cut(addressOf(3), addressOf((leader + 1) % 3));
      const all = (await Promise.all(["a", "b", "c"].map((name) => pullAll(cluster, name)))).flat();
      await cluster.pause(3000);
      cluster.simulation.network.healAll();
      for (let count = 0; count < 8 * workers; count++) {
        cluster.client(0).publish("s.a", "job");
      }
      await cluster.pause(6000);
      expect(all).toEqual(all.map(() => ["job"]));
    },
  ));

test.each(["H", "L"].flatMap((region) => seeds(4).map((seed) => [region, seed] as const)))(
  "a worker in %s that requests one job at a time continues after a crash during a delivery: seed %d",
  (region, seed) =>
    play(
      new StreamCluster(seed, [0, 1, 2, 3], {}, ["C", "C", "C", region], "domains"),
      {},
      async (cluster) => {
        const links = [...(cluster.server(3)?.leafnodes.leafnodes.joined ?? [])];
        const link = links.find(({ account }) => account?.name === "$G");
        const leader = cluster.at(link?.remoteName ?? "");
        const [worker, producer] = [cluster.client(3), cluster.client((leader + 1) % 3)];
        const jobs: string[] = [];
        const pull = (): void => worker.publish("$JS.C.API.CONSUMER.MSG.NEXT.S.w", "1", "_INBOX.w");
        await elect(cluster, leader);
        await cluster.pause(1500);
        worker.subscribe("_INBOX.w", (message) => {
          if (isStatus(message)) {
            void cluster.pause(500).then(pull);
          } else {
            jobs.push(message.body);
            worker.publish(message.reply, "+ACK");
            pull();
          }
        });
        pull();
        await cluster.pause(500);
        producer.publish("s.a", "first");
        await cluster.pause(cluster.simulation.random.below(40));
        cluster.kill(leader);
        await cluster.pause(2000);
        producer.publish("s.a", "second");
        await cluster.pause(3000);
        expect(jobs).toContain("second");
      },
      4,
    ),
);

test("a hub's acknowledgements outlast a step-down, although the link denies a subject of the stream", () =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "domains"),
    { subjects: ["s.*", "$KV.b.>"] },
    async (cluster, leader) => {
      const worker = cluster.client(3);
      const jobs: number[] = [];
      cluster.delayAll(1);
      cluster.delay(200);
      worker.subscribe("_INBOX.w", ({ body, reply }) => {
        jobs.push(Number(body));
        worker.publish(reply, "+ACK");
      });
      worker.publish("$JS.C.API.CONSUMER.MSG.NEXT.S.w", "1000", "_INBOX.w");
      void cluster.pause(1000).then(() => elect(cluster, (leader + 1) % 3));
      const sent = Array.from({ length: 100 }, (_, at) => at);
      for (const job of sent) {
        cluster.client(0).publish("s.a", `${job}`);
        await cluster.pause(25);
      }
      await cluster.pause(5000);
      expect([await leaderOf(cluster), jobs]).toEqual([(leader + 1) % 3, sent]);
    },
  ));

test.each(seeds(6))(
  "a request on an idle link is served once if a step-down follows: seed %d",
  (seed) =>
    play(
      new StreamCluster(seed, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "leafnodes"),
      {},
      async (cluster, leader) => {
        await cluster.pause(5000 + cluster.simulation.random.below(5000));
        void cluster.pause(200).then(() => elect(cluster, (leader + 1) % 3));
        const all = await pullAll(cluster);
        for (let count = 0; count < 4 * workers; count++) {
          cluster.client(0).publish("s.a", "job");
        }
        await cluster.pause(1000);
        expect(all).toEqual(all.map(() => ["job"]));
      },
    ),
);

test("a repeated request is not served again when the frozen leader passes on the original", () =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "leafnodes"),
    {},
    async (cluster, leader) => {
      cluster.machine(leader).freeze("running");
      // The later requests may follow the election, and then go to both leaders.
      const early = (await pullAll(cluster)).slice(0, 8);
      await cluster.pause(1000);
      cluster.machine(leader).thaw();
      await cluster.pause(3000);
      for (let count = 0; count < 4 * workers; count++) {
        cluster.client(0).publish("s.a", "job");
      }
      await cluster.pause(1000);
      expect(early).toEqual(early.map(() => ["job"]));
    },
  ));

test("a hub's request is served if the hub notices the leader's crash before the followers do", () =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "domains"),
    {},
    async (cluster, leader) => {
      const { network } = cluster.simulation;
      for (const follower of [1, 2]) {
        network.cut(addressOf(leader), addressOf((leader + follower) % 3));
      }
      const pulling = Promise.all([..."abcdefgh"].map((name) => pullAll(cluster, name)));
      cluster.kill(leader);
      await cluster.pause(200);
      network.healAll();
      const all = (await pulling).flat();
      for (let count = 0; count < 16 * workers; count++) {
        cluster.client((leader + 1) % 3).publish("s.a", "job");
      }
      await cluster.pause(1000);
      expect(all).toEqual(all.map(() => ["job"]));
    },
    2,
  ));

test("a leaf server that has no routes yet keeps a hub's requests, although a wildcard matches them", () =>
  play(
    new StreamCluster(1, [0, 1, 2, 3], {}, ["C", "C", "C", "H"], "domains"),
    {},
    async (cluster, leader) => {
      const { network } = cluster.simulation;
      const restarted = (leader + 1) % 3;
      cluster.client(restarted).subscribe("$JS.>", () => undefined);
      cluster.kill(restarted);
      await cluster.pause(100);
      for (const other of [leader, (leader + 2) % 3]) {
        network.cut(addressOf(restarted), addressOf(other));
      }
      cluster.start(restarted);
      const all = (await Promise.all([..."abc"].map((name) => pullAll(cluster, name)))).flat();
      network.healAll();
      await cluster.pause(3000);
      for (let count = 0; count < 8 * workers; count++) {
        cluster.client(leader).publish("s.a", "job");
      }
      await cluster.pause(1000);
      expect(all).toEqual(all.map(() => ["job"]));
    },
  ));
