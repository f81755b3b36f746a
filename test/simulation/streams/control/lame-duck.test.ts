// Tests that a server in lame duck mode serves its streams until its clients are gone, takes on no
// new work, and exits before its supervisor kills it.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { defaultOptions } from "../../../../src/config/options/options.ts";
import { maxInputMillis } from "../../../../src/server/shutdown-waits.ts";
import { publishPacket, subscribePacket } from "../../../support/raw-mqtt.ts";
import { SimulatedClient } from "../../host/simulated-client.ts";
import { ack, MqttWorld } from "../../mqtt/mqtt-world.ts";
import { TierWorld } from "../../tier/tier-world.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { addressOf, StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

interface Placed {
  readonly cluster: { readonly leader: string };
}

async function api(cluster: StreamCluster, subject: string, body: object = {}): Promise<Placed> {
  return JSON.parse(await cluster.ask(0, `$JS.API.${subject}`, body, success));
}

async function leaderOf(cluster: StreamCluster, stream: string): Promise<number> {
  return cluster.at((await api(cluster, `STREAM.INFO.${stream}`)).cluster.leader);
}

async function enterLameDuckMode(cluster: StreamCluster, at: number): Promise<void> {
  cluster.administrator(at);
  await cluster.pause(100);
  cluster.server(at)?.lameDuck();
  await cluster.pause(1000);
}

test.each([
  ["a standalone server", (): StreamCluster => StreamCluster.standalone(1)],
  ["a cluster member", (): StreamCluster => new StreamCluster(1)],
])("%s serves its unreplicated stream during the grace period", (_name, begin) => {
  const cluster = begin();
  return cluster.play(async () => {
    const host = await createBucket(cluster, {});
    await enterLameDuckMode(cluster, host);
    const client = cluster.client(host);
    for (let sequence = 1; sequence <= 8; sequence++) {
      expect((await client.request("k.a", "x"))?.body).toContain(`"seq":${sequence}`);
      await cluster.pause(1000);
    }
    const consumer = JSON.stringify({ stream_name: "S", config: { durable_name: "w" } });
    expect((await client.request("$JS.API.CONSUMER.CREATE.S.w", consumer))?.body).toContain(
      '"num_pending":8',
    );
    await cluster.server(host)?.whenStopped;
    cluster.start(host);
    expect(await cluster.ask(host, "k.a", "x", success)).toContain('"seq":9');
  });
});

describe.each([0, 1, 2])("while server %d is in lame duck mode", (duck) => {
  test("new streams are placed as if it were offline", () => {
    const cluster = new StreamCluster(1, []);
    for (const at of [0, 1, 2]) {
      cluster.start(at, { serverTags: [`n${at}`] });
    }
    return cluster.play(async () => {
      await untilHealthy(cluster);
      await enterLameDuckMode(cluster, duck);
      const leaders = new Set<number>();
      for (const [index, replicas] of [1, 1, 1, 1, 3, 3, 3].entries()) {
        await api(cluster, `STREAM.CREATE.N${index}`, {
          name: `N${index}`,
          num_replicas: replicas,
        });
        leaders.add(await leaderOf(cluster, `N${index}`));
      }
      expect([...leaders].sort()).toEqual([0, 1, 2].filter((at) => at !== duck));
      const pinned = JSON.stringify({ name: "P", placement: { tags: [`n${duck}`] } });
      const refusal = await cluster.client(duck).request("$JS.API.STREAM.CREATE.P", pinned);
      expect(refusal?.body).toContain("peer offline");
    });
  });

  test("it leads nothing, even if a step-down prefers it, and leads again after its restart", () => {
    const cluster = new StreamCluster(1);
    const preferred = { placement: { preferred: cluster.options(duck).serverName } };
    return cluster.play(async () => {
      if ((await createBucket(cluster, { num_replicas: 3 })) !== duck) {
        await api(cluster, "STREAM.LEADER.STEPDOWN.S", preferred);
        await cluster.pause(1000);
      }
      await enterLameDuckMode(cluster, duck);
      const { engine } = cluster.server(duck)?.jetStream ?? {};
      let hasLed = false;
      {
        using _ = cluster.simulation.time.every(5, () => {
          hasLed ||= engine?.cluster?.leads("$G", "S") !== false;
        });
        for (const request of [{}, preferred, {}, preferred]) {
          await api(cluster, "STREAM.LEADER.STEPDOWN.S", request);
          await cluster.pause(1000);
        }
      }
      expect(hasLed).toBe(false);
      await cluster.stop(duck);
      cluster.start(duck);
      await untilHealthy(cluster);
      await api(cluster, "STREAM.LEADER.STEPDOWN.S", preferred);
      await cluster.pause(2000);
      expect(await leaderOf(cluster, "S")).toBe(duck);
    });
  });
});

