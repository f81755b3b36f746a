// Tests what happens to sessions and retained messages when servers stop, and when their streams
// are compacted, full or deleted.

import { expect, spyOn, test } from "bun:test";
import { publishPacket as publish, subscribePacket as subscribe } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { ack, type Device, hello, MqttWorld, Wire } from "./mqtt-world.ts";

const kept = { expiry: 1 };
const disconnect = "\xe0\0";
const message = (id: number, payload = "m"): string => publish("a", payload, { qos: 1, id });

test("after a power cut, sessions get messages from NATS before any device connects, and wills are published", async () => {
  const world = await MqttWorld.start("one server");
  await world.say(await world.connect("away", kept), subscribe("a", 1), disconnect);
  const from = await world.connect("from", { ...kept, will: { topic: "a", flags: 0x08 } });
  await world.say(from, publish("a", "m", { qos: 1, retain: true }));
  world.servers.losePower(0);
  world.servers.start(0);
  await world.run(1000);
  (await world.nats()).publish("a", "nats", "", "Nmqtt-Pub: 1\r\n");
  await world.run();
  const device = await world.connect("away", kept);
  expect(device.take()).toEqual([message(1), message(2, "gone"), message(3, "nats")]);
  expect((await world.say(device, subscribe("a"))).at(-1)).toBe(
    publish("a", "m", { retain: true }),
  );
});

test("a shutdown stores the last acknowledgements and tells version 5 clients why", async () => {
  const world = await MqttWorld.start("one server");
  const device = await world.connect("device", { level: 5, expiry: 60 });
  await world.say(device, subscribe("a", 1, 5), publish("a", "m", { qos: 1, level: 5 }));
  device.send(ack(0x40, 1));
  await world.run(5);
  await world.servers.finish(world.servers.at(0).stop());
  expect(await world.say(device)).toEqual(["\xe0\x01\x8b", "closed"]);
  world.servers.kill(0);
  world.servers.start(0);
  await world.run(1000);
  const again = await world.connect("device", kept);
  expect([again.connack, ...again.take()]).toEqual(["\x20\x02\x01\0"]);
});

test("the other servers publish the wills of a lost server's sessions, on three replicas", async () => {
  const world = await MqttWorld.start("a cluster");
  const watcher = await world.connect("watcher", {}, 0);
  await world.say(watcher, subscribe("will"));
  await world.connect("lost", { ...kept, will: { topic: "will" } }, 1);
  const healthy = await world.connect("healthy", { ...kept, will: { topic: "will" } }, 2);
  world.servers.losePower(1);
  await world.run(30_000);
  expect([watcher.take(), healthy.isClosed]).toEqual([[publish("will", "gone")], false]);
  expect(await world.request(await world.nats(), "$JS.API.STREAM.INFO.$MQTT_log")).toMatchObject({
    config: { num_replicas: 3 },
  });
});

test("without a quorum nothing is acknowledged, and clients are rejected after js_api_timeout", async () => {
  const world = await MqttWorld.start("a cluster", "js_api_timeout: 1s, stream_replicas: 2");
  const device = await world.connect("device", kept, 0);
  await world.say(device, subscribe("a", 1));
  expect(await world.request(await world.nats(), "$JS.API.STREAM.INFO.$MQTT_log")).toMatchObject({
    config: { num_replicas: 2 },
  });
  world.servers.kill(1);
  world.servers.kill(2);
  device.send(message(1));
  const began = world.outside.clock.monotonicMillis();
  expect((await world.connect("late", kept, 0)).connack).toBe("\x20\x02\0\x03");
  expect(world.outside.clock.monotonicMillis() - began).toBeLessThan(4000);
  expect(device.take()).toEqual([]);
  world.servers.start(1);
  world.servers.start(2);
  await world.run(8000);
  expect(device.take().toSorted()).toEqual([message(1), ack(0x40, 1)]);
});

test.each(["closes", "abandons"])(
  "without a quorum, a device that %s its attempts keeps only one connection",
  async (ending) => {
    const world = await MqttWorld.start("a cluster");
    await world.connect("bystander", {}, 0);
    world.servers.kill(1);
    world.servers.kill(2);
    await world.run(3000);
    let attempt: Wire | null = null;
    for (let count = 0; count < 4; count++) {
      if (ending === "closes") {
        attempt?.drop();
      }
      attempt = new Wire(world.outside, 0);
      attempt.send(hello("device", kept));
      await world.run();
      const connz = await world.servers.finish(world.servers.fetchJson(0, "/connz"));
      expect(connz).toMatchObject({ num_connections: 2 });
    }
    world.servers.start(1);
    world.servers.start(2);
    await world.run(8000);
    expect(attempt?.take().map((connack) => connack.at(-1))).toEqual(["\0"]);
    expect(world.servers.complaints(0).join()).not.toContain("Dropped the input");
  },
);

