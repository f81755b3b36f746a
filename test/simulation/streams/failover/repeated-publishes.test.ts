// Tests publishes that are in flight when their leader fails. Each must be stored once, in its
// publisher's order, and be acknowledged.

import { expect, spyOn, test } from "bun:test";
import { Holding } from "../../../../src/jetstream/failover/holding.ts";
import { ReceiptReports } from "../../../../src/jetstream/failover/publishes/receipt-reports.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import { seeds } from "../../../support/seeds.ts";
import {
  cutOff,
  type Event,
  elect,
  freeze,
  kill,
  linked,
  losePower,
  othersOf,
  play,
  publishDuring,
  withoutGrace,
} from "../support/leader-failures.ts";
import { clientsAt, leaderOf, storedBodies } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";

const events = Object.entries({ kill, losePower, freeze, cutOff });
const runs = (count: number) =>
  events.flatMap(([name, event]) => seeds(count).map((seed) => [name, seed, event] as const));
const configs = [{}, { storage: "memory" }, { metadata: { "midge.write_caching": "true" } }];

test.each(runs(3))("no publish through another server fails in %s: seed %d", (_, seed, event) =>
  play(new StreamCluster(seed, [0, 1, 2, 3]), configs[seed % 3] ?? {}, async (cluster, leader) => {
    const failed = await publishDuring(cluster, othersOf(cluster, leader), () =>
      event(cluster, leader),
    );
    expect(failed.length).toBe(0);
  }),
);

test.each(runs(3).slice(-2 * seeds(3).length))(
  "no publish through the leader itself fails in %s: seed %d",
  (_, seed, event) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const failed = await publishDuring(cluster, [leader], () => event(cluster, leader));
      expect(failed.length).toBe(0);
    }),
);

test.each(["explicit", "all"].flatMap((policy) => ["+ACK", "+TERM"].map((body) => [policy, body])))(
  "a leader that was cut off passes on its own clients' acknowledgements: policy %s, %s",
  (policy, body) =>
    play(new StreamCluster(1), {}, async (cluster, leader) => {
      const client = cluster.client(leader);
      const config = { durable_name: "p", deliver_subject: "jobs", ack_policy: policy };
      const acks: string[] = [];
      client.subscribe("jobs", ({ reply }) => acks.push(reply));
      await cluster.ask(
        client,
        "$JS.API.CONSUMER.CREATE.S.p",
        { stream_name: "S", config },
        succeeded,
      );
      for (let count = 1; count < 10; count++) {
        await client.request("s.a", "job");
      }
      await cluster.pause(1000);
      cluster.cutOff(leader);
      for (const ack of acks.slice(0, 6)) {
        client.publish(ack, body);
      }
      const confirmed = client.request(acks[6] ?? "", body, "", 5000);
      await cluster.pause(3000);
      cluster.simulation.network.healAll();
      expect(await confirmed).toMatchObject({ headers: "", body: "" });
      expect(await leaderOf(cluster)).not.toBe(leader);
      expect(
        JSON.parse(await cluster.ask(client, "$JS.API.CONSUMER.INFO.S.p", "", succeeded)),
      ).toMatchObject({ num_ack_pending: 3, ack_floor: { stream_seq: 7 } });
    }),
);

test.each(seeds(3))(
  "a leader that sees its successor's notice before it steps down repeats its clients' publishes: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const { receiveMessage } = ReplicaGroup.prototype;
      using _late = spyOn(ReplicaGroup.prototype, "receiveMessage").mockImplementation(function (
        this: ReplicaGroup,
        from,
        message,
      ) {
        const copy = structuredClone(message);
        if (this.isLeading && message.term > this.term) {
          cluster.simulation.time.after(5, () => receiveMessage.call(this, from, copy));
        } else {
          receiveMessage.call(this, from, message);
        }
      });
      cluster.delayAll(10);
      const failed = await publishDuring(cluster, [leader], async () => {
        cluster.cutOff(leader);
        await cluster.pause(200);
        cluster.machine(leader).freeze("running");
        await cluster.pause(2600);
        cluster.simulation.network.healAll();
        await cluster.pause(200);
        cluster.machine(leader).thaw();
      });
      expect(failed).toEqual([]);
    }),
);

test.each(runs(3))(
  "no publish through a gateway to a follower fails in %s: seed %d",
  (_, seed, event) =>
    play(linked(seed, "gateways"), {}, async (cluster) => {
      const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
      await elect(cluster, (cluster.at(gateway?.remoteName ?? "") % 3) + 1);
      await cluster.pause(1500);
      const leader = await leaderOf(cluster);
      expect(await publishDuring(cluster, [0], () => event(cluster, leader))).toEqual([]);
    }),
);

