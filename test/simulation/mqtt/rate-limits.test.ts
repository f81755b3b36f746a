// Tests rate limits on a whole server: MQTT publishers, JetStream publishes, and what monitoring
// shows.

import { expect, test } from "bun:test";
import { maxReadAheadBytes } from "../../../src/broker/rate/input-backlog.ts";
import { reasonCode } from "../../../src/mqtt/packet/codes.ts";
import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { connect, dial, pub } from "../../unit/config/key-effects/probe.ts";
import { ConfiguredServers } from "../cluster/configured-servers.ts";
import { ack, hello, MqttWorld, Wire } from "./mqtt-world.ts";

const limit = "rate_limit { messages: 20, message_burst: 1 }";
const numbers = Array.from({ length: 100 }, (_, at) => String(at).padStart(2, "0"));

test.each([0, 1, 2])("MQTT publishes with QoS %d are slowed and keep their order", async (qos) => {
  const world = await MqttWorld.start("one server", "", limit);
  const reader = await world.connect("reader");
  await world.say(reader, subscribePacket("a"));
  const writer = await world.connect("writer", { expiry: 600, keepalive: 1 });
  writer.send(numbers.map((text, at) => publishPacket("a", text, { qos, id: at + 1 })).join(""));
  await world.run(2525);
  const first = reader.take();
  expect(first.length).toBeWithin(49, 53);
  await world.run(3000);
  expect([...first, ...reader.take()].map((one) => one.slice(-2))).toEqual(numbers);
  expect(writer.take()).toHaveLength(qos === 0 ? 0 : numbers.length);
});

test.each([
  ["has closed its socket", 100, true],
  ["is still connected", 100, false],
])(
  "after a takeover, messages follow the backlog of a connection that %s",
  async (_state, count, closes) => {
    const world = await MqttWorld.start("one server", "", limit);
    const reader = await world.connect("reader");
    await world.say(reader, subscribePacket("a"));
    const former = await world.connect("device");
    const sent = numbers.slice(0, count).map((text) => publishPacket("a", text));
    await world.say(former, ...sent);
    if (closes) {
      former.drop();
    }
    await world.say(await world.connect("device"), publishPacket("a", "next"));
    await world.run(5000);
    expect(reader.take()).toEqual([...sent, publishPacket("a", "next")]);
  },
);

test("a throttled client that has closed takes no messages from its shared group", async () => {
  const world = await MqttWorld.start("one server", "", limit);
  const [member, former] = [await world.connect("member"), await world.connect("former")];
  await world.say(member, subscribePacket("$share/g/b"));
  await world.say(former, subscribePacket("$share/g/b"), publishPacket("a", "x").repeat(200));
  former.drop();
  const writer = await world.connect("writer");
  writer.send(publishPacket("b", "x").repeat(20));
  await world.run(2000);
  expect(member.take()).toHaveLength(20);
  await world.run(10_000);
  expect(member.take()).toEqual([]);
});

test("a flood does not delay the takeover of its client id", async () => {
  const world = await MqttWorld.start("one server", "", limit);
  const former = await world.connect("device");
  await world.say(former, publishPacket("a", "x").repeat(1000));
  const next = new Wire(world.outside, 0);
  next.send(hello("device"));
  await world.run(200);
  expect([former.take(), next.take()]).toEqual([["closed"], ["\x20\x02\x00\x00"]]);
});

test("pings and acknowledgements overtake the backlog", async () => {
  const world = await MqttWorld.start("one server", "", limit);
  const device = await world.connect("device", { expiry: 600 });
  await world.say(device, subscribePacket("b", 2));
  await world.say(await world.connect("writer"), publishPacket("b", "x", { qos: 2 }));
  expect(device.take()).toHaveLength(1);
  const backlog = publishPacket("a", "x").repeat(1000);
  expect(await world.say(device, backlog, "\xc0\x00", ack(0x50, 1))).toEqual([ack(0x62, 1)]);
  await world.run(350);
  expect(device.take()).toEqual(["\xd0\x00"]);
});

test("a device gets PINGRESP while its backlog is too long to be read", async () => {
  const world = await MqttWorld.start("one server", "", "rate_limit { messages: 1 }");
  const device = await world.connect("device", { keepalive: 2 });
  device.send(publishPacket("a", "x".repeat(maxReadAheadBytes / 100)).repeat(120));
  await world.run(3900);
  expect(device.take()).toEqual(["\xd0\x00", "\xd0\x00", "\xd0\x00"]);
});

