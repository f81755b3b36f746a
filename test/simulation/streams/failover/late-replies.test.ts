// Tests the replies of a leader that steps down before its entries are committed. It must confirm
// exactly those that are committed later.

import { expect, spyOn, test } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { RecentAcks } from "../../../../src/jetstream/failover/pulls/acks/recent-acks.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import { seeds } from "../../../support/seeds.ts";
import { withoutGrace } from "../support/leader-failures.ts";
import { clientsAt, leaderOf, prepare, storedBodies } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";

type Event = (cluster: StreamCluster, leader: number) => Promise<void>;

async function play(seed: number, config: object, story: Event): Promise<void> {
  const cluster = new StreamCluster(seed, [0, 1, 2]);
  using _early = withoutGrace();
  await cluster.play(async () => {
    clientsAt(cluster, cluster.alive);
    await prepare(cluster, config, { ack_wait: 60e9 });
    await story(cluster, await leaderOf(cluster));
  });
}

const followersOf = (cluster: StreamCluster, leader: number): readonly number[] =>
  cluster.alive.slice(-3).filter((at) => at !== leader);

const freeze =
  (millis: number): Event =>
  async (cluster, leader) => {
    const machines = followersOf(cluster, leader).map((at) => cluster.machine(at));
    for (const machine of machines) {
      machine.freeze("running");
    }
    await cluster.pause(millis);
    for (const machine of machines) {
      machine.thaw();
    }
  };

const restartFollowers: Event = async (cluster, leader) => {
  const followers = followersOf(cluster, leader);
  for (const at of followers) {
    cluster.kill(at);
  }
  await cluster.pause(1000);
  cluster.start(followers[0] ?? 0);
};

const cutOff: Event = async (cluster, leader) => {
  cluster.cutOff(leader);
  await cluster.pause(3000);
  await cluster.ask((leader + 1) % 3, "s.other", "other", succeeded);
  cluster.simulation.network.healAll();
};

/**
 * Publishes around the event. Returns the bodies that were sent, those that are stored, and the
 * stored body for each reply.
 */
async function publishDuring(
  cluster: StreamCluster,
  leader: number,
  event: Event,
  bytes = 0,
  at = leader,
) {
  const client = cluster.client(at);
  const sent: string[] = [];
  const replies: [string, number][] = [];
  client.subscribe("reply.*", ({ subject, body }) =>
    replies.push([subject.slice("reply.".length), JSON.parse(body || "{}").seq]),
  );
  {
    using _publisher = cluster.simulation.time.every(20, () => {
      const name = `m${sent.length}`;
      sent.push(name);
      client.publish("s.a", name.padEnd(bytes), `reply.${name}`);
    });
    await cluster.pause(200 + cluster.simulation.random.below(400));
    await event(cluster, leader);
    await cluster.pause(500);
  }
  await cluster.pause(5000);
  const stored = (await storedBodies(cluster, client)).map((body) => body.trim());
  const acks = replies.filter(([, sequence]) => sequence !== undefined);
  const acknowledged = acks.map(([name]) => name);
  expect(acks.map(([, sequence]) => stored[sequence - 1])).toEqual(acknowledged);
  // Clients retry after "no responders".
  expect(replies.filter(([name, sequence]) => !sequence && stored.includes(name))).toEqual([]);
  return { sent, acknowledged, stored: stored.filter((body) => body.startsWith("m")) };
}

const outages = Object.entries({
  "a short freeze of the followers": freeze(1700),
  "a long freeze of the followers": freeze(4000),
  "a crash of both followers": restartFollowers,
}).flatMap(([name, event]) => seeds(2).map((seed) => [name, seed, event] as const));

test.each(outages)(
  "every publish is acknowledged and republished after %s: seed %d",
  (_, seed, event) =>
    play(seed, { republish: { src: "s.a", dest: "copy" } }, async (cluster, leader) => {
      const copies: string[] = [];
      cluster.client(leader).subscribe("copy", ({ body }) => copies.push(body));
      const { sent, stored, acknowledged } = await publishDuring(cluster, leader, event);
      expect([stored, acknowledged, copies]).toEqual([sent, sent, sent]);
    }),
);

const links = (["gateways", "leafnodes"] as const).flatMap((joint) =>
  [1, 2, 3].flatMap((leader) => seeds(1).map((seed) => [joint, leader, seed] as const)),
);