test("a server in lame duck mode still votes, and fails its readiness check", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3 });
    const [duck, other] = [(leader + 1) % 3, (leader + 2) % 3];
    await enterLameDuckMode(cluster, duck);
    expect(await healthOf(cluster, duck)).toContain("lame duck mode");
    expect(await healthOf(cluster, duck, { "js-server-only": true })).toContain("lame duck mode");
    expect(await healthOf(cluster, duck, { "js-enabled-only": true })).toBe("ok");
    cluster.kill(leader);
    await cluster.pause(3000);
    expect((await cluster.client(duck).request("k.a", "x"))?.body).toContain('"seq":1');
    expect(cluster.server(other)?.jetStream.engine?.cluster?.leads("$G", "S")).toBe(true);
  });
});

const unit = readFileSync(new URL("../../../../deploy/midge.service", import.meta.url), "utf8");

test.each([
  ["the Helm chart", 30_000, 60_000],
  [
    "the systemd unit",
    defaultOptions.lameDuckDurationMillis,
    1000 * Number(/^TimeoutStopSec=(\d+)$/m.exec(unit)?.[1]),
  ],
])(
  "the stop fits the time of %s, despite a stalled bucket, a frozen peer and stuck readers",
  (_name, lameDuckDurationMillis, allowedMillis) => {
    const world = TierWorld.of(3);
    const { cluster, bucket } = world;
    const { time, network } = cluster.simulation;
    return cluster.play(async () => {
      await world.create();
      await api(cluster, "STREAM.CREATE.R", { name: "R", num_replicas: 3 });
      const duck = await leaderOf(cluster, "S");
      cluster.reload(duck, { lameDuckDurationMillis });
      const outside = cluster.simulation.machine("10.0.2.1").begin();
      const server = { host: addressOf(duck), port: 4222 };
      // With fewer clients, lame duck mode ends long before its duration.
      const readers = Array.from(
        { length: lameDuckDurationMillis / 1000 },
        (_, index) => new SimulatedClient(`reader${index}`, { ...outside, server }),
      );
      const stuck = readers.slice(-2);
      for (const reader of stuck) {
        reader.subscribe("flood", () => undefined);
      }
      await cluster.pause(100);
      for (const reader of stuck) {
        reader.stopReading();
      }
      bucket.onRequest = () => "stall";
      using _traffic = time.every(200, () => {
        for (const subject of ["s.0", "R", "flood"]) {
          cluster.client((duck + 1) % 3).publish(subject, "x".repeat(1000));
        }
      });
      await cluster.pause(2000);
      network.cut(addressOf(duck), addressOf((duck + 2) % 3));
      const beganMillis = time.monotonicMillis();
      cluster.server(duck)?.lameDuck();
      await cluster.server(duck)?.whenStopped;
      const uploads = cluster.complaintsOf(duck).filter((line) => line.includes("tiered stream"));
      expect(uploads).toEqual([expect.stringContaining("stops before the backlog")]);
      // A reader that is slow, but not stuck, can add one write deadline, and a stalled publisher
      // the wait for its input.
      expect(time.monotonicMillis() - beganMillis).toBeWithin(
        0.75 * lameDuckDurationMillis,
        allowedMillis - defaultOptions.writeDeadlineMillis - maxInputMillis,
      );
    });
  },
);

test.each(["one server", "a cluster"] as const)(
  "the MQTT sessions of %s are served during the grace period",
  async (shape) => {
    const world = await MqttWorld.start(shape);
    const device = await world.connect("device", { expiry: 60 }, 0);
    await world.say(device, subscribePacket("a", 1));
    world.servers.at(0).lameDuck();
    await world.run(5000);
    const received = await world.say(device, publishPacket("a", "x", { qos: 1, id: 7 }));
    expect(received.toSorted()).toEqual([publishPacket("a", "x", { qos: 1 }), ack(0x40, 7)]);
    await world.servers.finish(world.servers.at(0).whenStopped);
    await world.run();
    expect(device.isClosed).toBe(true);
  },
);
