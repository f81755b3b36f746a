// Checks the responses that clients get when the server that has their stream fails.

import { expect, spyOn, test } from "bun:test";
import { ChangeWriter } from "../../../../src/jetstream/consumer/state/consumer-changes.ts";
import { maxHoldMillis } from "../../../../src/jetstream/failover/timing.ts";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { leaderOf, prepare } from "../support/maintained-stream.ts";
import { untilHealthy } from "../support/server-health.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

async function create(cluster: StreamCluster, home: string): Promise<void> {
  const config = {
    name: "S",
    subjects: ["s.*"],
    allow_direct: true,
    num_replicas: 3,
    placement: { cluster: home },
  };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", config, succeeded);
  await untilHealthy(cluster);
  await cluster.pause(1500);
}

async function stateOf(cluster: StreamCluster): Promise<{ leader: number; messages: number }> {
  const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded));
  return { leader: cluster.at(info.cluster.leader), messages: info.state.messages };
}

function hubWithLeafCluster(seed: number): StreamCluster {
  const regions = ["C", "C", "C", "L", "L", "L"];
  return new StreamCluster(seed, [...regions.keys()], {}, regions, "leafnodes");
}

test("a hub holds publishes after each crash of a leader in a leaf cluster", async () => {
  const cluster = hubWithLeafCluster(594);
  await cluster.play(async () => {
    await create(cluster, "L");
    const clients = [0, 1, 2].map((at) => cluster.client(at));
    for (let round = 0; round < 2; round++) {
      const { leader, messages } = await stateOf(cluster);
      cluster.kill(leader);
      const publishers = clients.map(async (client) => {
        const requests: Promise<Received | null>[] = [];
        for (let count = 0; count < 100; count++) {
          requests.push(client.request("s.a", "x", "", 3000));
          await cluster.pause(count < 20 ? 1 : 10);
        }
        return Promise.all(requests);
      });
      let stored = 0;
      for (const replies of await Promise.all(publishers)) {
        expect(replies.filter((reply) => reply?.headers.includes("503"))).toEqual([]);
        const sequences = replies.map((reply) => JSON.parse(reply?.body ?? "{}").seq ?? 0);
        // The first ones are sent before the hub knows of the crash.
        expect(sequences.slice(20)).not.toContain(0);
        expect(sequences).toEqual(sequences.toSorted((one, other) => one - other));
        stored += sequences.filter((sequence) => sequence > 0).length;
      }
      expect((await stateOf(cluster)).messages).toBe(messages + stored);
      cluster.start(leader);
      await untilHealthy(cluster);
    }
  });
}, 120_000);

test.each(["kept", "deleted"])(
  "a hub reports no responders for a %s stream of a leaf cluster that is offline",
  async (fate) => {
    const cluster = hubWithLeafCluster(595);
    await cluster.play(async () => {
      await create(cluster, "L");
      const client = cluster.client(0);
      if (fate === "deleted") {
        await cluster.ask(client, "$JS.API.STREAM.DELETE.S", "", succeeded);
      }
      await cluster.pause(200);
      for (const at of [3, 4, 5]) {
        cluster.kill(at);
      }
      await cluster.pause(100);
      if (fate === "kept") {
        expect((await client.request("s.a", "x", "", maxHoldMillis + 1000))?.headers).toContain(
          "503",
        );
        await cluster.pause(100);
      }
      expect((await client.request("s.a", "x", "", 100))?.headers).toContain("503");
    });
  },
  120_000,
);

test.each(["kill", "freeze"])(
  "every batched direct get ends once after the %s of a replica",
  async (fault) => {
    const cluster = new StreamCluster(596);
    await cluster.play(async () => {
      await create(cluster, "C");
      for (const subject of ["s.a", "s.b"]) {
        await cluster.ask(0, subject, "x", succeeded);
      }
      const follower = ((await stateOf(cluster)).leader + 1) % 3;
      cluster.start(3);
      const client = cluster.client(3);
      await untilHealthy(cluster);
      cluster.delayAll(20);
      const requests = [
        { seq: 1, batch: 5 },
        { multi_last: ["s.*"] },
        { multi_last: ["s.a", "s.b", `s.${"c".repeat(300)}`] },
      ];
      const responses: string[][] = [];
      const get = (subject: string): void => {
        const [at, received] = [responses.length, [] as string[]];
        responses.push(received);
        client.subscribe(`_INBOX.${at}`, ({ body, headers }) =>
          received.push(body || headers.slice(9, 12)),
        );
        client.publish(subject, JSON.stringify(requests[at % 3]), `_INBOX.${at}`);
      };
      // A client stands in for a replica that has sent a part of its batch.
      const replica = cluster.client(follower);
      replica.subscribe("$JS.API.DIRECT.GET.PART", ({ reply }) =>
        replica.publish(reply, '{"stream'),
      );
      await cluster.pause(200);
      get("$JS.API.DIRECT.GET.PART");
      for (let at = 0; at < 100; at++) {
        get("$JS.API.DIRECT.GET.S");
        await cluster.pause(2);
        if (at === 70) {
          if (fault === "kill") {
            cluster.kill(follower);
          } else {
            cluster.machine(follower).freeze();
          }
        }
      }
      await cluster.pause(fault === "kill" ? 1000 : 4000);
      expect(new Set(responses.map(String))).toEqual(new Set(['{"stream,503', "x,x,204", "503"]));
    });
  },
  120_000,
);

