// Tests what devices and bridges expect from other brokers, and how MQTT works with forming
// clusters, leaf nodes and imports.

import { describe, expect, test } from "bun:test";
import {
  field,
  packet,
  publishPacket as publish,
  subscribePacket as subscribe,
} from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { ack, MqttWorld, Wire } from "./mqtt-world.ts";

const kept = { expiry: 60 };
const [accepted, suback] = ["\x20\x02\0\0", ack(0x90, 1, "\0")];
const connect = (name: string, level: number, flags = 2, rest = ""): string =>
  packet(0x10, `${field(name)}${String.fromCharCode(level, flags)}\0\0${field("id")}${rest}`);

test("MQTT 3.1 is served without the session present flag, and an empty user name is accepted", async () => {
  const world = await MqttWorld.start("one server");
  const say = (...packets: string[]): Promise<string[]> =>
    world.say(new Wire(world.outside, 0), ...packets);
  const repeated = `\x8a${subscribe("a").slice(1)}`;
  expect(await say(connect("MQIsdp", 3, 0), repeated)).toEqual([accepted, suback]);
  expect(await say(connect("MQIsdp", 3, 0), publish("a", "m"))).toEqual([
    accepted,
    publish("a", "m"),
  ]);
  expect(await say(connect("MQIsdp", 4))).toEqual(["\x20\x02\0\x01", "closed"]);
  expect(await say(connect("MQTT", 4, 0xc2, field("") + field("")))).toEqual([accepted]);
});

test.each([0, 2])("a bridge with the flags %d gets retain flags and no echo", async (flags) => {
  const world = await MqttWorld.start("one server");
  const bridge = new Wire(world.outside, 0);
  await world.say(bridge, connect("MQTT", 0x84, flags), subscribe("#", 1));
  expect(await world.say(bridge, publish("up", "m", { qos: 1 }))).toEqual([ack(0x40, 1)]);
  const down = publish("down", "m", { qos: 1, retain: true });
  await world.say(await world.connect("device"), down);
  expect(bridge.take()).toEqual([down]);
});

test("a queued message carries the identifiers of overlapping QoS 0 subscriptions", async () => {
  const world = await MqttWorld.start("one server");
  const device = await world.connect("device", { ...kept, level: 5 });
  const identified = (filter: string, qos: string, id: string): string =>
    packet(0x82, `\0\x01\x02\x0b${id}${field(filter)}${qos}`);
  await world.say(device, identified("a/#", "\0", "\x01"), identified("a/b", "\x01", "\x02"));
  await world.say(await world.connect("from"), publish("a/b", "m", { qos: 1 }));
  expect(device.take()).toEqual([
    publish("a/b", "m", { qos: 1, level: 5, properties: "\x0b\x02\x0b\x01" }),
  ]);
});

describe.each(["one server", "a cluster"] as const)("on %s", (shape) => {
  test("a persistent session gets the messages of one publisher in order across QoS levels", async () => {
    const world = await MqttWorld.start(shape);
    const [to, from] = [await world.connect("to", kept), await world.connect("from", kept)];
    await world.say(to, subscribe("a", 2));
    const levels = [1, 0, 2, 0, 0, 1, 0];
    await world.say(from, ...levels.map((qos, at) => publish("a", `${at}`, { qos, id: at + 1 })));
    expect(to.take().map((received) => received.at(-1))).toEqual([..."0123456"]);
  });

  test("QoS 0 messages pass a full window after a second", async () => {
    const world = await MqttWorld.start(shape, "max_ack_pending: 1");
    const [to, from] = [await world.connect("to"), await world.connect("from")];
    await world.say(to, subscribe("a", 1));
    await world.say(from, publish("a", "1", { qos: 1 }), publish("a", "2", { qos: 1, id: 2 }));
    await world.say(from, publish("a", "3"));
    expect(to.take()).toEqual([publish("a", "1", { qos: 1 })]);
    await world.run(1000);
    expect(to.take()).toEqual([publish("a", "3")]);
  });

  test("retained messages follow stream imports, and only those", async () => {
    const accounts = `accounts {
      A { jetstream: true, users: [{ user: a, password: a }], exports: [{ stream: "t.>" }] }
      B { users: [{ user: b, password: b }], imports: [{ stream { account: A, subject: "t.>" }, prefix: a }] }
    }`;
    const world = await MqttWorld.start(shape, "", accounts);
    const from = await world.connect("from", { user: "a" });
    await world.say(
      from,
      ...["t/1", "secret"].map((topic) => publish(topic, "m", { retain: true })),
    );
    await world.run(1000);
    expect(await world.say(await world.connect("to", { user: "b" }), subscribe("#"))).toEqual([
      suback,
      publish("a/t/1", "m", { retain: true }),
    ]);
  });
});