test("without a quorum, a device's next attempt waits for the messages that followed its CONNECT", async () => {
  const world = await MqttWorld.start("a cluster");
  const watcher = await world.connect("watcher", {}, 0);
  await world.say(watcher, subscribe("a"));
  world.servers.kill(1);
  world.servers.kill(2);
  await world.run(3000);
  const messages = [publish("a", "first"), publish("a", "second")];
  for (const one of messages) {
    const attempt = new Wire(world.outside, 0);
    await world.say(attempt, hello("device", kept));
    await world.say(attempt, one, disconnect);
    attempt.drop();
  }
  world.servers.start(1);
  world.servers.start(2);
  await world.run(8000);
  expect(watcher.take()).toEqual(messages);
});

test("without a quorum, a takeover that waits for js_api_timeout rarely wakes the server", async () => {
  const world = await MqttWorld.start("a cluster");
  const former = await world.connect("device", kept, 0);
  world.servers.kill(1);
  world.servers.kill(2);
  await world.say(former, subscribe("a", 1));
  using timers = spyOn(world.servers.host(0).timers, "after");
  new Wire(world.outside, 0).send(hello("device", kept));
  await world.run(4900);
  expect(former.isClosed).toBe(false);
  await world.run();
  expect(former.isClosed).toBe(true);
  expect(timers.mock.calls.length).toBeLessThan(500);
});

test("the log is compacted, and a server that missed it loads the snapshot", async () => {
  const world = await MqttWorld.start("a cluster");
  const idle = await world.connect("idle", kept, 0);
  await world.say(
    idle,
    subscribe("a", 2),
    message(1, "acknowledged"),
    message(2),
    publish("a", "two", { qos: 2, id: 3 }),
    ack(0x62, 3),
    publish("a", "held", { qos: 2, id: 4 }),
  );
  await world.say(idle, ack(0x40, 1), ack(0x50, 3), disconnect);
  const busy = await world.connect("busy", kept, 1);
  await world.say(busy, subscribe("big", 1));
  for (const other of ["10.0.0.1", "10.0.0.2"]) {
    world.servers.simulation.network.cut("10.0.0.3", other);
  }
  await world.run(8000);
  for (let id = 1; id <= 12; id++) {
    await world.say(busy, publish("big", "x".repeat(900_000), { qos: 1, id }));
    await world.say(busy, ack(0x40, id));
  }
  await world.run(6000);
  expect((await world.streamState("$MQTT_log"))["bytes"]).toBeLessThan(4_000_000);
  for (const other of ["10.0.0.1", "10.0.0.2"]) {
    world.servers.simulation.network.heal("10.0.0.3", other);
  }
  await world.run(8000);
  const resumed = await world.connect("idle", kept, 2);
  const held = publish("a", "held", { qos: 2, id: 4 });
  expect(resumed.take()).toEqual([
    `\x3a${message(2).slice(1)}`,
    ack(0x62, 3),
    `\x3c${held.slice(1)}`,
  ]);
  expect(await world.say(resumed, held, ack(0x62, 4))).toEqual([ack(0x50, 4), ack(0x70, 4)]);
});

test("a server without JetStream uses the streams of its cluster, also before any device has connected elsewhere", async () => {
  const world = await MqttWorld.start("a cluster");
  world.servers.start(3, world.config(3, "").replace(/^jetstream.*$/m, ""));
  await world.run(2000);
  await world.say(await world.connect("away", kept, 3), subscribe("a", 1), disconnect);
  expect(await world.say(await world.connect("from", {}, 3), message(1))).toEqual([ack(0x40, 1)]);
  expect((await world.connect("away", kept, 0)).take()).toEqual([message(1)]);
});

