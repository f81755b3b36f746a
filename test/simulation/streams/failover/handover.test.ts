// Checks that a consumer's pin, flow control, heartbeats and sequences continue at the next leader.

import { expect, spyOn, test } from "bun:test";
import { emptyAccount, unlimitedJetStream } from "../../../../src/config/options/options.ts";
import { StreamHold } from "../../../../src/jetstream/failover/hold/stream-hold.ts";
import { decodeReport } from "../../../../src/jetstream/failover/pulls/copies/receiver-report.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import { isStatus, type Received, type SimulatedClient } from "../../host/simulated-client.ts";
import { leaderOf, prepare, stream } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Scene {
  readonly cluster: StreamCluster;
  readonly leader: number;
  /** A client of a follower. */
  readonly client: SimulatedClient;
}

const changes = {
  "a step-down": ({ cluster, client }: Scene) =>
    cluster.ask(client, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded),
  "a shutdown": ({ cluster, leader }: Scene) => cluster.stop(leader),
  "scaling down": ({ cluster, client }: Scene) =>
    cluster.ask(client, "$JS.API.STREAM.UPDATE.S", { ...stream, num_replicas: 1 }, succeeded),
  "a crash": ({ cluster, leader }: Scene) => cluster.kill(leader),
  "a partition": ({ cluster, leader }: Scene) => cluster.cutOff(leader),
};
const planned = ["a step-down", "a shutdown"] as const;
const all = [...planned, "scaling down", "a crash", "a partition"] as const;

function play(config: object, story: (scene: Scene) => Promise<void>, seed = 71): Promise<void> {
  const cluster = new StreamCluster(seed);
  return cluster.play(async () => {
    await prepare(cluster, {}, config);
    const leader = await leaderOf(cluster);
    await story({ cluster, leader, client: cluster.client((leader + 1) % 3) });
  });
}

async function change(scene: Scene, name: keyof typeof changes): Promise<void> {
  await changes[name](scene);
  await scene.cluster.pause(5000);
}

async function publish({ cluster, client }: Scene, ...bodies: readonly string[]): Promise<void> {
  for (const body of bodies) {
    await cluster.ask(client, "s.job", body, succeeded);
  }
  await cluster.pause(100);
}

function listen(client: SimulatedClient, inbox: string): readonly Received[] {
  const received: Received[] = [];
  client.subscribe(inbox, (message) => received.push(message));
  return received;
}

function pull(client: SimulatedClient, inbox: string, options: object): readonly Received[] {
  const received = listen(client, inbox);
  client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", JSON.stringify(options), inbox);
  return received;
}

const textsOf = (received: readonly Received[]): readonly string[] =>
  received.map(({ body, headers }) => body || headers);
const patient = { ack_wait: 600e9 };

test.each([...all])(
  "a pinned worker keeps its pin after %s, and the standby gets nothing",
  (name) =>
    play(
      {
        ...patient,
        priority_groups: ["g"],
        priority_policy: "pinned_client",
        priority_timeout: 60e9,
      },
      async (scene) => {
        const worker = pull(scene.client, "worker", { batch: 2, group: "g" });
        await publish(scene, "a");
        const standby = pull(scene.client, "standby", { batch: 5, group: "g" });
        await change(scene, name);
        const id = /Nats-Pin-Id: (\w+)/.exec(worker[0]?.headers ?? "")?.[1];
        await publish(scene, "b");
        const later = pull(scene.client, "later", { batch: 1, group: "g", id });
        await publish(scene, "c", "d");
        expect([worker, later, standby].map(textsOf)).toEqual([["a", "b"], ["c"], []]);
        expect(later[0]?.headers).toContain(`Nats-Pin-Id: ${id}`);
      },
    ),
);

