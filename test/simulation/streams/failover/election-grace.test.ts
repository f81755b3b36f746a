// Tests the traffic that entry servers cannot repeat. As in nats-server, none of it is lost if the
// leader returns within four seconds.

import { expect, spyOn, test } from "bun:test";
import { maxLoggedPayloadBytes } from "../../../../src/base/holds.ts";
import { KnownStream } from "../../../../src/jetstream/failover/hold/known-stream.ts";
import { ElectionGrace } from "../../../../src/jetstream/failover/publishes/election-grace.ts";
import { maxGraceSeconds } from "../../../../src/jetstream/failover/timing.ts";
import { seeds } from "../../../support/seeds.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import {
  type Event,
  elect,
  linked,
  othersOf,
  play,
  publishDuring,
} from "../support/leader-failures.ts";
import {
  clientsAt,
  consumer,
  leaderOf,
  runDuring,
  storedBodies,
  stream,
} from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

/** It outlasts the election of a stream without a grace. */
const outageMillis = ({ simulation }: StreamCluster): number =>
  2400 + simulation.random.below(1400);

async function freeze(
  cluster: StreamCluster,
  leader: number,
  millis = outageMillis(cluster),
): Promise<void> {
  cluster.machine(leader).freeze("running");
  await cluster.pause(millis);
  cluster.machine(leader).thaw();
}

async function cutOff(
  cluster: StreamCluster,
  leader: number,
  millis = outageMillis(cluster),
): Promise<void> {
  cluster.cutOff(leader);
  await cluster.pause(millis);
  cluster.simulation.network.healAll();
}

const runs = (count: number) =>
  Object.entries({ freeze, cutOff }).flatMap(([name, event]) =>
    seeds(count).map((seed) => [name, seed, event] as const),
  );

type Publish = (client: SimulatedClient, body: string, count: number) => void;

const withOwnReply: Publish = (client, body, count) =>
  client.publish("s.a", body, `${client.name}.${count}`);

const traffic: Readonly<Record<string, readonly [config: object, Publish]>> = {
  "without a reply subject": [{}, (client, body) => client.publish("s.a", body)],
  "with a fixed reply subject": [{}, (client, body) => withOwnReply(client, body, 0)],
  "to a stream with no_ack": [{ no_ack: true }, withOwnReply],
  "with a subject transform": [{ subject_transform: { src: "s.*", dest: "t.$1" } }, withOwnReply],
  "in atomic batches": [
    { allow_atomic: true },
    (client, body, count) => {
      const commit = count % 5 === 4 ? "Nats-Batch-Commit: 1\r\n" : "";
      const id = `Nats-Batch-Id: ${client.name}${Math.floor(count / 5)}\r\n`;
      const headers = `${id}Nats-Batch-Sequence: ${1 + (count % 5)}\r\n${commit}`;
      client.publish("s.a", body, `${client.name}.${count}`, headers);
    },
  ],
  "in a fast batch": [
    { allow_batched: true },
    (client, body, count) => {
      const { name } = client;
      client.publish("s.a", body, `${name}.${name}.10.fail.${count + 1}.${Math.min(count, 1)}.$FI`);
    },
  ],
};

/**
 * Publishes for five seconds through these servers, and expects every message to be stored once and
 * in order.
 */
async function publishAll(
  cluster: StreamCluster,
  servers: readonly number[],
  publish: Publish,
): Promise<void> {
  const publishers = clientsAt(cluster, servers).map(async (client) => {
    const bodies = Array.from({ length: 150 }, (_value, count) => `${client.name} ${count}`);
    client.subscribe(`${client.name}.>`, () => undefined);
    for (const [count, body] of bodies.entries()) {
      publish(client, body, count);
      await cluster.pause(35);
    }
    return [client.name, bodies] as const;
  });
  const sent = await Promise.all(publishers);
  const stored = (await storedBodies(cluster, cluster.client(0))).slice(1);
  expect(Map.groupBy(stored, (body) => body.split(" ")[0])).toEqual(new Map(sent));
}

const entries: Readonly<
  Record<string, (cluster: StreamCluster, leader: number) => readonly number[]>
> = {
  "the leader": (_, leader) => [leader],
  "one other server": (cluster, leader) => [
    cluster.simulation.random.pick(othersOf(cluster, leader)),
  ],
  "all servers": (cluster) => cluster.alive,
};