test.each([
  ["long", 6000],
  ["soon", 1500],
])(
  "unreplicated deliveries are acknowledged in any order if their leader crashes %s after its election",
  async (_, ledMillis) => {
    const cluster = new StreamCluster(598);
    await cluster.play(async () => {
      await create(cluster, "C");
      const config = { durable_name: "w", ack_policy: "explicit" };
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.w", { stream_name: "S", config }, succeeded);
      await cluster.pause(6000);
      await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
      await cluster.pause(ledMillis);
      const { leader } = await stateOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      const jobs: Received[] = [];
      client.subscribe("jobs", (job) => job.reply !== "" && jobs.push(job));
      for (const body of "abcde") {
        await cluster.ask(client, "s.a", body, succeeded);
      }
      {
        using _unlogged = spyOn(ChangeWriter.prototype, "take").mockReturnValue(new Uint8Array(0));
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "5", "jobs");
        await cluster.pause(100);
        cluster.kill(leader);
      }
      const acks = [3, 1, 0].map((at) => client.request(jobs[at]?.reply ?? "", "+ACK", "", 4000));
      await cluster.pause(50);
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "5", "jobs");
      expect((await Promise.all(acks)).map((reply) => reply?.headers)).toEqual(["", "", ""]);
      await cluster.pause(200);
      expect(jobs.map(({ body }) => body).join("")).toBe("abcdece");
    });
  },
  120_000,
);

test.each(seeds(8))(
  "a resumed pull request gets no job that its worker has acknowledged: seed %d",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      await prepare(cluster);
      // A new consumer restores no deliveries.
      await cluster.pause(6000);
      cluster.delayAll(2);
      const leader = await leaderOf(cluster);
      const client = cluster.client((leader + 1 + (seed % 2)) % 3);
      const sent: string[] = [];
      const jobs: string[] = [];
      client.subscribe("jobs", ({ body, reply }) => {
        jobs.push(body);
        client.publish(reply, "+ACK");
      });
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "5000", "jobs");
      {
        using _publisher = cluster.simulation.time.every(3, () => {
          void client.request("s.a", `${sent.length}`);
          sent.push(`${sent.length}`);
        });
        await cluster.pause(300 + (seed % 20));
        cluster.kill(leader);
        await cluster.pause(500);
      }
      await cluster.pause(5000);
      expect(jobs.toSorted()).toEqual(sent.toSorted());
    });
  },
);

test.each([
  ["S", true, "none", "503"],
  ["S", false, "none", "none"],
  ["OBJ_S", true, "10008", "10008"],
])(
  "for stream %s and no_responders %p, the response is %s if a publish may be stored, and %s if it is not",
  async (name, acceptsNoResponders, ofUnknown, ofUnstored) => {
    const cluster = new StreamCluster(598);
    await cluster.play(async () => {
      const config = { name, subjects: ["s.*"], num_replicas: 3 };
      await cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, config, succeeded);
      const clients = [0, 1, 2].map((at) =>
        Object.assign(cluster.deafClient(at), { acceptsNoResponders }),
      );
      await cluster.pause(1500);
      const publishAll = (): Promise<readonly string[]> =>
        Promise.all(
          clients.map(async (client) => {
            const reply = await client.request("s.a", "x", "", 15_000);
            return reply === null
              ? "none"
              : reply.headers.slice(9, 12) || `${JSON.parse(reply.body).error?.err_code}`;
          }),
        );
      for (const at of [0, 1, 2]) {
        cluster.cutOff(at);
      }
      expect(await publishAll()).toEqual(clients.map(() => ofUnknown));
      expect(await publishAll()).toEqual(clients.map(() => ofUnstored));
    });
  },
  120_000,
);

// nats.c sends such a request for each ordered consumer and watch as soon as it has reconnected.
test.each([0, 30, 60, 90])(
  "a consumer without a name is created once if the leader is killed %d ms after the request",
  async (millis) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      await create(cluster, "C");
      const { leader } = await stateOf(cluster);
      const client = cluster.client((leader + 1) % 3);
      const request = JSON.stringify({ stream_name: "S", config: { ack_policy: "explicit" } });
      cluster.delayAll(25);
      const created = client.request("$JS.API.CONSUMER.CREATE.S", request, "", 5000);
      await cluster.pause(millis);
      cluster.kill(leader);
      const { name } = JSON.parse((await created)?.body ?? "{}");
      const listed = await cluster.ask(client, "$JS.API.CONSUMER.NAMES.S", "", succeeded);
      expect(name).toMatch(/^\w{8}$/);
      expect(JSON.parse(listed).consumers).toEqual([name]);
    });
  },
);

test("a termination that is repeated after a crash has no second advisory", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await prepare(cluster);
    const leader = await leaderOf(cluster);
    const worker = cluster.client((leader + 1) % 3);
    const advisories: Received[] = [];
    await cluster.ask(worker, "s.a", "job", succeeded);
    worker.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", (one) => advisories.push(one));
    worker.subscribe("jobs", ({ reply }) => worker.publish(reply, "+TERM"));
    worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1", "jobs");
    await cluster.pause(1000);
    cluster.kill(leader);
    await cluster.pause(5000);
    expect(advisories.length).toBe(1);
  });
});