test.each([...all])("an ordered consumer continues its sequences after %s", (name) =>
  play(
    {
      durable_name: undefined,
      name: "w",
      ack_policy: "none",
      num_replicas: 1,
      mem_storage: true,
      inactive_threshold: 300e9,
    },
    async (scene) => {
      const received = pull(scene.client, "in", { batch: 100, expires: 60e9 });
      await publish(scene, "a", "b");
      await change(scene, name);
      await publish(scene, "c");
      expect(received.map(({ body, reply }) => `${body} ${reply.split(".").at(-3)}`)).toEqual([
        "a 1",
        "b 2",
        "c 3",
      ]);
    },
  ),
);

test.each([...all])("two requests with one reply subject get exactly their rest after %s", (name) =>
  play(patient, async (scene) => {
    const finished = pull(scene.client, "finished", { batch: 1, expires: 60e9 });
    await publish(scene, "0");
    const received = pull(scene.client, "in", { batch: 2, expires: 60e9 });
    scene.client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "3", "in");
    await publish(scene, "a", "b");
    await change(scene, name);
    await publish(scene, ..."cdefgh");
    expect([finished, received].map(textsOf)).toEqual([["0"], [..."abcde"]]);
  }),
);

test.each([...planned])(
  "a push consumer still waits for its flow control response after %s",
  (name) =>
    play(
      { ack_policy: "none", deliver_subject: "out", flow_control: true, idle_heartbeat: 60e9 },
      async (scene) => {
        const received = listen(scene.client, "out");
        const count = (): number => received.filter((one) => !isStatus(one)).length;
        await publish(scene, ...Array.from({ length: 30 }, () => "x".repeat(100_000)));
        const [before, request] = [count(), received.find(isStatus)];
        await change(scene, name);
        expect(count()).toBe(before);
        scene.client.publish(request?.reply ?? "", "");
        await scene.cluster.pause(500);
        expect(count()).toBeGreaterThan(before);
      },
    ),
);

test("a client of a leader that was cut off is served when the partition ends", () =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const received = pull(cluster.client(leader), "in", { batch: 3 });
    await publish(scene, "a");
    await change(scene, "a partition");
    cluster.simulation.network.healAll();
    await cluster.pause(8000);
    await publish(scene, ..."bcde");
    expect(textsOf(received)).toEqual([..."abc"]);
  }));

test.each(["a shutdown", "a crash"] as const)(
  "a client of the leader that reconnects elsewhere after %s is served",
  (name) =>
    play(patient, async (scene) => {
      const { cluster, leader } = scene;
      const client = cluster.client(leader);
      Object.assign(client, { server: scene.client.server, reconnectMillis: 2000 });
      const received = pull(client, "in", { batch: 3 });
      await publish(scene, "a");
      const changed = change(scene, name);
      while (client.isConnected) {
        await cluster.pause(1);
      }
      await publish(scene, ..."bcde");
      await changed;
      expect(textsOf(received)).toEqual([..."abc"]);
    }),
);

test("a former leader that returns after a second change does not double a request", () =>
  play(patient, async (scene) => {
    const received = pull(scene.client, "in", { batch: 3 });
    await publish(scene, "a");
    await change(scene, "a partition");
    await change(scene, "a step-down");
    scene.cluster.simulation.network.healAll();
    await scene.cluster.pause(8000);
    await publish(scene, ..."bcdef");
    expect(textsOf(received)).toEqual([..."abc"]);
  }));

test.each([1, 2])(
  "a former leader that returns after %d more changes does not revive a finished request",
  (count) =>
    play(patient, async (scene) => {
      const received = pull(scene.client, "in", { batch: 3 });
      await publish(scene, "a");
      await change(scene, "a partition");
      await publish(scene, "b", "c");
      for (let done = 0; done < count; done++) {
        await change(scene, "a step-down");
      }
      scene.cluster.simulation.network.healAll();
      await scene.cluster.pause(20_000);
      await publish(scene, ..."def");
      expect(textsOf(received)).toEqual([..."abc"]);
    }),
);