for (const [kind, [config, publish]] of Object.entries(traffic)) {
  const playWith = (seed: number, story: Event): Promise<void> =>
    play(new StreamCluster(seed, [0, 1, 2, 3]), {}, async (cluster, leader) => {
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...stream, ...config }, succeeded);
      await cluster.pause(500);
      await story(cluster, leader);
    });

  test.each(runs(1))(`publishes ${kind} are stored in order in %s: seed %d`, (_, seed, event) =>
    playWith(seed, async (cluster, leader) => {
      void cluster.pause(500).then(() => event(cluster, leader));
      await publishAll(cluster, cluster.alive, publish);
    }),
  );

  for (const [name, serversOf] of Object.entries(entries)) {
    test.each(runs(1))(
      `the first publishes ${kind} through ${name} are stored in %s: seed %d`,
      (_, seed, event) =>
        playWith(seed, async (cluster, leader) => {
          void event(cluster, leader);
          await cluster.pause(cluster.simulation.random.below(2000));
          await publishAll(cluster, serversOf(cluster, leader), publish);
        }),
    );
  }
}

for (const [region, joint] of [
  ["D", "gateways"],
  ["H", "leafnodes"],
  ["L", "leafnodes"],
] as const) {
  test.each(runs(3))(
    `the first publishes from cluster ${region} through ${joint} are stored in %s: seed %d`,
    (_, seed, event) =>
      play(
        new StreamCluster(seed, [0, 1, 2, 3], {}, ["C", "C", "C", region], joint),
        {},
        async (cluster, leader) => {
          // After a longer outage, the link may move to another server.
          void event(cluster, leader, 3100);
          await cluster.pause(cluster.simulation.random.below(2000));
          await publishAll(cluster, [3], (client, body) => client.publish("s.a", body));
        },
      ),
  );
}

test.each(runs(2))(
  "applications on all servers notice only a pause in %s: seed %d",
  (_, seed, event) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const config = { ...consumer, ack_wait: 6e9 };
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.w", { stream_name: "S", config }, succeeded);
      const all = await runDuring(cluster, clientsAt(cluster, cluster.alive), () =>
        event(cluster, leader),
      );
      expect([...new Set(all.flatMap(({ errors }) => errors))]).toEqual([]);
      expect(all.flatMap(({ jobs }) => jobs).sort()).toEqual(
        all.flatMap(({ published }) => published).sort(),
      );
    }),
);

test.each(runs(2))(
  "no publish through a gateway to the leader fails in %s: seed %d",
  (_, seed, event) =>
    play(linked(seed, "gateways"), {}, async (cluster) => {
      const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
      const leader = cluster.at(gateway?.remoteName ?? "");
      await elect(cluster, leader);
      await cluster.pause(1500);
      // After a longer outage, the gateway may move to another server.
      expect((await publishDuring(cluster, [0], () => event(cluster, leader, 3100))).length).toBe(
        0,
      );
    }),
);

test.each(runs(2))("no publish from a hub fails in %s: seed %d", (_, seed, event) =>
  play(linked(seed, "leafnodes"), {}, async (cluster, leader) => {
    expect((await publishDuring(cluster, [0], () => event(cluster, leader))).length).toBe(0);
  }),
);

test.each(runs(2))(
  "the copies for a subscriber on the next leader are not stored in %s: seed %d",
  (_, seed, event) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const seen = clientsAt(cluster, othersOf(cluster, leader)).map((client) => {
        const bodies: string[] = [];
        client.subscribe("s.>", ({ body }) => bodies.push(body));
        return bodies;
      });
      await cluster.pause(200);
      void event(cluster, leader);
      await publishAll(cluster, [leader], (client, body) => client.publish("s.a", body));
      expect(seen.map(({ length }) => length)).toEqual([150, 150]);
    }),
);

test("publishes whose reply subjects have no subscriber are stored in a freeze", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    void freeze(cluster, leader);
    await publishAll(cluster, othersOf(cluster, leader), (client, body, count) =>
      client.publish("s.a", body, `nowhere.${count}`),
    );
  }));

test("the first publishes to a subject that an update has added are stored in a freeze", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    await cluster.ask(
      0,
      "$JS.API.STREAM.UPDATE.S",
      { ...stream, subjects: ["s.*", "t"] },
      succeeded,
    );
    await cluster.pause(500);
    void freeze(cluster, leader);
    await publishAll(cluster, othersOf(cluster, leader), (client, body) =>
      client.publish("t", body),
    );
  }));