test("a message that is published after a SUBACK reaches the subscriber, although its interest travels slowly", async () => {
  const world = await MqttWorld.start("a cluster");
  const [to, from] = [await world.connect("to", {}, 0), await world.connect("from", {}, 1)];
  world.servers.simulation.network.link(ip(0), ip(1)).delayMillis = 30;
  to.send(subscribe("$share/g/a"));
  await world.servers.millisUntil(() => to.hasPackets);
  await world.say(from, publish("a", "m"));
  expect(to.take()).toEqual([suback, publish("a", "m")]);
});

test("streams that were created in a cluster of two get a third replica", async () => {
  const world = await MqttWorld.start("one server");
  const start = (at: number, seed: number): unknown =>
    world.servers.start(
      at,
      world.config(at, "", `cluster { name: C, port: 6222, routes: ["nats://${ip(seed)}:6222"] }`),
    );
  start(1, 2);
  start(2, 1);
  await world.run(3000);
  await world.connect("early", {}, 1);
  start(3, 1);
  await world.run(10_000);
  world.servers.kill(1);
  await world.run(5000);
  expect((await world.connect("late", kept, 3)).connack).toBe(accepted);
});

test.each([
  ["", 3],
  ["stream_replicas: 2", 2],
])("streams with two replicas and no record of a default, and %j, get %d", async (mqtt, count) => {
  const world = await MqttWorld.start("a cluster", "stream_replicas: 2");
  await world.connect("early");
  world.servers.reload(0, world.config(0, mqtt));
  await world.run(10_000);
  const nats = await world.nats();
  for (const name of ["$MQTT_log", "$MQTT_rmsgs"]) {
    expect(await world.request(nats, `$JS.API.STREAM.INFO.${name}`)).toMatchObject({
      config: { num_replicas: count },
    });
  }
});

test.each([
  ["its own streams", "", 1],
  ["the streams of its hub", "js_domain: hub", 0],
])("a leaf node with %s does not export a denied retained message", async (_, mqtt, own) => {
  const world = await MqttWorld.start(
    "one server",
    "",
    "leafnodes { port: 7422 }\njetstream { domain: hub }",
  );
  const remote = `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422", deny_exports: "local.>" }] }`;
  world.servers.start(1, world.config(1, mqtt, `${remote}\njetstream { domain: leaf }`));
  await world.run(2000);
  const [hub, leaf] = [await world.connect("hub", {}, 0), await world.connect("leaf", {}, 1)];
  expect(await world.say(leaf, publish("local/door", "m", { qos: 1, retain: true }))).toEqual([
    ack(0x40, 1),
  ]);
  expect(await world.say(hub, subscribe("#"))).toEqual([suback]);
  expect(await world.say(leaf, subscribe("#"))).toHaveLength(1 + own);
});

test("a leaf node that uses its hub's streams without a domain does not export a denied retained message", async () => {
  const noDomain = 'default_js_domain { "$G": "" }';
  const world = await MqttWorld.start("one server", "", `leafnodes { port: 7422 }\n${noDomain}`);
  const remote = `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422", deny_exports: "local.>" }] }`;
  world.servers.start(1, `mqtt { port: 1883 }\n${remote}\n${noDomain}`);
  await world.run(2000);
  const [hub, leaf] = [await world.connect("hub", {}, 0), await world.connect("leaf", {}, 1)];
  const retained = (topic: string): string => publish(topic, "m", { retain: true });
  await world.say(leaf, retained("local/door"), retained("open"));
  expect(await world.say(hub, subscribe("#"))).toEqual([suback, retained("open")]);
});

test("the topics below $SYS/broker/ show the subscriber's own account and server, as far as it may see them", async () => {
  const accounts = `accounts {
    A { jetstream: true, users: [{ user: a, password: a, permissions { subscribe { deny: "$SYS.broker.clients.total" } } }] }
    B { users: [{ user: b, password: b }] }
  }`;
  const world = await MqttWorld.start("a cluster", "", accounts);
  const stat = (name: string, value: string, retain = false): string =>
    publish(`$SYS/broker/clients/${name}`, value, { retain });
  const [watcher, other] = [
    await world.connect("watcher", { user: "a" }, 0),
    await world.connect("other", { user: "b" }, 0),
  ];
  const subscribed = await world.say(watcher, subscribe("$SYS/broker/clients/#"));
  expect(subscribed.slice(1)).toEqual([
    stat("connected", "1", true),
    stat("disconnected", "0", true),
  ]);
  expect(await world.say(other, subscribe("#"), subscribe("$SYS/+/uptime"))).toHaveLength(3);
  await world.connect("near", { user: "a" }, 0);
  await world.say(await world.connect("away", { user: "a", expiry: 60 }, 1), "\xe0\0");
  await world.run(10_000);
  expect(watcher.take()).toEqual([stat("connected", "2"), stat("disconnected", "1")]);
  expect(other.take()).toEqual([expect.stringMatching(/uptime\d+ seconds$/)]);
});