/** Cuts the leader off while a request is open, and lets its successor finish that request. */
async function finishAtSuccessor(
  scene: Scene,
): Promise<{ received: readonly Received[]; successor: number }> {
  const { cluster, client } = scene;
  const received = pull(client, "in", { batch: 3 });
  await publish(scene, "a");
  await change(scene, "a partition");
  await publish(scene, "b", "c");
  return { received, successor: await leaderOf(cluster, client) };
}

test.each([
  ["a crash", 0],
  ["a crash", 1],
  ["a partition", 0],
  ["a partition", 1],
] as const)(
  "a former leader does not revive a finished request after %s that follows %d step-downs",
  (name, stepDowns) =>
    play(patient, async (scene) => {
      const { cluster, client, leader } = scene;
      const { received, successor } = await finishAtSuccessor(scene);
      const failing = stepDowns === 0 ? successor : 3 - leader - successor;
      if (stepDowns > 0) {
        await change(scene, "a step-down");
      }
      Object.assign(client, {
        server: cluster.client(3 - leader - failing).server,
        reconnectMillis: 100,
      });
      cluster.simulation.network.healAll();
      await change({ ...scene, leader: failing }, name);
      await cluster.pause(20_000);
      cluster.simulation.network.healAll();
      await cluster.pause(20_000);
      await publish(scene, ..."def");
      expect(textsOf(received)).toEqual([..."abc"]);
    }),
);

test.each(
  [1, 2].flatMap((follower) => [
    [follower, 100, 1600],
    [follower, 100, 6000],
    [follower, 3500, 500],
    [follower, 6000, 2000],
  ]),
)(
  "a request to follower %d is served once if the leader is frozen for %d ms before it and %d ms after",
  (follower, beforeMillis, afterMillis) =>
    play(patient, async (scene) => {
      const { cluster, leader } = scene;
      cluster.machine(leader).freeze("running");
      await cluster.pause(beforeMillis);
      const received = pull(cluster.client((leader + follower) % 3), "in", { batch: 2 });
      await cluster.pause(afterMillis);
      cluster.machine(leader).thaw();
      await cluster.pause(8000);
      await publish(scene, ..."abcde");
      expect(textsOf(received)).toEqual([..."ab"]);
    }),
);

// The seed decides whether a leader that continues first reads the request, or that it has been
// replaced.
test.each([71, 72, 73, 74].flatMap((seed) => [1500, 3000, 0].map((millis) => [millis, seed])))(
  "a request to a leader that is frozen for %d ms (0 is a crash) is served once if its subscriber moves, with seed %d",
  (millis, seed) =>
    play(
      patient,
      async (scene) => {
        const { cluster, leader, client } = scene;
        cluster.machine(leader).freeze("running");
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "in");
        await cluster.pause(100);
        const received = listen(cluster.client((leader + 2) % 3), "in");
        await cluster.pause(millis);
        if (millis === 0) {
          cluster.kill(leader);
        } else {
          cluster.machine(leader).thaw();
        }
        await cluster.pause(8000);
        await publish(scene, ..."abcde");
        expect(textsOf(received)).toEqual([..."ab"]);
      },
      seed,
    ),
);

test("a crash does not revive a request that was finished after its subscriber had moved", () =>
  play(patient, async (scene) => {
    const { cluster, leader, client } = scene;
    const received = listen(cluster.client((leader + 2) % 3), "in");
    await cluster.pause(100);
    client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "in");
    await publish(scene, "a", "b");
    await cluster.pause(2000);
    await change(scene, "a crash");
    await publish(scene, ..."cde");
    expect(textsOf(received)).toEqual([..."ab"]);
  }));