/** The stream is on the last three servers. The first is their hub, or another cluster. */
async function playLinked(
  joint: "gateways" | "leafnodes",
  leader: number,
  seed: number,
  story: Event,
): Promise<void> {
  const cluster = new StreamCluster(seed, [0, 1, 2, 3], {}, ["H", "C", "C", "C"], joint);
  using _early = withoutGrace();
  await cluster.play(async () => {
    clientsAt(cluster, cluster.alive);
    cluster.delay(10);
    await prepare(cluster, {}, { ack_wait: 60e9 });
    const placement = { preferred: cluster.options(leader).serverName };
    await cluster
      .client(0)
      .request("$JS.API.STREAM.LEADER.STEPDOWN.S", JSON.stringify({ placement }));
    await cluster.pause(2000);
    await story(cluster, await leaderOf(cluster));
  });
}

test.each(links)(
  "publishes through %s outlast a freeze of the followers of server %d: seed %d",
  (joint, at, seed) =>
    playLinked(joint, at, seed, async (cluster, leader) => {
      const run = await publishDuring(cluster, leader, freeze(2500), 0, 0);
      expect([run.stored, run.acknowledged]).toEqual([run.sent, run.sent]);
    }),
);

test.each(links)(
  "so do acknowledgements and pull requests through %s: server %d, seed %d",
  (joint, at, seed) =>
    playLinked(joint, at, seed, async (cluster, leader) => {
      const counts = await acknowledgeDuring(cluster, leader, freeze(2500), 0);
      expect(counts).toEqual({ sent: 200, confirmed: 200, pending: 0 });
    }),
);

test.each(seeds(2))(
  "a leader that is cut off from its followers stores no copy of the hub's publishes: seed %d",
  (seed) =>
    playLinked("leafnodes", 1, seed, async (cluster, leader) => {
      const event: Event = async () => {
        for (const at of followersOf(cluster, leader)) {
          cluster.simulation.network.cut(addressOf(leader), addressOf(at));
        }
        await cluster.pause(3000);
        cluster.simulation.network.healAll();
        await cluster.pause(1000);
        const placement = { preferred: cluster.options(leader).serverName };
        await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", { placement }, succeeded);
      };
      const { sent, stored } = await publishDuring(cluster, leader, event, 0, 0);
      expect(stored.length).toBeGreaterThan(50);
      expect(stored).toEqual(sent.filter((name) => stored.includes(name)));
    }),
);

test("a leader does not refuse a publish that it reads together with the term of its successor", () =>
  play(1, {}, async (cluster, leader) => {
    const server = required(cluster.server(leader), "the leader runs");
    const client = server.broker.internalClient(server.accounts.global);
    const replies: string[] = [];
    cluster.client(leader).subscribe("reply", ({ headers, body }) => replies.push(headers + body));
    using appends = spyOn(ReplicaGroup.prototype, "append");
    await cluster.ask(leader, "s.a", "first", succeeded);
    const group = appends.mock.contexts[0] as ReplicaGroup;
    const peer = required(group.peers[0], "the leader has a follower");
    group.receiveMessage(peer, { kind: "vote", term: group.term + 1, isGranted: false });
    client.publish("s.a", "second", { reply: "reply" });
    await cluster.pause(3000);
    expect(replies).toEqual([]);
  }));

test("the publishes that a hub sent during the hold are stored after an outage that outlasts it", () =>
  playLinked("leafnodes", 1, 1, async (cluster, leader) => {
    const run = await publishDuring(cluster, leader, freeze(6500), 0, 0);
    expect(run.acknowledged).toEqual(run.stored);
    expect(run.stored.length).toBeGreaterThan(5000 / 20);
  }));

test.each(seeds(3))(
  "publishes that wait for the journal at the step-down are kept: seed %d",
  (seed) =>
    play(seed, {}, async (cluster, leader) => {
      const client = cluster.client(leader);
      let sent = 0;
      {
        using _publisher = cluster.simulation.time.every(1, () =>
          client.publish("s.a", `${++sent}`),
        );
        await cluster.pause(300);
        await restartFollowers(cluster, leader);
      }
      await cluster.pause(3000);
      const info = await cluster.ask(leader, "$JS.API.STREAM.INFO.S", "", succeeded);
      expect(JSON.parse(info).state.messages).toBe(1 + sent);
    }),
);