test("a message that JetStream rejects is not acknowledged as stored", async () => {
  const accounts =
    "accounts { A { jetstream { max_file: 20000 }, users: [{ user: a, password: a }] } }";
  const world = await MqttWorld.start("one server", "", accounts);
  await world.say(
    await world.connect("away", { ...kept, user: "a" }),
    subscribe("a", 1),
    disconnect,
  );
  const large = "x".repeat(30_000);
  const modern = await world.connect("modern", { user: "a", level: 5 });
  const sent = [
    publish("a", large, { qos: 1, level: 5 }),
    publish("r", large, { qos: 1, id: 2, retain: true, level: 5 }),
  ];
  expect(await world.say(modern, ...sent)).toEqual([ack(0x40, 1, "\x97"), ack(0x40, 2, "\x97")]);
  expect(await world.say(await world.connect("classic", { user: "a" }), message(1, large))).toEqual(
    ["closed"],
  );
});

const limited = (bytes: number): string =>
  `accounts { A { jetstream { max_file: ${bytes} }, users: [{ user: a, password: a }] } }`;

/**
 * Publishes until even the smallest message is rejected, and returns the number of accepted ones.
 */
async function fill(world: MqttWorld, from: Device): Promise<number> {
  let accepted = 0;
  for (const size of [8000, 2000, 500, 100, 1]) {
    const sent = publish("a", "x".repeat(size), { qos: 1, level: 5 });
    while (accepted < 100 && (await world.say(from, sent))[0] === ack(0x40, 1)) {
      accepted += 1;
    }
  }
  return accepted;
}

test.each([
  ["one server", limited(30_000)],
  ["a cluster", limited(90_000)],
] as const)(
  "on %s with full storage, a queue can be read or deleted, which frees the space",
  async (shape, accounts) => {
    const world = await MqttWorld.start(shape, "", accounts);
    await world.say(
      await world.connect("away", { ...kept, user: "a" }),
      subscribe("a", 1),
      disconnect,
    );
    const from = await world.connect("from", { user: "a", level: 5 });
    const retained = publish("r", "x".repeat(500), { qos: 1, retain: true, level: 5 });
    await world.say(from, retained);
    const accepted = await fill(world, from);
    const back = await world.connect("away", { ...kept, user: "a" });
    expect([back.connack, back.take().length]).toEqual(["\x20\x02\x01\0", accepted]);
    expect((await world.say(back, subscribe("r", 1))).map((received) => received[0])).toEqual([
      "\x90",
      "\x33",
    ]);
    await world.say(
      back,
      ...Array.from({ length: accepted + 1 }, (_, at) => ack(0x40, at + 1)),
      disconnect,
    );
    await world.run(5000);
    expect(await fill(world, from)).toBeGreaterThan(3);
    const nats = await world.nats("a");
    expect(await world.request(nats, "$MQTT.API.SESSION.DELETE", { client_id: "away" })).toEqual({
      success: true,
    });
    await world.run(1000);
    const { state } = await world.request(nats, "$JS.API.STREAM.INFO.$MQTT_log");
    expect((state as { bytes: number }).bytes).toBeLessThan(2000);
  },
);

test("acknowledged messages do not use up a small storage limit", async () => {
  const world = await MqttWorld.start("one server", "", limited(30_000));
  const device = await world.connect("device", { ...kept, user: "a" });
  await world.say(device, subscribe("a", 1));
  for (let id = 1; id <= 12; id++) {
    const sent = message(id, "x".repeat(8000));
    expect(await world.say(device, sent)).toEqual([sent, ack(0x40, id)]);
    await world.say(device, ack(0x40, id));
  }
});