test.each([71, 72, 73])(
  "a transferee that has missed all reports gets another replica's copy, with seed %d",
  (seed) =>
    play(
      patient,
      async (scene) => {
        const { cluster, leader, client } = scene;
        const { sendToReplica } = ReplicaGroup.prototype;
        const received = pull(cluster.client(leader), "in", { batch: 2 });
        using _sent = spyOn(ReplicaGroup.prototype, "sendToReplica").mockImplementation(function (
          this: ReplicaGroup,
          kind,
          to,
          bytes,
        ) {
          if (decodeReport(bytes, 0)?.kind !== "report") {
            sendToReplica.call(this, kind, to, bytes);
          }
        });
        const forwarded = pull(client, "forwarded", { batch: 2 });
        await cluster.pause(100);
        await change(scene, "a step-down");
        await publish(scene, ..."abcdef");
        expect([received.length, forwarded.length]).toEqual([2, 2]);
      },
      seed,
    ),
);

test("a successor that restarts and is elected again does not revive a finished request", async () => {
  let reelections = 0;
  for (let seed = 71; seed < 77; seed++) {
    await play(
      patient,
      async (scene) => {
        const { cluster, client } = scene;
        const { received, successor } = await finishAtSuccessor(scene);
        cluster.kill(successor);
        cluster.start(successor);
        cluster.cutOff(scene.leader);
        if (seed % 2 === 0) {
          // The restarted server votes at once, so the third one wins unless it is a little late.
          const third = cluster.machine(3 - scene.leader - successor);
          await cluster.pause(50);
          third.freeze("stopped");
          await cluster.pause(400);
          third.thaw();
        }
        await cluster.pause(8000);
        reelections += Number((await leaderOf(cluster, client)) === successor);
        cluster.simulation.network.healAll();
        await cluster.pause(20_000);
        await publish(scene, ..."def");
        expect(textsOf(received)).toEqual([..."abc"]);
      },
      seed,
    );
  }
  expect(reelections).toBeGreaterThan(0);
});

test("a request that expires during a long freeze of the leader gets one status", () =>
  play(patient, async ({ cluster, leader, client }) => {
    const received = pull(client, "in", { batch: 2, expires: 5e9 });
    await cluster.pause(100);
    cluster.machine(leader).freeze("running");
    await cluster.pause(12_000);
    cluster.machine(leader).thaw();
    await cluster.pause(8000);
    expect(textsOf(received)).toEqual([expect.stringContaining("408")]);
  }));

test("requests are answered promptly after all servers were frozen", () =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const client = cluster.client(leader);
    const machines = cluster.alive.map((at) => cluster.machine(at));
    await cluster.pause(100);
    for (const machine of machines) {
      machine.freeze("running");
    }
    const polled = pull(client, "polled", { batch: 1, no_wait: true });
    const received = pull(client, "in", { batch: 2 });
    await cluster.pause(3000);
    for (const machine of machines) {
      machine.thaw();
    }
    await cluster.pause(200);
    await publish(scene, ..."abc");
    expect([polled, received].map(textsOf)).toEqual([[expect.stringContaining("404")], [..."ab"]]);
  }));

// The seed decides whether the leader first reads the request, or the subscription of its
// successor.
test.each([71, 72, 73, 74, 75, 76, 77, 78])(
  "a second request of a frozen leader's client is served once, with seed %d",
  (seed) =>
    play(
      patient,
      async (scene) => {
        const { cluster, leader } = scene;
        const client = cluster.client(leader);
        const received = pull(client, "in", { batch: 2 });
        await cluster.pause(100);
        cluster.machine(leader).freeze("running");
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "3", "in");
        await cluster.pause(seed % 2 === 0 ? 6000 : 2500);
        cluster.machine(leader).thaw();
        await cluster.pause(8000);
        await publish(scene, ..."abcdefghi");
        expect(textsOf(received)).toEqual([..."abcde"]);
      },
      seed,
    ),
);