test.each([
  ["is acknowledged when the quorum returns", freeze(2500), '"seq":1'],
  ["is repeated to the successor", cutOff, '"seq":1'],
  ["fails when the quorum stays away", freeze(8000), "10008"],
])("a chunk of an object %s", (_, event, expected) =>
  play(1, {}, async (cluster) => {
    const config = { name: "OBJ_B", subjects: ["chunk"], num_replicas: 3 };
    const info = await cluster.ask(0, "$JS.API.STREAM.CREATE.OBJ_B", config, succeeded);
    const leader = cluster.at(JSON.parse(info).cluster.leader);
    await cluster.pause(1000);
    const outage = event(cluster, leader);
    const reply = await cluster.client(leader).request("chunk", "data", "", 10_000);
    await outage;
    expect(reply?.body).toContain(expected);
  }),
);

const configs = [{}, { storage: "memory" }, { metadata: { "midge.write_caching": "true" } }];

test.each(configs.flatMap((config) => seeds(2).map((seed) => [config, seed] as const)))(
  "publishes that frozen followers had no space for are kept: %j, seed %d",
  (config, seed) =>
    play(seed, config, async (cluster, leader) => {
      const run = await publishDuring(cluster, leader, freeze(2200), 64 * 1024);
      expect([run.stored, run.acknowledged]).toEqual([run.sent, run.sent]);
    }),
);

test.each(seeds(3))(
  "a leader that was cut off acknowledges only the publishes that its successor has: seed %d",
  (seed) =>
    // The transform keeps the leader from repeating the others.
    play(seed, { subject_transform: { src: "s.a", dest: "s.b" } }, async (cluster, leader) => {
      cluster.delayAll(30);
      const { sent, stored, acknowledged } = await publishDuring(cluster, leader, cutOff);
      expect(stored.length).toBeLessThan(sent.length);
      expect(acknowledged.toSorted()).toEqual(stored.toSorted());
    }),
);

test.each(seeds(2))("a former leader republishes nothing after its successor: seed %d", (seed) =>
  play(seed, { republish: { src: "s.*", dest: "copy" } }, async (cluster, leader) => {
    const late: string[] = [];
    cluster.delayAll(30);
    await publishDuring(cluster, leader, async () => {
      await cutOff(cluster, leader);
      cluster.client(leader).subscribe("copy", ({ body }) => late.push(body));
    });
    const stored = await storedBodies(cluster, cluster.client(leader));
    expect(late.length).toBeGreaterThan(10);
    expect(late.filter((body) => stored.indexOf(body) < stored.indexOf("other"))).toEqual([]);
  }),
);

/**
 * A worker acknowledges a job every 20 ms, and requests 200 in all. Returns how often it has asked
 * for a confirmation, and got one.
 */
async function acknowledgeDuring(
  cluster: StreamCluster,
  leader: number,
  event: Event,
  at = leader,
) {
  const worker = cluster.client(at);
  const jobs: string[] = [];
  const confirmed = new Set<string>();
  let sent = 0;
  for (let count = 0; count < 200; count++) {
    worker.publish("s.a", "job");
  }
  worker.subscribe("jobs", ({ reply }) => reply !== "" && jobs.push(reply));
  worker.subscribe(
    "confirmed.*",
    ({ subject, headers }) => headers === "" && confirmed.add(subject),
  );
  worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "130", "jobs");
  await cluster.pause(500);
  using _work = cluster.simulation.time.every(20, () => {
    for (const job of jobs.splice(0, 1)) {
      worker.publish(job, "+ACK", `confirmed.${sent++}`);
      if (sent > 60 && sent <= 130) {
        worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "jobs");
      }
    }
  });
  await cluster.pause(300);
  await event(cluster, leader);
  await cluster.pause(10_000);
  const info = await cluster.ask(leader, "$JS.API.CONSUMER.INFO.S.w", "", succeeded);
  return { sent, confirmed: confirmed.size, pending: JSON.parse(info).num_ack_pending };
}

test.each([0, 30].flatMap((millis) => outages.map((outage) => [millis, ...outage] as const)))(
  "with a latency of %d ms, every acknowledgement is confirmed after %s: seed %d",
  (millis, _, seed, event) =>
    play(seed, {}, async (cluster, leader) => {
      cluster.delayAll(millis);
      const counts = await acknowledgeDuring(cluster, leader, event);
      expect(counts).toEqual({ sent: 200, confirmed: 200, pending: 0 });
    }),
);

test.each(seeds(2))("an acknowledgement that was lost is not confirmed: seed %d", (seed) =>
  play(seed, {}, async (cluster, leader) => {
    using _lost = spyOn(RecentAcks.prototype, "notices").mockReturnValue(null);
    const { confirmed, pending } = await acknowledgeDuring(cluster, leader, cutOff);
    expect(pending).toBeGreaterThan(0);
    expect(confirmed + pending).toBe(200);
  }),
);
