// Tests that the MQTT sessions in the store of an earlier release resume.
// test/support/write-release-store.ts generated it.

import { expect, test } from "bun:test";
import {
  byteText,
  field,
  publishPacket as publish,
  publishIn,
  subscribePacket,
} from "../../support/raw-mqtt.ts";
import { readFixture, writtenMillisOf } from "../../support/release-fixtures.ts";
import { ip } from "../cluster/configured-servers.ts";
import { ack, MqttWorld } from "./mqtt-world.ts";

async function startOnOldStore(more = "", fixture = "8ef10403-mqtt"): Promise<MqttWorld> {
  const world = await MqttWorld.start("one server");
  const { simulation } = world.servers;
  const machine = simulation.machine(ip(0));
  world.servers.kill(0);
  machine.wallOffsetMillis = writtenMillisOf(fixture) + 60_000 - simulation.time.wallMillis();
  for (const [name, bytes] of await readFixture(fixture)) {
    machine.disk.makeDirectory(`/${name.slice(0, name.lastIndexOf("/"))}`);
    machine.disk.openFile(`/${name}`, "create").write(bytes, 0, bytes.length, 0);
  }
  world.servers.start(0, `${world.config(0, "").replace("/data", "/one")}\n${more}`);
  await world.run(1000);
  return world;
}

test("a session that was stored without a user belongs to the first one who may resume it", async () => {
  const user = (name: string, subjects: string): string =>
    `{ user: ${name}, password: ${name}, permissions: { subscribe: [${subjects}], confined: true } }`;
  const users = [user("bob", "other"), user("ann", '">"'), user("eve", '">"')];
  const world = await startOnOldStore(`authorization { users: [${users}] }`);
  const results: unknown[] = [];
  for (const name of ["bob", "ann", "eve", "ann"]) {
    results.push((await world.connect("classic", { user: name, expiry: 60 })).connack);
  }
  const [resumed, notAuthorized] = ["\x20\x02\x01\0", "\x20\x02\0\x05"];
  expect(results).toEqual([notAuthorized, resumed, notAuthorized, resumed]);
});

test("the sessions, wills and retained messages of commit 8ef10403 resume after its crash", async () => {
  const world = await startOnOldStore();
  expect((await world.streamState("$MQTT_log"))["first_seq"]).toBeGreaterThan(1);

  const classic = await world.connect("classic", { expiry: 60 });
  const repeated = `\x3a${publish("orders/2", "b", { qos: 1, id: 2 }).slice(1)}`;
  expect([classic.connack, ...classic.take()]).toEqual(["\x20\x02\x01\0", ack(0x62, 1), repeated]);
  const modern = await world.connect("modern", { expiry: 60, level: 5 });
  expect(modern.take()).toEqual([
    publish("orders/1", "a", { level: 5, qos: 1, id: 1 }),
    publish("orders/2", "b", { level: 5, qos: 1, id: 2 }),
  ]);
  expect(await world.say(await world.connect("from", { expiry: 60 }), ack(0x62, 7))).toEqual([
    ack(0x70, 7),
  ]);
  expect([classic.take(), modern.take()]).toEqual([
    [publish("orders/3", "c", { qos: 2, id: 3 })],
    [publish("orders/3", "c", { level: 5, qos: 1, id: 3 })],
  ]);
  expect((await world.say(await world.connect("late"), subscribePacket("#"))).slice(1)).toEqual([
    publish("orders/1", "a", { retain: true }),
    publish("state", "gone", { retain: true }),
  ]);
});

test("the sessions of commit a1602891 resume after its crash, and repeat no QoS 2 message", async () => {
  const world = await startOnOldStore("", "a1602891-mqtt");
  expect((await world.streamState("$MQTT_log"))["first_seq"]).toBeGreaterThan(1);
  const modern = await world.connect("modern", { expiry: 60, level: 5 });
  expect(modern.take()).toEqual([
    publish("orders/1", "a", { level: 5, qos: 1, id: 1 }),
    publish("orders/2", "b", { level: 5, qos: 1, id: 2 }),
    publish("orders/3", "c", { level: 5, qos: 1, id: 3 }),
  ]);
  const from = await world.connect("from", { expiry: 60 });
  const repeated = publish("orders/3", "c", { qos: 2, id: 7 }) + ack(0x62, 7);
  expect(await world.say(from, repeated)).toEqual([ack(0x50, 7), ack(0x70, 7)]);
  expect(modern.take()).toEqual([]);
  expect((await world.say(await world.connect("late"), subscribePacket("#"))).slice(1)).toEqual([
    publish("orders/1", "a", { retain: true }),
    publish("state", "gone", { retain: true }),
  ]);
});

test("the non-ASCII messages that release 1.7.1 stored are delivered, and no other is repeated", async () => {
  const world = await startOnOldStore("", "0d51ce99-mqtt");
  expect((await world.streamState("$MQTT_log"))["first_seq"]).toBeGreaterThan(1);
  const round = (count: number): string[] =>
    ["küche", "厨房", "hall"].map((room) => `home/${room} ${count}`);
  for (const [client, expected] of Object.entries({
    absent: [1, 2, 3].flatMap(round),
    literal: ["home/küche 2", ...round(3)],
    wildcard: ["home/küche 2", ...round(3)],
  })) {
    const received = (await world.connect(client, { expiry: 60, level: 5 })).take().map(publishIn);
    expect(received.map(({ topic, payload }) => `${topic} ${payload}`)).toEqual(expected);
    expect(new Set(received.map(({ properties }) => properties))).toEqual(
      new Set([`\x26${field("unit")}${field(byteText("°C"))}`]),
    );
  }
});
