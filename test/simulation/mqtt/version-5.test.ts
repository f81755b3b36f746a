// Tests what MQTT 5 adds, byte for byte, on one server and in a cluster.

import { beforeEach, describe, expect, test } from "bun:test";
import {
  field,
  type PublishFields,
  packet,
  publishPacket,
  subscribePacket,
  twoBytes,
  unsubscribePacket,
} from "../../support/raw-mqtt.ts";
import type { Received } from "../host/simulated-client.ts";
import { ack, fourBytes, type Hello, MqttWorld } from "./mqtt-world.ts";

const publish = (topic: string, payload: string, fields: PublishFields = {}): string =>
  publishPacket(topic, payload, { ...fields, level: 5 });
const subscribe = (filter: string, options = 0, id = 0): string =>
  id === 0
    ? subscribePacket(filter, options, 5)
    : packet(
        0x82,
        `\0\x01\x02\x0b${String.fromCharCode(id)}${field(filter)}${String.fromCharCode(options)}`,
      );
const suback = (code: number): string => ack(0x90, 1, `\0${String.fromCharCode(code)}`);
const closedWith = (code: number): string[] => [packet(0xe0, String.fromCharCode(code)), "closed"];
const user = (name: string, value: string): string => `\x26${field(name)}${field(value)}`;
const expiry = (seconds: number): string => `\x02${fourBytes(seconds)}`;
const alias = (number: number): string => `\x23${twoBytes(number)}`;
const disconnect = "\xe0\0";