test.each([0, 1])(
  "a takeover on server %d keeps the backlog, and publishes QoS 2 once",
  async (at) => {
    const world = await MqttWorld.start("a cluster", "", limit);
    const reader = await world.connect("reader", {}, 2);
    await world.say(reader, subscribePacket("a"));
    const former = await world.connect("device", { expiry: 600, will: { topic: "a" } }, 0);
    const sent = numbers.map((text) => publishPacket("a", text));
    const once = publishPacket("a", "once", { qos: 2 });
    await world.say(former, subscribePacket("a"), ...sent, once);
    await world.say(await world.connect("device", { expiry: 600 }, at), once);
    expect(former.isClosed).toBeTrue();
    await world.run(6000);
    const others = ["gone", "once"].map((text) => publishPacket("a", text));
    expect(reader.take().toSorted()).toEqual([...sent, ...others]);
    expect(await world.servers.get(0, "/metrics")).toMatch(
      /^midge_throttled_dropped_messages_total\S* 1$/m,
    );
  },
);

test("wills count against the limit, so reconnecting does not publish more", async () => {
  const world = await MqttWorld.start(
    "one server",
    "",
    "rate_limit { per_account { messages: 10, message_burst: 1 } }",
  );
  const reader = await world.connect("reader");
  await world.say(reader, subscribePacket("a"));
  const devices = numbers.slice(0, 50).map((id) => {
    const wire = new Wire(world.outside, 0);
    wire.send(hello(id, { level: 5, will: { topic: "a" } }));
    return wire;
  });
  await world.run(3000);
  const codes = devices.map((wire) => wire.take()[0]?.charCodeAt(3));
  const accepted = codes.filter((code) => code === 0).length;
  expect(accepted).toBeWithin(19, 25);
  expect(codes.filter((code) => code === reasonCode.quotaExceeded)).toHaveLength(50 - accepted);
  for (const wire of devices) {
    wire.drop();
  }
  await world.run(1000);
  expect(reader.take()).toHaveLength(accepted);
});

test("a client whose will had to wait keeps the packets that it sent after CONNECT", async () => {
  const world = await MqttWorld.start(
    "one server",
    "",
    "rate_limit { per_account { messages: 1, message_burst: 1 } }",
  );
  const reader = await world.connect("reader");
  await world.say(reader, subscribePacket("a"));
  await world.say(reader, publishPacket("b", "uses the burst"));
  const device = new Wire(world.outside, 0);
  device.send(hello("device", { will: { topic: "a" } }) + publishPacket("a", "early"));
  await world.run(500);
  expect(device.take()).toEqual([]);
  await world.run(10_000);
  expect(device.take()).toEqual(["\x20\x02\x00\x00"]);
  expect(reader.take()).toEqual([publishPacket("a", "early")]);
});

test("JetStream publishes are slowed, and /connz and the metrics show the wait", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, `http: "0.0.0.0:8222"\njetstream { store_dir: /data }\n${limit}`);
  await servers.run(500);
  const create = pub("$JS.API.STREAM.CREATE.S", { name: "S" }, "r");
  const client = dial(servers, 4222);
  const acks = (): number => client.received.split('"seq":').length - 1;
  await client.follow(servers, [100, connect(), "SUB r 1\r\n", create, 500]);
  await client.follow(servers, [pub("S", "x", "r").repeat(80), 2000]);
  expect(acks()).toBeWithin(38, 46);
  expect(await servers.finish(servers.fetchJson(0, "/connz"))).toMatchObject({
    connections: [{ throttled_by: "connection", throttled_time: expect.stringMatching(/^2.*s$/) }],
  });
  expect(await servers.get(0, "/metrics")).toMatch(/^midge_throttled_connections\S* 1$/m);
  await servers.run(4000);
  expect(acks()).toBe(80);
  const metrics = await servers.get(0, "/metrics");
  expect(metrics).toMatch(/^midge_throttled_connections\S* 0$/m);
  expect(metrics).toMatch(/^midge_throttled_seconds_total\S* 3\.9/m);
});