test.each([[[1]], [[3]], [[1, 2]]])(
  "a crash keeps a request from before a reconnection, and later ones for %j messages",
  (batches) =>
    play(patient, async (scene) => {
      const { cluster, leader } = scene;
      const entry = (leader + 2) % 3;
      const client = cluster.client(entry);
      Object.assign(client, { server: scene.client.server, reconnectMillis: 100 });
      const received = pull(client, "in", { batch: 2 });
      await cluster.pause(100);
      cluster.kill(entry);
      await cluster.start(entry);
      await cluster.pause(5000);
      for (const batch of batches) {
        client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", `${batch}`, "in");
      }
      await cluster.pause(2000);
      await change(scene, "a crash");
      await publish(scene, ..."abcdefghi");
      expect(received).toHaveLength(batches.reduce((sum: number, batch) => sum + batch, 2));
    }),
);

test("a successor that is cut off passes on a newer request with a continued reply subject", () =>
  play(patient, async (scene) => {
    const { cluster, client } = scene;
    const { received, successor } = await finishAtSuccessor(scene);
    const entry = (scene.leader + 1) % 3;
    if (successor !== entry) {
      await change(scene, "a step-down");
    }
    cluster.simulation.network.healAll();
    cluster.cutOff(entry);
    client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "in");
    await cluster.pause(20_000);
    cluster.simulation.network.healAll();
    await cluster.pause(20_000);
    await publish(scene, ..."defg");
    expect(textsOf(received)).toEqual([..."abcde"]);
  }));

test.each([20, 60])("a client of a leader that was cut off for %d s is still served", (seconds) =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const received = pull(cluster.client(leader), "in", {
      batch: 3,
      expires: 400e9,
      idle_heartbeat: 5e9,
    });
    await publish(scene, "a");
    cluster.cutOff(leader);
    await cluster.pause(seconds * 1000);
    cluster.simulation.network.healAll();
    await cluster.pause(20_000);
    await publish(scene, ..."bcde");
    expect(textsOf(received.filter((one) => !isStatus(one)))).toEqual([..."abc"]);
  }),
);

test.each([
  [0, 0],
  [5, 0],
  [5, 1],
  [50, 0],
  [50, 2],
  [8000, 0],
  [8000, 1],
])("requests continue after all servers stop %d ms apart, from the leader + %d", (millis, first) =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const received = pull(scene.client, "in", { batch: 3, expires: 120e9 });
    await publish(scene, "a");
    const stops: Promise<void>[] = [];
    for (const at of [0, 1, 2]) {
      stops.push(cluster.stop((leader + first + at) % 3));
      await cluster.pause(millis);
    }
    await Promise.all(stops);
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.pause(8000);
    await publish(scene, ..."bcdef");
    expect(textsOf(received)).toEqual([..."abc"]);
  }),
);

test("a former leader's own hold does not refuse the requests that it passes on", () =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const received = pull(scene.client, "in", { batch: 3 });
    await publish(scene, "a");
    await change(scene, "a partition");
    await cluster.pause(8000);
    // The successor's subscription interest arrives before its notice.
    using forward = spyOn(StreamHold.prototype, "forward").mockReturnValue();
    cluster.simulation.network.healAll();
    await cluster.pause(12_000);
    const holds = [...forward.mock.contexts] as StreamHold[];
    forward.mockRestore();
    for (const hold of holds) {
      hold.forward();
    }
    await publish({ ...scene, client: cluster.client(leader) }, ..."bcde");
    expect(textsOf(received)).toEqual([..."abc"]);
  }));

test("a request with the largest durations continues after a crash", () =>
  play(patient, async (scene) => {
    const received = listen(scene.client, "in");
    const body = `{"batch":2,"expires":${2n ** 63n - 1n},"idle_heartbeat":${2n ** 62n - 1n}}`;
    scene.client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", body, "in");
    await publish(scene, "a");
    await change(scene, "a crash");
    await publish(scene, "b", "c");
    expect(textsOf(received)).toEqual(["a", "b"]);
  }));