describe.each(["one server", "a cluster"] as const)("on %s", (shape) => {
  let world: MqttWorld;
  const connect = (id: string, fields: Hello = {}): ReturnType<MqttWorld["connect"]> =>
    world.connect(id, { ...fields, level: 5 });
  const isPresent = async (id: string, fields: Hello): Promise<boolean> => {
    const device = await connect(id, fields);
    await world.say(device, disconnect);
    return device.connack[2] === "\x01";
  };
  beforeEach(async () => {
    const users =
      'authorization { users: [{ user: a, password: a, permissions { publish { deny: "no" }, subscribe { deny: "no" } } }] }\nno_auth_user: a';
    world = await MqttWorld.start(shape, "max_keepalive: 600", users);
  });

  test("CONNACK states the limits, an assigned client id and the keep-alive, and declines enhanced authentication", async () => {
    const { connack } = await connect("", { cleanStart: false });
    expect(connack.slice(2, 4) + connack.slice(5, 19)).toBe(
      `\0\0\x22\0\x40\x21\x20\0\x27${fourBytes((1 << 20) - 256)}\x12\0\x16`,
    );
    expect(connack.slice(-3)).toBe(`\x13${twoBytes(600)}`);
    expect((await connect("scram", { properties: `\x15${field("SCRAM-SHA-1")}` })).connack).toBe(
      "\x20\x03\0\x8c\0",
    );
    expect((await connect("stranger", { user: "x" })).connack).toBe("\x20\x03\0\x87\0");
  });

  test("reason codes report denials, unknown identifiers and a takeover", async () => {
    const device = await connect("codes");
    const sent = [
      subscribe("no"),
      subscribe("$share//a"),
      unsubscribePacket("never", 5),
      publish("no", "", { qos: 1 }),
      publish("no", "", { qos: 2 }),
      ack(0x62, 1),
    ];
    expect(await world.say(device, ...sent)).toEqual([
      suback(0x87),
      suback(0x8f),
      ack(0xb0, 1, "\0\x11"),
      ack(0x40, 1, "\x87"),
      ack(0x50, 1, "\x87"),
      ack(0x70, 1, "\x92"),
    ]);
    await connect("codes");
    expect(device.take()).toEqual(closedWith(0x8e));
  });

  test("properties reach live, queued and retained subscribers unchanged and in order", async () => {
    const [from, live] = [await connect("from"), await connect("live")];
    await world.say(live, subscribe("props", 1));
    await world.say(await connect("queued", { expiry: 60 }), subscribe("props", 1), disconnect);
    const users =
      user("b", "1") +
      user("a", " two\r\nlines") +
      user("b", "3") +
      user("Nmqtt-Retain", "1") +
      user("Nats-Rollup", "all") +
      user("", "\xc3\xa9");
    const properties = `\x08${field("re/ply")}\x09${field("\0\xff")}\x01\x01\x03${field("text/plain")}${users}`;
    await world.say(from, publish("props", "m", { qos: 1, retain: true, properties }));
    const expected = publish("props", "m", { qos: 1, properties });
    expect([live.take(), (await connect("queued", { expiry: 60 })).take()]).toEqual([
      [expected],
      [expected],
    ]);
    expect(await world.say(from, subscribe("props"))).toEqual([
      suback(0),
      publish("props", "m", { retain: true, properties }),
    ]);
  });

  test("a device calls a NATS service, and a NATS client calls a device", async () => {
    const [nats, device] = [await world.nats(), await connect("caller")];
    const requests: Received[] = [];
    nats.subscribe("service.time", (request) => {
      requests.push(request);
      nats.publish(request.reply, "noon", "", "Zone: UTC\r\n");
    });
    await world.say(device, subscribe("caller/+"));
    const call = (id: string): string =>
      publish("service/time", "?", {
        properties: `\x08${field("caller/in")}\x09${field(id)}${user("Lang", "en")}`,
      });
    const reply = (properties: string): string =>
      publish("caller/in", "noon", { properties: properties + user("Zone", "UTC") });
    expect(await world.say(device, call("7"))).toEqual([reply(`\x09${field("7")}`)]);
    expect(requests).toMatchObject([
      {
        reply: "caller.in",
        headers: "NATS/1.0\r\nNmqtt-Pub:0\r\nNmqtt-Correlation: Nw==\r\nLang: en\r\n\r\n",
      },
    ]);
    expect(await world.say(device, call("8"), call("9"))).toEqual([reply(""), reply("")]);
    const response = nats.request("caller.ping", "?");
    const [ping = ""] = await world.say(device);
    await world.say(device, publish(ping.slice(19, -1), "pong"));
    expect((await world.servers.finish(response))?.body).toBe("pong");
  });

  test("a session ends after its expiry interval, which DISCONNECT may change but not raise from 0", async () => {
    const leave = (seconds: number): string => packet(0xe0, `\0\x05\x11${fourBytes(seconds)}`);
    expect([
      await isPresent("expiring", { expiry: 3 }),
      await isPresent("expiring", { expiry: 3 }),
    ]).toEqual([false, true]);
    await world.run(3200);
    expect(
      await world.request(await world.nats(), "$MQTT.API.SESSION.LIST", { prefix: "expiring" }),
    ).toMatchObject({ total: 0 });
    await world.say(await connect("expiring", { expiry: 1 }), leave(0xffffffff));
    await world.run(2000);
    expect([
      await isPresent("expiring", { cleanStart: false }),
      await isPresent("expiring", { cleanStart: false }),
    ]).toEqual([true, false]);
    expect(await world.say(await connect("expiring"), leave(5))).toEqual(closedWith(0x82));
  });

  test("expired messages are not delivered, and the others carry the time that is left", async () => {
    await world.say(await connect("slow", { expiry: 60 }), subscribe("ttl/+", 1), disconnect);
    const from = await connect("hasty");
    await world.say(
      from,
      publish("ttl/a", "m", { qos: 1, retain: true, properties: expiry(2) }),
      publish("ttl/b", "m", { qos: 1, retain: true, properties: expiry(10) }),
    );
    await world.run(3000);
    expect((await connect("slow", { expiry: 60 })).take()).toEqual([
      publish("ttl/b", "m", { qos: 1, id: 2, properties: expiry(7) }),
    ]);
    expect(await world.say(from, subscribe("ttl/+"))).toEqual([
      suback(0),
      publish("ttl/b", "m", { retain: true, properties: expiry(7) }),
    ]);
  });

  test("a delayed will is published once when its delay or its session ends, unless the session is resumed", async () => {
    const watcher = await connect("watcher");
    await world.say(watcher, subscribe("delayed/+"));
    const dying = (name: string, delay: number, seconds: number): ReturnType<typeof connect> =>
      connect(name, {
        expiry: seconds,
        will: { topic: `delayed/${name}`, properties: `\x18${fourBytes(delay)}` },
      });
    const devices = [
      await dying("delay", 2, 60),
      await dying("session", 60, 4),
      await dying("back", 2, 60),
      await dying("cleaned", 60, 60),
    ];
    expect(await world.say(await dying("asked", 60, 0), "\xe0\x01\x04")).toEqual(["closed"]);
    for (const device of devices) {
      device.drop();
    }
    await connect("back", { expiry: 60 });
    await connect("cleaned");
    for (const names of [["asked", "cleaned"], ["delay"], ["session"], []]) {
      expect(watcher.take()).toEqual(names.map((name) => publish(`delayed/${name}`, "gone")));
      await world.run(2000);
    }
  });

  test("topic aliases apply to one connection and direction", async () => {
    const device = await connect("aliased", { properties: "\x22\0\x01" });
    await world.say(device, subscribe("al/+"));
    const sent = [
      publish("al/a", "1", { properties: alias(5) }),
      publish("", "2", { properties: alias(5) }),
      publish("al/b", "3"),
    ];
    expect(await world.say(device, ...sent)).toEqual([
      publish("al/a", "1", { properties: alias(1) }),
      publish("", "2", { properties: alias(1) }),
      publish("al/b", "3"),
    ]);
    for (const [number, code] of [
      [5, 0x82],
      [0, 0x94],
      [65, 0x94],
    ] as const) {
      expect(
        await world.say(await connect("aliased"), publish("", "", { properties: alias(number) })),
      ).toEqual(closedWith(code));
    }
  });

  test.each([0, 60])(
    "Receive Maximum and Maximum Packet Size apply, with session expiry %d",
    async (seconds) => {
      const [from, to] = [
        await connect("fast"),
        await connect("small", { expiry: seconds, properties: `\x21\0\x01\x27${fourBytes(40)}` }),
      ];
      await world.say(to, subscribe("window", 2));
      const message = (id: number, qos: number, size = 1): string =>
        publish("window", "x".repeat(size), { qos, id });
      await world.say(
        from,
        message(1, 2),
        ack(0x62, 1),
        message(2, 1, 28),
        message(3, 1, 27),
        message(4, 1),
        message(0, 0, 30),
      );
      expect(await world.say(to, "\xc0\0")).toEqual([message(1, 2), "\xd0\0"]);
      expect(await world.say(to, ack(0x50, 1, "\x80"))).toEqual([message(3, 1, 27)]);
      expect(await world.say(to, ack(0x40, 3))).toEqual([message(4, 1)]);
    },
  );

  test.each([0, 60])(
    "subscription options and identifiers apply, with session expiry %d",
    async (seconds) => {
      const [device, other] = [
        await connect("options", { expiry: seconds }),
        await connect("other"),
      ];
      const topic = `opt${seconds}`;
      await world.say(
        device,
        subscribe(`${topic}/#`, 0x04 | 2, 1),
        subscribe(`${topic}/+`, 0x08 | 1, 2),
      );
      await world.say(other, publish(`${topic}/a`, "m", { qos: 1, retain: true }));
      expect(device.take()).toEqual([
        publish(`${topic}/a`, "m", { qos: 1, retain: true, properties: "\x0b\x01\x0b\x02" }),
      ]);
      const own = await world.say(
        device,
        publish(topic, "own", { qos: 1 }),
        publish(`${topic}/b`, "own", { qos: 1, id: 2 }),
      );
      expect(own.filter((one) => one[0] !== "\x40")).toEqual([
        publish(`${topic}/b`, "own", { qos: 1, id: 2, properties: "\x0b\x02" }),
      ]);
      const retained = publish(`${topic}/a`, "m", { retain: true });
      const handlings = [0x20, 0x10, 0].map((handling) => subscribe(`${topic}/a`, handling));
      expect(
        await world.say(
          other,
          ...handlings,
          subscribe(`${topic}/+`, 0x10),
          subscribe(`$share/g/${topic}/a`),
        ),
      ).toEqual([suback(0), suback(0), suback(0), retained, suback(0), retained, suback(0)]);
    },
  );
});

