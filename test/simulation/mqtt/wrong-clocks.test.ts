// One server's wrong clock does not change when the sessions of a cluster expire.

import { expect, test } from "bun:test";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { fourBytes, type Hello, MqttWorld } from "./mqtt-world.ts";

const kept: Hello = { level: 5, expiry: 30 };
const message = publishPacket("data", "m", { level: 5, qos: 1 });

test.each([86_400_000, -86_400_000])(
  "a session lasts its time with an offset of %i ms",
  async (offset) => {
    const world = await MqttWorld.start("a cluster");
    const devices = [
      ["a", 0],
      ["b", 1],
      ["late", 1],
    ] as const;
    await world.run(1000);
    world.servers.simulation.machine(ip(1)).wallOffsetMillis = offset;
    for (const [id, at] of devices) {
      await world.say(await world.connect(id, kept, at), subscribePacket("data", 1, 5), "\xe0\0");
    }
    await world.say(await world.connect("from", { level: 5 }, 1), message);
    await world.run(15_000);
    expect((await world.connect("a", kept, 1)).take()).toEqual([message]);
    expect((await world.connect("b", kept, 0)).take()).toEqual([message]);
    await world.run(20_000);
    expect((await world.connect("late", kept, 0)).take()).toEqual([]);
  },
);

test("without a majority, a delayed will follows the clock of its own server", async () => {
  const world = await MqttWorld.start("a cluster");
  for (const at of world.fronts) {
    world.servers.kill(at);
  }
  for (const at of world.fronts) {
    world.servers.simulation.machine(ip(at)).wallOffsetMillis = -at * 7_200_000;
    world.servers.start(at, world.config(at, ""));
  }
  await world.run(5000);
  const watcher = await world.connect("watcher", {}, 0);
  await world.say(watcher, subscribePacket("will"));
  const will = { topic: "will", properties: `\x18${fourBytes(5)}` };
  (await world.connect("device", { ...kept, will }, 0)).drop();
  await world.run(4000);
  expect(watcher.take()).toEqual([]);
  await world.run(2000);
  expect(watcher.take()).toEqual([publishPacket("will", "gone")]);
});