test.each(seeds(4))(
  "a follower that was cut off pauses no publisher when it returns: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      void cutOff(cluster, (leader + 1) % 3, 3000);
      for (let count = 0; count < 80; count++) {
        expect(await cluster.client((leader + 2) % 3).request("s.a", "", "", 200)).not.toBeNull();
        await cluster.pause(50);
      }
    }),
);

test("core messages on other subjects do not delay the election", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    cluster.client(leader).subscribe(">", () => undefined);
    using _publisher = cluster.simulation.time.every(50, () =>
      cluster.client((leader + 1) % 3).publish("other", ""),
    );
    await cluster.pause(500);
    expect(await pauseAfter(cluster, "losePower")).toBeWithin(1500, 2500);
  }));

test("no publish fails if other requests displace it from the traffic log", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    const [entry = 0, other = 0] = othersOf(cluster, leader);
    const large = "x".repeat(maxLoggedPayloadBytes / 32);
    cluster.client(other).subscribe("service", () => undefined);
    const failed = await publishDuring(cluster, [entry], async () => {
      const frozen = freeze(cluster, leader);
      for (let count = 0; count < 40; count++) {
        await cluster.pause(20);
        cluster.client(entry).publish("service", large, "response");
      }
      await frozen;
    });
    expect(failed.length).toBe(0);
  }));

test.each(seeds(3))(
  "no request through another server fails if the leader stays frozen: seed %d",
  (seed) =>
    play(new StreamCluster(seed), {}, async (cluster, leader) => {
      const clients = clientsAt(cluster, othersOf(cluster, leader));
      const all = await runDuring(cluster, clients, async () => {
        cluster.machine(leader).freeze("running");
        await cluster.pause(5000);
      });
      expect([...new Set(all.flatMap(({ errors }) => errors))]).toEqual([]);
    }),
);

/** The time until a publish is acknowledged that is sent directly after the failure. */
async function pauseAfter(cluster: StreamCluster, failure: "kill" | "losePower"): Promise<number> {
  const { time } = cluster.simulation;
  const leader = await leaderOf(cluster);
  const since = time.monotonicMillis();
  cluster[failure](leader);
  const ack = await cluster.client((leader + 1) % 3).request("s.a", "", "", 5000);
  expect(ack?.body).toStartWith('{"stream":"S","seq"');
  return time.monotonicMillis() - since;
}

test.each([
  ["kill", 1000],
  ["losePower", 5000],
] as const)("a stream with a grace replaces its leader after %s within %d ms", (failure, millis) =>
  play(new StreamCluster(1), {}, async (cluster) => {
    cluster.client(0).publish("s.a", "");
    await cluster.pause(500);
    expect(await pauseAfter(cluster, failure)).toBeWithin(millis - 1500, millis);
  }),
);

test.each([
  ["ends after acknowledged publishes", true, 1500, 2500],
  ["continues in an idle stream", false, 3500, 4500],
] as const)("the grace %s", (_, isBusy, minMillis, maxMillis) =>
  play(new StreamCluster(1), {}, async (cluster) => {
    cluster.client(0).publish("s.a", "");
    using maintenance = spyOn(ElectionGrace.prototype, "maintain");
    await cluster.pause(1500);
    const graces = new Set(maintenance.mock.contexts as ElectionGrace[]);
    for (let seconds = 0; seconds < 2 * maxGraceSeconds; seconds++) {
      await (isBusy && cluster.client(0).request("s.a", ""));
      for (const grace of graces) {
        grace.maintain();
      }
    }
    expect(await pauseAfter(cluster, "losePower")).toBeWithin(minMillis, maxMillis);
  }),
);

for (const hasGrace of [true, false]) {
  test.each(runs(2))(
    `API requests succeed ${hasGrace ? "with" : "without"} a grace in %s: seed %d`,
    (_, seed, event) =>
      play(new StreamCluster(seed), {}, async (cluster, leader) => {
        const client = cluster.client((leader + 1) % 3);
        const creation = JSON.stringify({ stream_name: "S", action: "create", config: {} });
        if (hasGrace) {
          client.publish("s.a", "");
        }
        await cluster.pause(200);
        const outage = event(cluster, leader, hasGrace ? 3700 : 2500);
        const responses = await Promise.all(
          [["CONSUMER.CREATE.S.e", creation], ["CONSUMER.DELETE.S.w"], ["STREAM.PURGE.S"]].map(
            ([subject, body = ""]) => client.request(`$JS.API.${subject}`, body, "", 5000),
          ),
        );
        await outage;
        expect(responses.filter((one) => one?.body.includes('"error"') !== false)).toEqual([]);
      }),
  );
}

