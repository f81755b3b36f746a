// Tests that PUBACK and PUBREC wait for every stream and session that takes a message, and that
// refusals reach the publisher.

import { describe, expect, test } from "bun:test";
import { maxSessionQueueBytes } from "../../../src/mqtt/message/delivery-queue.ts";
import { entryCodec } from "../../../src/mqtt/store/operations.ts";
import { encode } from "../../../src/mqtt/store/record-codec.ts";
import { maxEntryOperations } from "../../../src/mqtt/store/session-state.ts";
import { field, publishPacket as publish, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { ack, hello, MqttWorld, shapes, Wire } from "./mqtt-world.ts";

const [puback, pubrec, pubrel, pubcomp] = [0x40, 0x50, 0x62, 0x70];
const kept = { expiry: 60 };

/** Returns a client of the server that has the streams in every shape. */
async function createStream(world: MqttWorld, config: object, user?: string, at = 0) {
  const nats = world.servers.client(at, user);
  await world.run();
  await world.request(nats, "$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["s.>"], ...config });
  await world.run();
  return nats;
}

async function bodiesIn(world: MqttWorld, nats: SimulatedClient): Promise<string[]> {
  const bodies: string[] = [];
  for (let seq = 1; seq < 100; seq++) {
    const { message } = await world.request(nats, "$JS.API.STREAM.MSG.GET.S", { seq });
    if (message === undefined) {
      break;
    }
    bodies.push(atob((message as { data: string }).data));
  }
  return bodies;
}

/** Returns a cluster, the leader of a replicated stream in it, and another server. */
async function replicated(): Promise<{ world: MqttWorld; leader: number; other: number }> {
  const world = await MqttWorld.start("a cluster");
  const nats = await createStream(world, { num_replicas: 3 });
  const { cluster } = await world.request(nats, "$JS.API.STREAM.INFO.S");
  const leader = [0, 1, 2].findIndex(
    (at) => world.servers.at(at).name === (cluster as { leader: string }).leader,
  );
  return { world, leader, other: (leader + 1) % 3 };
}

describe.each([...shapes])("on %s", (shape) => {
  test("the refusal of a stream is a reason code in version 5, and closes a 3.1.1 connection", async () => {
    const world = await MqttWorld.start(shape);
    const [clean, persistent, classic] = [
      await world.connect("clean", { level: 5 }),
      await world.connect("persistent", { ...kept, level: 5 }),
      await world.connect("classic"),
    ];
    const nats = await createStream(world, { max_msgs: 3, discard: "new", max_msg_size: 500 });
    const send = (payload: string, qos: number, id = 1): string =>
      publish("s/a", payload, { level: 5, qos, id });
    expect(await world.say(clean, send("x".repeat(600), 1), send("a", 1), send("b", 2))).toEqual([
      ack(puback, 1, "\x80"),
      ack(puback, 1),
      ack(pubrec, 1),
    ]);
    expect(await world.say(persistent, send("c", 2), send("c", 2), send("d", 2, 2))).toEqual([
      ack(pubrec, 1),
      ack(pubrec, 1),
      ack(pubrec, 2, "\x97"),
    ]);
    expect(await world.say(clean, send("e", 1))).toEqual([ack(puback, 1, "\x97")]);
    expect(await world.say(classic, publish("s/a", "f", { qos: 1 }))).toEqual(["closed"]);
    await world.request(nats, "$JS.API.STREAM.UPDATE.S", { name: "S", subjects: ["s.>"] });
    // The refused identifier is free again, also after a reconnect.
    const resumed = await world.connect("persistent", { ...kept, level: 5 });
    expect(await world.say(resumed, send("c", 2), send("g", 2, 2), ack(pubrel, 1))).toEqual([
      ack(pubrec, 1),
      ack(pubrec, 2),
      ack(pubcomp, 1),
    ]);
    expect(await bodiesIn(world, nats)).toEqual(["a", "b", "c", "g"]);
  });
});

test("messages that a killed stream leader missed are stored once and in order, and MQTT subscribers get them once", async () => {
  const { world, leader, other } = await replicated();
  const [device, watcher] = [
    await world.connect("device", {}, other),
    await world.connect("watcher", { level: 5 }, other),
  ];
  await world.say(watcher, subscribePacket("s/#", 0, 5));
  const bodies = Array.from({ length: 30 }, (_, at) => `${at}`);
  for (const [at, body] of bodies.entries()) {
    device.send(publish("s/a", body, { qos: 1, id: at + 1 }));
    await world.run(at < 5 ? 1 : 150);
    if (at === 3) {
      world.servers.kill(leader);
    }
  }
  await world.run(8000);
  expect(device.take()).toEqual(bodies.map((_, at) => ack(puback, at + 1)));
  expect(watcher.take()).toEqual(bodies.map((body) => publish("s/a", body, { level: 5 })));
  const nats = world.servers.client(other);
  await world.run();
  expect(await bodiesIn(world, nats)).toEqual(bodies);
});

test("messages of every QoS are stored once and in order while the stream's leader steps down", async () => {
  const { world, other } = await replicated();
  const device = await world.connect("device", {}, other);
  const nats = world.servers.client(other);
  await world.run();
  const bodies = Array.from({ length: 60 }, (_, at) => `${at}`);
  for (const [at, body] of bodies.entries()) {
    device.send(publish("s/a", body, at % 2 === 0 ? {} : { qos: 1, id: at }));
    if (at === 3) {
      nats.publish("$JS.API.STREAM.LEADER.STEPDOWN.S", "", "unread");
    }
    await world.run(2);
  }
  await world.run(200);
  expect(device.take()).toEqual(bodies.flatMap((_, at) => (at % 2 === 0 ? [] : ack(puback, at))));
  expect(await bodiesIn(world, nats)).toEqual(bodies);
});

test("a QoS 2 message is stored once, at whichever step its connection moves to another server", async () => {
  const { world } = await replicated();
  world.servers.delay(3, 2);
  const bodies = Array.from({ length: 12 }, (_, step) => `${step}`);
  for (const [step, body] of bodies.entries()) {
    const first = await world.connect("device", kept);
    first.send(publish("s/a", body, { qos: 2 }));
    await world.run(1 + 3 * step);
    first.drop();
    const second = await world.connect("device", kept);
    expect(await world.say(second, publish("s/a", body, { qos: 2 }))).toEqual([ack(pubrec, 1)]);
    expect(await world.say(second, ack(pubrel, 1))).toEqual([ack(pubcomp, 1)]);
  }
  expect(await bodiesIn(world, await world.nats())).toEqual(bodies);
});

test("a captured request keeps its response topic, and a stream without acknowledgements is not waited for", async () => {
  const world = await MqttWorld.start("one server");
  const nats = await createStream(world, {});
  await world.request(nats, "$JS.API.STREAM.CREATE.N", {
    name: "N",
    subjects: ["n"],
    no_ack: true,
  });
  nats.subscribe("s.ask", ({ reply }) => nats.publish(reply, "answer"));
  const [device, watcher] = [
    await world.connect("device", { level: 5 }),
    await world.connect("watcher", { level: 5 }),
  ];
  await world.say(device, subscribePacket("back", 0, 5));
  await world.say(watcher, subscribePacket("s/ask", 0, 5));
  const request = { level: 5, properties: `\x08${field("back")}` } as const;
  expect(await world.say(device, publish("s/ask", "?", { ...request, qos: 1 }))).toContain(
    publish("back", "answer", { level: 5 }),
  );
  expect(watcher.take()).toEqual([publish("s/ask", "?", request)]);
  expect(await world.say(device, publish("n", "m", { level: 5, qos: 1 }))).toEqual([
    ack(puback, 1),
  ]);
});

test("the reply of a stream is not passed on to a response topic in the JetStream API", async () => {
  const world = await MqttWorld.start("one server");
  const nats = await createStream(world, {});
  const requests: string[] = [];
  nats.subscribe("$JS.API.STREAM.PURGE.*", ({ subject }) => requests.push(subject));
  const properties = `\x08${field("$JS/API/STREAM/PURGE/S")}`;
  const sent = publish("s/a", "m", { level: 5, qos: 1, properties });
  expect(await world.say(await world.connect("device", { level: 5 }), sent)).toEqual([
    ack(puback, 1),
  ]);
  expect(requests).toEqual([]);
});

describe.each(["one server", "a cluster"] as const)("with accounts on %s", (shape) => {
  const accounts = `accounts {
    A { jetstream: true, users: [{ user: a, password: a }], mappings { "old.*": "out.$1" }, exports: [{ stream: "out.>" }],
        imports: [{ service { account: C, subject: "s.*" }, to: "call.*" }] }
    B { jetstream { max_file: 60000 }, users: [{ user: b, password: b }], imports: [{ stream { account: A, subject: "out.>" }, prefix: s }] }
    C { jetstream: true, users: [{ user: c, password: c }], exports: [{ service: "s.*" }] }
  }`;
  const send = (topic: string, payload = "m"): string =>
    publish(topic, payload, { level: 5, qos: 1 });

  test.each([
    ["a mapping and a stream import", "b", "old/x"],
    ["a service import", "c", "call/x"],
  ])("a stream behind %s is waited for", async (_, user, topic) => {
    const world = await MqttWorld.start(shape, "", accounts);
    await createStream(world, { max_msgs: 1, discard: "new" }, user);
    const device = await world.connect("device", { level: 5, user: "a" });
    device.send(send(topic) + send(topic));
    await world.run(3000);
    expect(device.take()).toEqual([ack(puback, 1), ack(puback, 1, "\x97")]);
  });

  test.each([
    ["singleton", "done"],
    ["stream", ""],
  ])(
    "a stream behind a service import is waited for although a %s service has sent its last response",
    async (type, last) => {
      const exported = `{ service: "s.*", response_type: ${type} }`;
      const world = await MqttWorld.start(
        shape,
        "",
        accounts.replace('{ service: "s.*" }', exported),
      );
      const service = await createStream(world, { max_msgs: 1, discard: "new" }, "c");
      const requests: string[] = [];
      service.subscribe("s.x", ({ reply, body }) => {
        requests.push(body);
        service.publish(reply, last);
        service.publish(reply, "surplus");
      });
      const device = await world.connect("device", { level: 5, user: "a" }, 0);
      await world.say(device, subscribePacket("back", 0, 5));
      const properties = `\x08${field("back")}`;
      const ask = (body: string): string =>
        publish("call/x", body, { level: 5, qos: 1, properties });
      await world.run(3000);
      const { pending } = world.servers.at(0).broker.imports.services;
      const otherRequests = pending.count;
      device.send(ask("a") + ask("b"));
      await world.run(3000);
      const received = device.take();
      expect(received.filter((one) => one[0] === "@")).toEqual([
        ack(puback, 1),
        ack(puback, 1, "\x97"),
      ]);
      expect(received).toContain(publish("back", last, { level: 5 }));
      expect(received.join()).not.toContain("surplus");
      expect(requests).toEqual(["a", "b"]);
      expect(pending.count).toBe(otherRequests);
    },
  );

  test("a session in an importing account is waited for", async () => {
    const world = await MqttWorld.start(shape, "", accounts);
    const away = await world.connect("away", { ...kept, user: "b" });
    await world.say(away, subscribePacket("s/#", 1), "\xe0\0");
    await world.run(1000);
    const device = await world.connect("device", { level: 5, user: "a" });
    expect(await world.say(device, send("out/x"))).toEqual([ack(puback, 1)]);
    expect(await world.say(device, send("out/x", "x".repeat(70_000)))).toEqual([
      ack(puback, 1, "\x97"),
    ]);
  });
});

test.each([1, 2])(
  "directly after a restart, imports carry a QoS %d message, the wills of the crash and retained messages",
  async (qos) => {
    const accounts = `accounts {
      A { jetstream: true, users: [{ user: a, password: a }], exports: [{ stream: out }], imports: [{ stream { account: B, subject: state } }] }
      B { jetstream: true, users: [{ user: b, password: b }], exports: [{ stream: state }], imports: [{ stream { account: A, subject: out } }] }
    }`;
    const world = await MqttWorld.start("a cluster", "", accounts);
    const away = await world.connect("away", { ...kept, user: "b" });
    const state = publish("state", "m", { retain: true });
    await world.say(away, subscribePacket("out", 1), state, "\xe0\0");
    await world.connect("first", { user: "a", will: { topic: "out", flags: 0x08 } }, 0);
    // The longer log of B takes longer to load.
    const filler = await world.connect("filler", { ...kept, user: "b" });
    await world.say(filler, subscribePacket("fill", 1), "\xe0\0");
    const source = await world.connect("source", { user: "b" });
    source.send(publish("fill", "x".repeat(500_000), { qos: 1 }).repeat(4));
    await world.run(3000);
    for (const at of world.fronts) {
      world.servers.kill(at);
    }
    for (const at of world.fronts) {
      world.servers.start(at);
    }
    const isListening = (at: number): boolean => world.servers.at(at).mqtt.broker !== null;
    await world.servers.millisUntil(() => world.fronts.every(isListening));
    const [device, reader] = [new Wire(world.outside, 0), new Wire(world.outside, 1)];
    device.send(hello("device", { user: "a" }) + publish("out", "live", { qos }));
    reader.send(hello("reader", { user: "a" }) + subscribePacket("state"));
    await world.run(12_000);
    const queued = (await world.connect("away", { ...kept, user: "b" })).take();
    expect([
      device.take().at(-1),
      reader.take().at(-1),
      queued.map((one) => one.slice(-4)).sort(),
    ]).toEqual([ack(0x30 + qos * 0x10, 1), state, ["gone", "live"]]);
  },
);

test("a leaf node does not wait for a stream of its hub on a subject that it may not export", async () => {
  const world = await MqttWorld.start("leaf nodes without JetStream");
  await createStream(world, {});
  world.servers.kill(1);
  world.servers.start(1, world.config(1, "").replace('7422"', '7422", deny_exports: "s.local"'));
  await world.run(2000);
  const device = await world.connect("device", {}, 1);
  expect(await world.say(device, publish("s/local", "m", { qos: 1 }))).toEqual([ack(puback, 1)]);
});

test.each([
  [1, puback],
  [2, pubrec],
])("a retained message with QoS %i is acknowledged only after its sync", async (qos, type) => {
  const world = await MqttWorld.start("one server");
  const device = await world.connect("device");
  const { disk } = world.servers.simulation.machine(ip(0));
  disk.hang();
  expect(await world.say(device, publish("a", "m", { qos, retain: true }))).toEqual([]);
  disk.resume();
  await world.run();
  expect(device.take()).toEqual([ack(type, 1)]);
});

test("without a quorum, a ping is answered although a retained message waits", async () => {
  const world = await MqttWorld.start("a cluster");
  const device = await world.connect("device", {}, 0);
  world.servers.kill(1);
  world.servers.kill(2);
  device.send(`${publish("a", "m", { retain: true })}\xc0\0`);
  await world.run(1500);
  expect(device.take()).toEqual(["\xd0\0"]);
});

test("a QoS 2 message that an earlier release stored unpublished is published at PUBREL", async () => {
  const world = await MqttWorld.start("one server");
  const nats = await createStream(world, {});
  const watcher = await world.connect("watcher");
  await world.say(watcher, subscribePacket("s/#"));
  const { config } = await world.request(nats, "$JS.API.STREAM.INFO.$MQTT_log");
  const payload = Uint8Array.of(0x6d);
  const entry = encode(entryCodec, {
    format: 1,
    server: "earlier",
    serverName: "earlier",
    number: 1,
    atMillis: 0,
    operations: [
      {
        kind: "attach",
        client: "old",
        connection: 1,
        cleanStart: true,
        expirySeconds: 60,
        will: null,
      },
      {
        kind: "hold",
        session: maxEntryOperations,
        packetId: 7,
        message: {
          subject: "s.a",
          reply: "",
          lines: "",
          payload,
          qos: 2,
          retain: false,
          expiresAtMillis: 0,
        },
      },
    ],
  });
  const subject = String((config as { subjects: string[] }).subjects).replace(">", "entry");
  nats.publish(subject, Buffer.from(entry).toString("latin1"));
  await world.run();
  const device = await world.connect("old", kept);
  expect(await world.say(device, ack(pubrel, 7), ack(pubrel, 7))).toEqual([
    ack(pubcomp, 7),
    ack(pubcomp, 7),
  ]);
  expect([watcher.take(), await bodiesIn(world, nats)]).toEqual([[publish("s/a", "m")], ["m"]]);
});

test("a version 5 publisher is told when a session's queue is full", async () => {
  const world = await MqttWorld.start("one server");
  await world.say(await world.connect("away", kept), subscribePacket("q/+", 1), "\xe0\0");
  const [modern, classic] = [
    await world.connect("modern", { ...kept, level: 5 }),
    await world.connect("classic"),
  ];
  const [away] =
    world.servers.at(0).mqtt.broker?.mqttAccounts.next().value?.store?.state.sessions.values() ??
    [];
  Object.assign(away?.queue ?? {}, { bytes: maxSessionQueueBytes });
  const send = (topic: string, qos: number): string => publish(topic, "m", { level: 5, qos });
  expect(await world.say(modern, send("other", 1), send("q/a", 1), send("q/a", 2))).toEqual([
    ack(puback, 1),
    ack(puback, 1, "\x97"),
    ack(pubrec, 1, "\x97"),
  ]);
  expect(await world.say(classic, publish("q/a", "m", { qos: 1 }))).toEqual([ack(puback, 1)]);
  expect(world.servers.complaints(0).join()).toContain('the queue of session "away" is full');
});

test("a leaf node accepts the reply of another stream, to which the hub maps the subject", async () => {
  const world = await MqttWorld.start("leaf nodes without JetStream");
  world.servers.reload(0, world.config(0, "", 'mappings { "s.old": "t.new" }'));
  const nats = await createStream(world, {});
  await world.request(nats, "$JS.API.STREAM.CREATE.T", { name: "T", subjects: ["t.>"] });
  const device = await world.connect("device");
  expect(await world.say(device, publish("s/old", "m", { qos: 1 }))).toEqual([ack(puback, 1)]);
});

test("a leaf node does not wait for a stream out of which the hub maps the subject", async () => {
  const world = await MqttWorld.start("leaf nodes without JetStream");
  world.servers.reload(0, world.config(0, "", 'mappings { "s.old": "elsewhere" }'));
  const [hub, leaf] = [await createStream(world, {}), await world.nats()];
  const seen: string[] = [];
  hub.subscribe("elsewhere", ({ body }) => seen.push(`hub ${body}`));
  leaf.subscribe("s.old", ({ body }) => seen.push(`leaf ${body}`));
  const device = await world.connect("device", {}, 1);
  device.send(publish("s/old", "a", { qos: 1 }) + publish("s/new", "b", { qos: 1, id: 2 }));
  await world.run(1000);
  expect(device.take()).toEqual([ack(puback, 1), ack(puback, 2)]);
  expect([seen, await bodiesIn(world, hub)]).toEqual([["leaf a", "hub a"], ["b"]]);
});

test("a subscriber that echoes the name of the stream does not acknowledge for it", async () => {
  const world = await MqttWorld.start("a cluster");
  const nats = await createStream(world, { max_msg_size: 1 });
  world.servers.delay(3, 20);
  for (const at of world.fronts) {
    const echo = at === 0 ? nats : world.servers.client(at);
    await world.run();
    echo.subscribe("s.>", ({ reply, body }) => echo.publish(reply, body));
  }
  for (const at of world.fronts) {
    const device = await world.connect(`device-${at}`, { level: 5 }, at);
    device.send(publish("s/a", '{"stream":"S"}', { level: 5, qos: 1 }));
    await world.run(1000);
    expect(device.take()).toEqual([ack(puback, 1, "\x80")]);
  }
});

test("an MQTT service in another account can respond to a captured request", async () => {
  const accounts = `accounts {
    A { jetstream: true, users: [{ user: a, password: a }], imports: [{ service { account: B, subject: "s.ask" } }] }
    B { users: [{ user: b, password: b }], exports: [{ service: "s.ask" }] }
  }`;
  const world = await MqttWorld.start("one server", "", accounts);
  await createStream(world, {}, "a");
  const device = await world.connect("device", { level: 5, user: "a" });
  const service = await world.connect("service", { level: 5, user: "b" });
  await world.say(device, subscribePacket("back", 0, 5));
  await world.say(service, subscribePacket("s/ask", 0, 5));
  await world.say(
    device,
    publish("s/ask", "?", { level: 5, qos: 1, properties: `\x08${field("back")}` }),
  );
  const [responseTopic = "back"] = service.take()[0]?.match(/_R_[\w/]+/) ?? [];
  await world.say(service, publish(responseTopic, "answer", { level: 5 }));
  expect(device.take()).toEqual([publish("back", "answer", { level: 5 })]);
});

test("the server of an unreplicated session log serves its clients without a meta leader", async () => {
  const world = await MqttWorld.start("a cluster", "stream_replicas: 1");
  await world.connect("first");
  const { cluster } = await world.request(await world.nats(), "$JS.API.STREAM.INFO.$MQTT_log");
  const { leader } = cluster as { leader: string };
  const host = world.fronts.findIndex((at) => world.servers.at(at).name === leader);
  const device = await world.connect("device", {}, host);
  for (const at of world.fronts.filter((other) => other !== host)) {
    world.servers.kill(at);
  }
  await world.run(5000);
  device.send(publish("a", "m", { qos: 1 }));
  await world.run(5000);
  expect(device.take()).toEqual([ack(puback, 1)]);
  expect((await world.connect("late", {}, host)).connack).toBe("\x20\x02\0\0");
});

test("a stream is waited for from its creation to its deletion, by a device that keeps publishing on one topic", async () => {
  const world = await MqttWorld.start("one server");
  const [device, nats] = [await world.connect("device", { level: 5 }), await world.nats()];
  const send = (): Promise<string[]> =>
    world.say(device, publish("s/a", "m", { level: 5, qos: 1 }));
  expect(await send()).toEqual([ack(puback, 1)]);
  await createStream(world, { max_msg_size: 1 });
  expect(await send()).toEqual([ack(puback, 1, "\x80")]);
  await world.request(nats, "$JS.API.STREAM.DELETE.S");
  expect(await send()).toEqual([ack(puback, 1)]);
});