test.each(runs(1))(
  "publishes through a gateway to the leader are neither stored twice nor reordered in %s: seed %d",
  (_, seed, event) =>
    play(linked(seed, "gateways"), {}, async (cluster) => {
      const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
      using _early = withoutGrace();
      const leader = cluster.at(gateway?.remoteName ?? "");
      await elect(cluster, leader);
      await cluster.pause(1500);
      await publishDuring(cluster, [0], () => event(cluster, leader));
    }),
);

test.each(runs(1))(
  "a hub's publishes are neither stored twice nor reordered in %s: seed %d",
  (_, seed, event) =>
    play(linked(seed, "leafnodes"), {}, async (cluster, leader) => {
      using _early = withoutGrace();
      cluster.client(leader).subscribe(">", () => undefined);
      await publishDuring(cluster, [0], () => event(cluster, leader));
    }),
);

test.each(runs(1))(
  "a successor without receipts stores no repeated publish after %s: seed %d",
  (_, seed, event) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      using _unreported = spyOn(ReceiptReports.prototype, "beforeSend").mockReturnValue();
      await publishDuring(cluster, othersOf(cluster, leader), () => event(cluster, leader));
    }),
);

test.each(seeds(3))("a late takeover notice does not reorder publishes: seed %d", (seed) =>
  play(new StreamCluster(seed), {}, async (cluster, leader) => {
    const { replace } = Holding.prototype;
    using _hasty = spyOn(Holding.prototype, "replace").mockImplementation(function (
      this: Holding,
      kind,
      stream,
      onHeld,
    ) {
      if (kind === "suspect") {
        replace.call(this, kind, stream, onHeld);
        return;
      }
      replace.call(this, kind, stream, () => undefined);
      onHeld();
    });
    for (const client of clientsAt(cluster, cluster.alive)) {
      client.subscribe("s.a", () => undefined);
    }
    cluster.delayAll(150);
    await publishDuring(cluster, othersOf(cluster, leader), () => losePower(cluster, leader));
  }),
);

test.each(seeds(2))(
  "a server that leads again drops the originals that a route still had: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const { network } = cluster.simulation;
      cluster.start(3);
      cluster.client(3);
      await cluster.pause(3000);
      await publishDuring(cluster, [3], async () => {
        cluster.cutOff(leader);
        await cluster.pause(3000);
        for (const at of [0, 1, 2]) {
          network.heal(addressOf(leader), addressOf(at));
        }
        await cluster.pause(2000);
        await elect(cluster, leader);
        await cluster.pause(1000);
        expect(await leaderOf(cluster)).toBe(leader);
        network.healAll();
      });
    }),
);

test.each(seeds(4))(
  "publishes are stored once and in order through a series of failures: seed %d",
  (seed) =>
    play(new StreamCluster(seed, [0, 1, 2, 3]), {}, async (cluster) => {
      const { random } = cluster.simulation;
      await publishDuring(cluster, cluster.alive, async () => {
        for (let round = 0; round < 5; round++) {
          const leader = await leaderOf(cluster);
          await (random.below(2) === 0 ? freeze : cutOff)(cluster, leader);
          await cluster.pause(random.below(600));
          await (random.below(2) === 0 && elect(cluster, leader));
        }
      });
    }),
);

test.each(runs(2))(
  "a compare-and-set does not conflict with itself in %s: seed %d",
  (_, seed, event) =>
    play(new StreamCluster(seed), { max_msgs_per_subject: 1 }, async (cluster, leader) => {
      const writers = Array.from({ length: 8 }, async (_value, key) => {
        const client = cluster.client((leader + 1 + (key % 2)) % 3);
        for (let count = 0, revision = 0; count < 30; count++) {
          await cluster.pause(cluster.simulation.random.below(20));
          const headers = `Nats-Expected-Last-Subject-Sequence: ${revision}\r\n`;
          const ack = JSON.parse(
            (await client.request(`s.${key}`, "x", headers, 5000))?.body ?? "{}",
          );
          expect(ack).toEqual({ stream: "S", seq: expect.any(Number) });
          revision = ack.seq;
        }
      });
      await Promise.all([...writers, cluster.pause(150).then(() => event(cluster, leader))]);
    }),
);

/** The leader still receives, but its output is delayed. */
const stallOutput: Event = async (cluster, leader) => {
  for (const at of othersOf(cluster, leader)) {
    cluster.delayFrom(leader, at, 3000);
  }
  await cluster.pause(3000);
  cluster.delayAll(5);
};