test("only the session log may exceed the storage limit", async () => {
  const world = await MqttWorld.start("one server", "", limited(30_000));
  const nats = await world.nats("a");
  await world.request(nats, "$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["s"] });
  nats.publish("s", "x".repeat(40_000), "", "Nmqtt-Overdraft: 1000000\r\n");
  expect(await world.request(nats, "s")).toMatchObject({ seq: 1 });
});

test("a wildcard gets each current retained message once, whether it matches none, few or many", async () => {
  const world = await MqttWorld.start("one server");
  const retained = (topic: string, payload: string) => publish(topic, payload, { retain: true });
  const many = Array.from({ length: 1100 }, (_, at) => retained(`s/${at}/many`, "m"));
  // These exceed the bytes of one batch.
  const few = [1, 2, 3, 4].map((at) => retained(`s/${at}/few`, `${at}`.repeat(200_000)));
  const outdated = [retained("s/1/few", "replaced"), retained("s/9/few", "deleted")];
  const from = await world.connect("from");
  await world.say(from, ...outdated, ...many, ...few, retained("s/9/few", ""));
  for (const [kind, expected] of Object.entries({ none: [], few, many })) {
    const packets = await world.say(await world.connect(kind), subscribe(`s/+/${kind}`));
    expect(packets.slice(1)).toEqual(expected);
  }
});

test("large messages that share buffers stay intact, live and after a restart", async () => {
  const world = await MqttWorld.start("one server");
  await world.say(await world.connect("away", kept), subscribe("a", 1), disconnect);
  const live = await world.connect("live", kept);
  await world.say(live, subscribe("a", 1));
  // The fabric ingests a frame of more than 512 KiB in parts.
  const sizes = [70_000, 700_000, 262_144, 524_200, 524_288, 20_000];
  const sent = sizes.map((size, at) => message(at + 1, `${at}`.repeat(size)));
  const digests = (packets: readonly string[]) => packets.map((one) => Bun.hash(one));
  expect(await world.say(await world.connect("from"), ...sent)).toEqual(
    sizes.map((_, at) => ack(0x40, at + 1)),
  );
  expect(digests(live.take())).toEqual(digests(sent));
  world.servers.losePower(0);
  world.servers.start(0);
  await world.run(1000);
  expect(digests((await world.connect("away", kept)).take())).toEqual(digests(sent));
});

test("entries and retained messages above max_payload pass a leaf node link", async () => {
  const world = await MqttWorld.start("leaf nodes without JetStream", "", "max_payload: 4096");
  await world.say(await world.connect("away", kept), subscribe("a", 1), disconnect);
  const sent = [1, 2, 3, 4].map((id) => message(id, "x".repeat(4000)));
  const retained = publish("r".repeat(200), "x".repeat(4000), { retain: true });
  expect(await world.say(await world.connect("from"), ...sent, retained)).toEqual(
    [1, 2, 3, 4].map((id) => ack(0x40, id)),
  );
  const back = await world.connect("away", kept);
  expect(back.take()).toEqual(sent);
  expect((await world.say(back, subscribe("+"))).at(-1)).toBe(retained);
});

test("a server that was just cut off does not acknowledge a message for a subscription that it missed", async () => {
  const world = await MqttWorld.start("a cluster");
  const nats = await world.nats();
  await world.connect("first", {}, 0);
  // Followers begin to serve direct gets within a second.
  await world.run(1500);
  const { cluster } = await world.request(nats, "$JS.API.STREAM.INFO.$MQTT_log");
  const leader = Number((cluster as { leader: string }).leader.replace(/\D/g, ""));
  const cut = (leader + 1) % 3;
  const [to, from] = [
    await world.connect("to", kept, leader),
    await world.connect("from", {}, cut),
  ];
  // The replica has just confirmed that it is up to date, and would serve ordinary direct gets
  // without asking again.
  for (let count = 0; count < 3; count++) {
    from.send(message(1));
    await world.servers.millisUntil(() => from.hasPackets);
    expect(from.take()).toEqual([ack(0x40, 1)]);
  }
  for (const other of [leader, (leader + 2) % 3]) {
    world.servers.simulation.network.cut(ip(cut), ip(other));
  }
  to.send(subscribe("a", 1));
  await world.servers.millisUntil(() => to.hasPackets);
  expect(to.take()).toEqual([ack(0x90, 1, "\x01")]);
  expect(await world.say(from, message(2))).toEqual([]);
  world.servers.simulation.network.healAll();
  await world.run(5000);
  expect([from.take(), to.take()]).toEqual([[ack(0x40, 2)], [message(1)]]);
});

test("forged entries are skipped, and deleted streams are created again", async () => {
  const world = await MqttWorld.start("one server");
  const [nats, device] = [await world.nats(), await world.connect("device", kept)];
  const { config } = await world.request(nats, "$JS.API.STREAM.INFO.$MQTT_log");
  const [subject = ""] = (config as { subjects: string[] }).subjects;
  for (const name of ["entry", "snapshot", "other"]) {
    nats.publish(subject.replace(">", name), "\xdd\xff\xff\xff\xff");
  }
  await world.run();
  expect(await world.say(device, subscribe("a", 1))).toEqual([ack(0x90, 1, "\x01")]);
  await world.request(nats, "$JS.API.STREAM.DELETE.$MQTT_log");
  device.send(message(1));
  await world.run(3000);
  expect(device.take()).toEqual(["closed"]);
  expect((await world.connect("device", kept)).connack).toBe("\x20\x02\0\0");
});
