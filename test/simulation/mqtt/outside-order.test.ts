// Tests the order of messages that enter a cluster at a server without an MQTT listener.

import { expect, test } from "bun:test";
import { subscribePacket } from "../../support/raw-mqtt.ts";
import { connect, dial } from "../../unit/config/key-effects/probe.ts";
import { MqttWorld } from "./mqtt-world.ts";

test("a persistent session gets one publisher's messages in order, on all of its topics", async () => {
  const world = await MqttWorld.start("a cluster");
  const { servers } = world;
  await servers.finish(servers.at(0).stop());
  servers.start(0, world.config(0, "").replace("mqtt { port: 1883\n }", ""));
  await world.run(5000);
  await world.say(await world.connect("other", { expiry: 600 }, 2), subscribePacket("b", 1));
  const device = await world.connect("device", { expiry: 600 }, 1);
  await world.say(device, subscribePacket("a", 1), subscribePacket("b", 1));
  const numbers = Array.from({ length: 40 }, (_, at) => String(10 + at));
  const block = "NATS/1.0\r\nNmqtt-Pub: 1\r\n\r\n";
  const publishes = numbers.map(
    (text, at) => `HPUB ${"ab"[at % 2]} ${block.length} ${block.length + 2}\r\n${block}${text}\r\n`,
  );
  await dial(servers, 4222).follow(servers, [
    100,
    connect({ headers: true }),
    publishes.join(""),
    1000,
  ]);
  expect(device.take().map((one) => one.slice(-2))).toEqual(numbers);
});
