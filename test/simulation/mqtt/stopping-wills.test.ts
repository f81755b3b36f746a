// Tests the wills of a server that stops while its devices reconnect to another one.

import { describe, expect, test } from "bun:test";
import { publishPacket as publish, subscribePacket as subscribe } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { hello, MqttWorld, type Shape, Wire } from "./mqtt-world.ts";

const ids = [0, 1, 2, 3, 4, 5, 6, 7];
/** Devices with even numbers reconnect, each after a longer pause. */
const returns = (id: number): boolean => id % 2 === 0;
const expected = ids.map((id) => (returns(id) ? "here" : "gone"));
const lameDuck = 'lame_duck_grace_period: "1s"\nlame_duck_duration: "30s"';

function arrive(world: MqttWorld, id: number, at: number): Wire {
  const wire = new Wire(world.outside, at);
  const topic = `state/${id}`;
  const fields = { will: { topic, flags: 0x28 }, expiry: id % 4 < 2 ? 0 : 600 };
  wire.send(hello(`d${id}`, fields) + publish(topic, "here", { qos: 1, retain: true }));
  return wire;
}

function payloadsOf(packets: readonly string[], id: number): string[] {
  return packets.filter((one) => one.includes(`state/${id}`)).map((one) => one.slice(-4));
}

async function retained(world: MqttWorld, at: number): Promise<string[]> {
  const packets = await world.say(await world.connect("late", {}, at), subscribe("state/+"));
  return ids.flatMap((id) => payloadsOf(packets, id));
}

/**
 * Connects the devices to server 1, which is then distant from the others. `seen` returns the
 * payloads that a subscriber on server 2 has received since, for each device.
 */
async function withDistantServer(shape: Shape, delayMillis: number) {
  const world = await MqttWorld.start(shape, "", lameDuck);
  const watcher = await world.connect("watcher", {}, 2);
  const devices = ids.map((id) => arrive(world, id, 1));
  await world.run(3000);
  await world.say(watcher, subscribe("state/+"));
  for (const near of [0, 2]) {
    world.servers.simulation.network.link(ip(1), ip(near)).delayMillis = delayMillis;
  }
  const connected = new Map(devices.entries().filter(([id]) => returns(id)));
  const reconnect = (): void => {
    for (const [id, device] of connected) {
      if (device.isClosed && connected.delete(id)) {
        world.outside.timers.after(1 + 60 * id, () => arrive(world, id, 2));
      }
    }
  };
  world.outside.timers.every(5, reconnect);
  const seen = (): string[][] => {
    const packets = watcher.take();
    return ids.map((id) => payloadsOf(packets, id));
  };
  return { world, seen };
}

describe.each(["a cluster", "leaf nodes without JetStream"] as const)("in %s", (shape) => {
  test.each([
    ["stop", 50],
    ["stop", 200],
    ["stop", 400],
    ["lameDuck", 400],
  ] as const)(
    "%s of a server %d ms away leaves only the absent devices offline",
    async (how, delayMillis) => {
      const { world, seen } = await withDistantServer(shape, delayMillis);
      const server = world.servers.at(1);
      void server[how]();
      await world.servers.finish(server.whenStopped, 60_000);
      await world.run(1000);
      expect(await retained(world, 2)).toEqual(expected);
      await world.run(15_000);
      expect(await retained(world, 2)).toEqual(expected);
      expect(seen().filter((_, id) => !returns(id))).toEqual(new Array(4).fill(["gone"]));
    },
  );

  test.each([1000, 1500, 2500])(
    "the other servers publish the wills that a server %d ms away cannot check in time",
    async (delayMillis) => {
      const { world, seen } = await withDistantServer(shape, delayMillis);
      await world.servers.finish(world.servers.at(1).stop());
      await world.run(20_000);
      expect(await retained(world, 2)).toEqual(expected);
      expect(seen().map((payloads) => payloads.at(-1))).toEqual(expected);
    },
  );
});

test("the wills of a cluster that stops all at once are retained when it has started again", async () => {
  const world = await MqttWorld.start("a cluster");
  for (const id of ids) {
    arrive(world, id, id % 3);
  }
  await world.run(3000);
  world.servers.delay(3, 2);
  await world.servers.finish(
    Promise.all(world.fronts.map((at) => world.servers.at(at).stop())),
    8000,
  );
  for (const at of world.fronts) {
    world.servers.start(at);
  }
  await world.run(20_000);
  expect(await retained(world, 0)).toEqual(ids.map(() => "gone"));
});

test("a single server retains the wills of its devices before it stops", async () => {
  const world = await MqttWorld.start("one server");
  for (const id of ids) {
    arrive(world, id, 0);
  }
  await world.run();
  await world.servers.finish(world.servers.at(0).stop());
  world.servers.start(0, 'jetstream { store_dir: "/data" }');
  await world.run(1000);
  const client = world.servers.client(0);
  await world.run();
  const request = { last_by_subj: "$MQTT.rmsgs.state.0" };
  expect(await world.request(client, "$JS.API.STREAM.MSG.GET.$MQTT_rmsgs", request)).toMatchObject({
    message: { data: btoa("gone") },
  });
});

test("a leaf node that shares its session log with no server publishes its wills without its hub", async () => {
  const world = await MqttWorld.start("leaf nodes without JetStream");
  const remote = `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`;
  world.servers.start(3, `jetstream { store_dir: "/data" }\nmqtt { port: 1883 }\n${remote}`);
  await world.run(2000);
  arrive(world, 0, 3);
  const payloads: string[] = [];
  world.servers.client(3).subscribe("state.0", ({ body }) => payloads.push(body));
  await world.run(1000);
  world.servers.kill(0);
  await world.run(1000);
  await world.servers.finish(world.servers.at(3).stop());
  await world.run();
  expect(payloads.at(-1)).toBe("gone");
});