test.each(["leader", "follower"])(
  "a client that is slow to reconnect after its %s stops misses no delivery, and a repeated request is served once",
  (role) =>
    play(patient, async (scene) => {
      const { cluster, leader } = scene;
      const at = role === "leader" ? leader : (leader + 2) % 3;
      const client = cluster.client(at);
      Object.assign(client, { server: scene.client.server, reconnectMillis: 4000 });
      const one = { batch: 1, expires: 60e9, idle_heartbeat: 30e9 };
      const received = [
        pull(client, "_INBOX.many", { batch: 3 }),
        pull(client, "_INBOX.single", one),
      ];
      await cluster.pause(100);
      void cluster.stop(at);
      while (client.isConnected) {
        await cluster.pause(1);
      }
      await publish(scene, ..."abcdef");
      while (!client.isConnected) {
        await cluster.pause(1);
      }
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", JSON.stringify(one), "_INBOX.single");
      await cluster.pause(1000);
      expect(received.flatMap(textsOf).sort()).toEqual([..."abcd"]);
    }),
);

test.each([
  [{}, "408 Request Timeout\r\nNats-Pending-Messages: 2"],
  [{ ack_policy: "none" }, "404 No Messages"],
  [{ num_replicas: 1 }, "404 No Messages"],
])(
  "a partly served no_wait request of a consumer with %j ends as in nats-server",
  (config, status) =>
    play(config, async (scene) => {
      for (const expires of [0, 5e9]) {
        await publish(scene, "a");
        const received = pull(scene.client, `in${expires}`, { batch: 3, no_wait: true, expires });
        await scene.cluster.pause(200);
        expect(textsOf(received)).toEqual(["a", expect.stringContaining(status)]);
      }
    }),
);

test("a no_wait request that has waited long for a leader gets a status and no message", () =>
  play(patient, async (scene) => {
    const { cluster, leader, client } = scene;
    await publish(scene, "a");
    cluster.kill(leader);
    cluster.kill((leader + 2) % 3);
    await cluster.pause(100);
    const received = pull(client, "in", { batch: 1, no_wait: true });
    await cluster.pause(1000);
    cluster.start(leader);
    await cluster.pause(3000);
    expect(textsOf(received)).toEqual([expect.stringContaining("408 Request Timeout")]);
  }));

test.each([
  ["stop", "leader", 500],
  ["stop", "follower", 500],
  ["stop", "leader", 6000],
  ["stop", "follower", 6000],
  ["kill", "leader", 3000],
  ["kill", "follower", 3000],
] as const)(
  "a request through an imported API gets one status after a %s of its entry server, the %s, and %d ms",
  async (event, role, reconnectMillis) => {
    const cluster = new StreamCluster(71, []);
    const api = {
      kind: "service",
      subject: "$JS.API.CONSUMER.MSG.NEXT.S.w",
      allowTrace: false,
    } as const;
    const offer = {
      ...api,
      accounts: [],
      accountTokenPosition: 0,
      responseType: "stream",
      thresholdMillis: null,
      latency: null,
    } as const;
    const account = (name: string) => ({
      ...emptyAccount(name),
      users: [{ name, password: name, nkey: null, permissions: null, allowedConnectionTypes: [] }],
    });
    const accounts = [
      { ...account("A"), jetStream: unlimitedJetStream, exports: [offer] },
      {
        ...account("B"),
        imports: [{ ...api, to: null, prefix: null, share: false, account: "A" }],
      },
    ];
    await cluster.play(async () => {
      for (const at of [0, 1, 2]) {
        cluster.start(at, { accounts: [...cluster.options(at).accounts, ...accounts] });
      }
      await prepare(cluster, {}, patient, cluster.user(0, "A"));
      const leader = await leaderOf(cluster, cluster.user(0, "A"));
      const at = role === "leader" ? leader : (leader + 2) % 3;
      const [client, worker] = [cluster.user((leader + 1) % 3, "A"), cluster.user(at, "B")];
      await cluster.pause(200);
      Object.assign(worker, {
        server: client.server,
        reconnectMillis,
      });
      const received = [
        pull(worker, "_INBOX.done", { batch: 1 }),
        pull(worker, "_INBOX.open", { batch: 3, expires: 60e9 }),
      ];
      await publish({ cluster, leader, client }, "a", "b");
      received.push(listen(worker, "custom.0123456789abcdefghijkl.*"));
      worker.publish(api.subject, "4", "custom.0123456789abcdefghijkl.1");
      if (event === "kill") {
        // The leader must not take this subscriber for the worker.
        listen(cluster.user((leader + 1) % 3, "B"), ">");
      }
      await cluster.pause(100);
      await cluster[event](at);
      await cluster.pause(6000);
      await publish({ cluster, leader, client }, "c");
      expect(received.map(textsOf)).toEqual([
        ["a"],
        ["b", expect.stringContaining("408 Request Timeout\r\nNats-Pending-Messages: 2")],
        [expect.stringContaining("409 Server Shutdown\r\nNats-Pending-Messages: 4")],
      ]);
    });
  },
);