test("an outage does not count as a round trip, which would delay the next failover", () =>
  play(new StreamCluster(1), {}, async (cluster, leader) => {
    await freeze(cluster, leader, 35_000);
    await cluster.pause(1000);
    const routes = [...(cluster.server((leader + 1) % 3)?.cluster.mesh.routes ?? [])];
    expect(Math.max(...routes.map(({ connection }) => connection.roundTripMillis))).toBeWithin(
      0,
      500,
    );
  }));

test("a hub repeats the gets that it has sent to a frozen server of a leaf cluster", () =>
  play(linked(1, "leafnodes"), {}, async (cluster, leader) => {
    cluster.machine(leader).freeze("running");
    // A last PING that arrived after the gets would count as a sign of life, and the hub would not
    // probe the link until it sends another message.
    await cluster.pause(50);
    const gets = Array.from({ length: 30 }, () =>
      cluster.client(0).request("$JS.API.DIRECT.GET.S.s.fixed", "", "", 5000),
    );
    expect((await Promise.all(gets)).filter((one) => one?.body !== "fixed")).toEqual([]);
  }));

test.each(seeds(3))(
  "acknowledgements outlast a gateway that ends at the frozen leader: seed %d",
  (seed) =>
    play(linked(seed, "gateways"), {}, async (cluster) => {
      const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
      const leader = cluster.at(gateway?.remoteName ?? "");
      const worker = cluster.client(0);
      const confirmations: Promise<unknown>[] = [];
      await elect(cluster, leader);
      await cluster.pause(6000);
      worker.subscribe("jobs", ({ reply }) =>
        confirmations.push(worker.request(reply, "", "", 5000)),
      );
      worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "1000", "jobs");
      using failures = spyOn(KnownStream.prototype, "failed");
      await publishDuring(cluster, [(leader % 3) + 1], async () => {
        await freeze(cluster, leader, 8000);
        failures.mockClear();
      });
      // When the frozen leader continues, its outdated notices must not pause the other cluster.
      expect(
        failures.mock.contexts.some((one) =>
          cluster
            .server(0)
            ?.holding.holding.known.values()
            .some((known) => known === one),
        ),
      ).toBe(false);
      expect(confirmations.length).toBeGreaterThan(100);
      expect((await Promise.all(confirmations)).filter((one) => one === null).length).toBe(0);
    }),
);

const distantRuns = [75, 150].flatMap((millis) => seeds(2).map((seed) => [millis, seed] as const));

test.each(distantRuns)(
  "with a latency of %d ms, a freeze of almost four seconds loses nothing: seed %d",
  (delayMillis, seed) =>
    play(
      new StreamCluster(seed),
      {},
      async (cluster, leader) => {
        const all = await runDuring(cluster, clientsAt(cluster, cluster.alive), async () => {
          await cluster.pause(500);
          await freeze(cluster, leader, 3900);
        });
        expect((await storedBodies(cluster, cluster.client(0))).slice(1).sort()).toEqual(
          all.flatMap(({ published }) => published).sort(),
        );
      },
      delayMillis,
    ),
);

test.each(distantRuns)(
  "with a latency of %d ms, requests to a dead host succeed after the grace and the election: seed %d",
  (delayMillis, seed) =>
    play(
      linked(seed, "gateways"),
      {},
      async (cluster) => {
        const [gateway] = cluster.server(0)?.gateways.mesh.outbound ?? [];
        const leader = (cluster.at(gateway?.remoteName ?? "") % 3) + 1;
        const subjects = ["s.a", "$JS.API.DIRECT.GET.S.s.fixed", "$JS.API.CONSUMER.INFO.S.w"];
        const timeoutMillis = 4500 + 13 * 2 * delayMillis;
        const responses: Promise<Received | null>[] = [];
        await elect(cluster, leader);
        await cluster.pause(6000);
        cluster.client(leader).publish("s.a", "");
        for (let step = 0; step < 40; step++) {
          if (step === 20) {
            cluster.machine(leader).freeze("running");
          }
          for (const client of clientsAt(cluster, othersOf(cluster, leader))) {
            responses.push(...subjects.map((one) => client.request(one, "", "", timeoutMillis)));
          }
          await cluster.pause(50);
        }
        const all = await Promise.all(responses);
        expect(all.filter((one) => !one?.body || one.body.includes('"error"'))).toEqual([]);
      },
      delayMillis,
    ),
);