test("a client that exceeds the server's Receive Maximum is disconnected", async () => {
  const world = await MqttWorld.start("one server");
  const sent = Array.from({ length: 8193 }, (_, at) => publish("a", "", { qos: 2, id: at + 1 }));
  const received = await world.say(await world.connect("greedy", { level: 5 }), ...sent);
  expect(received.slice(8191)).toEqual([ack(0x50, 8192), ...closedWith(0x93)]);
});

test("a SUBACK or UNSUBACK that exceeds the client's Maximum Packet Size closes the connection", async () => {
  const world = await MqttWorld.start("one server");
  const limited = { level: 5, properties: `\x27${fourBytes(20)}` } as const;
  for (const [first, filter, code] of [
    [0x82, `${field("a")}\0`, "\0"],
    [0xa2, field("a"), "\x11"],
  ] as const) {
    const device = await world.connect("device", limited);
    const filters = (count: number): string => ack(first, 1, `\0${filter.repeat(count)}`);
    expect(await world.say(device, filters(15), filters(16))).toEqual([
      ack(first + 0x0e, 1, `\0${code.repeat(15)}`),
      ...closedWith(0x95),
    ]);
  }
});

test("a user property that looks like the message id of the server is forwarded", async () => {
  const world = await MqttWorld.start("one server");
  const device = await world.connect("device", { level: 5 });
  await world.say(device, subscribe("a"));
  const sent = publish("a", "m", { properties: user("note", "$MQTT.ack.1") });
  expect(await world.say(device, sent)).toEqual([sent]);
});