test.each([
  ["the leader", 0, {}],
  ["a follower", 1, { expires: 120e9, idle_heartbeat: 5e9 }],
])("a request of a client of %s continues after all servers lose power", (_of, offset, options) =>
  play(patient, async (scene) => {
    const { cluster, leader } = scene;
    const client = cluster.client((leader + offset) % 3);
    const finished = pull(client, "finished", { batch: 1, ...options });
    const open = pull(client, "open", { batch: 3, ...options });
    await cluster.pause(3500);
    await publish(scene, "a", "b");
    for (let crashes = 0; crashes < 2; crashes++) {
      await cluster.pause(3500);
      for (const at of [0, 1, 2]) {
        cluster.losePower(at);
      }
      for (const at of [0, 1, 2]) {
        cluster.start(at);
      }
      await cluster.pause(5000);
    }
    await publish({ ...scene, client }, ..."cdef");
    await cluster.pause(1000);
    expect(textsOf(finished)).toEqual(["a"]);
    expect(textsOf(open.filter((one) => !isStatus(one)))).toEqual([..."bcd"]);
  }),
);

test("the requests of a slowly reconnecting client outlast the restart of an unreplicated stream", () =>
  play(patient, async (scene) => {
    const { cluster } = scene;
    await change(scene, "scaling down");
    const at = await leaderOf(cluster);
    const [worker, client] = [cluster.client(at), cluster.client((at + 1) % 3)];
    const received = [0, 60e9].map((expires) =>
      pull(worker, `_INBOX.${expires}`, { batch: 1, expires }),
    );
    await cluster.pause(200);
    Object.assign(worker, { server: client.server, reconnectMillis: 6000 });
    await cluster.stop(at);
    cluster.start(at);
    await cluster.pause(8000);
    await publish({ ...scene, client }, ..."abc");
    expect(received.flatMap(textsOf).sort()).toEqual([..."ab"]);
  }));

test.each([71, 72, 73, 74])(
  "a leader that continues does not repeat the overlapping requests of a client that had moved, with seed %d",
  (seed) =>
    play(
      patient,
      async (scene) => {
        const { cluster, leader } = scene;
        const worker = cluster.roamingClient((leader + 2) % 3);
        const pullAgain = (): void => worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "in");
        await cluster.pause(100);
        const received = pull(worker, "in", { batch: 3 });
        await cluster.pause(100);
        worker.moveTo(scene.client.server);
        await cluster.pause(6000);
        pullAgain();
        await cluster.pause(100);
        cluster.machine(leader).freeze("running");
        for (const millis of [3500, 500]) {
          pullAgain();
          await cluster.pause(millis);
        }
        cluster.machine(leader).thaw();
        await cluster.pause(8000);
        await publish(scene, ..."abcdefghijklmnop");
        expect(received).toHaveLength(9);
      },
      seed,
    ),
);