test.each(
  Object.entries({ freeze, stallOutput }).flatMap(([name, event]) =>
    seeds(3).map((seed) => [name, seed, event] as const),
  ),
)(
  "an attempt to take an expiring lock is never both rejected and stored in %s: seed %d",
  (_, seed, event) =>
    play(
      new StreamCluster(seed),
      { max_age: 7e8, duplicate_window: 1e8 },
      async (cluster, leader) => {
        const client = cluster.client((leader + 1) % 3);
        const [rejected, stored] = [new Set<string>(), new Set<string>()];
        client.subscribe("reply.*", ({ subject, body }) =>
          (body.includes("10071") ? rejected : stored).add(subject),
        );
        let count = 0;
        {
          using _attempts = cluster.simulation.time.every(20, () =>
            client.publish(
              `s.${count % 4}`,
              "",
              `reply.${count++}`,
              "Nats-Expected-Last-Subject-Sequence: 0\r\n",
            ),
          );
          await cluster.pause(300);
          await event(cluster, leader);
        }
        await cluster.pause(5000);
        expect([...rejected.intersection(stored)]).toEqual([]);
        expect(rejected.size + stored.size).toBe(count);
      },
    ),
);

test.each(seeds(4))(
  "a leader that was frozen fails no chunk that its successor stores: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster) => {
      const config = { name: "OBJ_B", subjects: ["chunk"], num_replicas: 3 };
      const info = await cluster.ask(0, "$JS.API.STREAM.CREATE.OBJ_B", config, succeeded);
      const leader = cluster.at(JSON.parse(info).cluster.leader);
      const replies: Promise<string | undefined>[] = [];
      await cluster.pause(1000);
      cluster.limitSyncs(100);
      {
        using _uploads = cluster.simulation.time.every(10, () => {
          const client = cluster.client(replies.length % 3);
          replies.push(client.request("chunk", "data", "", 5000).then((reply) => reply?.body));
        });
        await freeze(cluster, leader);
      }
      expect(
        (await Promise.all(replies)).filter((body) => body?.includes("error") !== false),
      ).toEqual([]);
    }),
);

test.each(seeds(3))(
  "a leader that learns late of its completed transfer refuses nothing: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const { receiveMessage } = ReplicaGroup.prototype;
      using _slow = spyOn(ReplicaGroup.prototype, "receiveMessage").mockImplementation(function (
        this: ReplicaGroup,
        from,
        message,
      ) {
        if (!(this.refusal === "transferring" && message.term > this.term)) {
          receiveMessage.call(this, from, message);
        }
      });
      const failed = await publishDuring(cluster, othersOf(cluster, leader), () =>
        elect(cluster, (leader + 1) % 3),
      );
      expect(failed).toEqual([]);
    }),
);

test("only publishes with a reply subject of their own and a waiting client are repeated, and they are stored unchanged", () =>
  play(new StreamCluster(1), { allow_atomic: true }, async (cluster, leader) => {
    const client = cluster.client((leader + 1) % 3);
    const replies: string[] = [];
    const largest = "x".repeat(cluster.options(0).maxPayload);
    client.subscribe("reply.*", ({ subject }) => replies.push(subject));
    const sharing = clientsAt(cluster, othersOf(cluster, leader));
    for (const one of sharing) {
      one.subscribe("common", ({ subject }) => replies.push(subject));
    }
    await cluster.pause(100);
    cluster.losePower(leader);
    for (const one of sharing) {
      one.publish("s.a", "common", "common");
    }
    client.publish("s.a", "shared", "reply.shared");
    client.publish("s.a", "shared", "reply.shared");
    client.publish("s.a", "abandoned", "nowhere");
    client.publish(
      "s.a",
      "batch",
      "reply.batch",
      "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 2\r\nNats-Batch-Commit: 1\r\n",
    );
    client.publish("s.a", "own", "reply.own", "Key: value\r\n");
    client.publish("s.a", largest, "reply.largest");
    await cluster.pause(5000);
    expect(replies).toEqual(["reply.own", "reply.largest"]);
    expect(await storedBodies(cluster, client)).toEqual(["fixed", "own", largest]);
    const { message } = JSON.parse(
      await cluster.ask(client, "$JS.API.STREAM.MSG.GET.S", { seq: 2 }, succeeded),
    );
    expect(atob(message.hdrs)).toBe("NATS/1.0\r\nKey: value\r\n\r\n");
  }));