test("a QoS 0 message that expires while it waits for a QoS 1 message is not delivered", async () => {
  const world = await MqttWorld.start("one server", "max_ack_pending: 1");
  const [to, from] = [
    await world.connect("to", { level: 5 }),
    await world.connect("from", { level: 5 }),
  ];
  await world.say(to, subscribe("a", 1));
  await world.say(from, publish("a", "1", { qos: 1 }), publish("a", "2", { qos: 1, id: 2 }));
  await world.say(from, publish("a", "stale", { properties: expiry(0) }), publish("a", "3"));
  expect((await world.say(to, ack(0x40, 1))).map((one) => one.at(-1))).toEqual([..."123"]);
});

test("a packet of the announced size leaves space for all headers of the server, and 128 bytes of correlation data", async () => {
  const world = await MqttWorld.start("a cluster", "", "max_payload: 4096");
  await world.request(await world.nats(), "$JS.API.STREAM.CREATE.S", {
    name: "S",
    subjects: ["s"],
  });
  const device = await world.connect("device", { level: 5 });
  expect(device.connack).toContain(`\x27${fourBytes(3840)}`);
  const properties = `\x01\x01${expiry(0xffffffff)}\x03${field("t")}\x08${field("r")}\x09${field("c".repeat(128))}`;
  const sized = (bytes: number): string =>
    publish("s", "x".repeat(bytes), { qos: 1, retain: true, properties });
  const sent = sized(3840 - sized(0).length);
  expect([sent.length, await world.say(device, sent)]).toEqual([3840, [ack(0x40, 1)]]);
});
