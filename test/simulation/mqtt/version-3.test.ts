// Tests MQTT 3.1.1 and the exchange with NATS clients, byte for byte, on one server, in a cluster
// and on leaf nodes.

import { beforeEach, describe, expect, test } from "bun:test";
import {
  packet,
  publishPacket as publish,
  subscribePacket as subscribe,
  unsubscribePacket,
} from "../../support/raw-mqtt.ts";
import type { Received } from "../host/simulated-client.ts";
import { ack, type Device, hello, MqttWorld, shapes, Wire } from "./mqtt-world.ts";

const [puback, pubrec, pubrel, pubcomp] = [0x40, 0x50, 0x62, 0x70];
const disconnect = "\xe0\0";
const kept = { expiry: 1 };
const [fresh, resumed] = ["\x20\x02\0\0", "\x20\x02\x01\0"];
const suback = (code: number): string => ack(0x90, 1, String.fromCharCode(code));
const repeated = (sent: string): string =>
  String.fromCharCode(sent.charCodeAt(0) | 8) + sent.slice(1);

describe.each([...shapes])("on %s", (shape) => {
  let world: MqttWorld;
  beforeEach(async () => {
    world = await MqttWorld.start(shape);
  });

  test("clean sessions exchange messages of every QoS without a write to storage", async () => {
    const [from, to] = [await world.connect("from"), await world.connect("to")];
    expect(await world.say(to, subscribe("clean/#", 2))).toEqual([suback(2)]);
    const sent = [
      publish("clean", "0"),
      publish("clean/a", "1", { qos: 1, id: 7 }),
      publish("clean/b", "2", { qos: 2, id: 8 }),
    ];
    expect(await world.say(from, ...sent)).toEqual([ack(puback, 7), ack(pubrec, 8)]);
    expect(to.take()).toEqual([
      publish("clean", "0"),
      publish("clean/a", "1", { qos: 1, id: 1 }),
      publish("clean/b", "2", { qos: 2, id: 2 }),
    ]);
    expect(await world.say(from, repeated(sent[2] ?? ""), ack(pubrel, 8), ack(pubrel, 8))).toEqual([
      ack(pubrec, 8),
      ack(pubcomp, 8),
      ack(pubcomp, 8),
    ]);
    expect(await world.say(to, ack(puback, 1), ack(pubrec, 2))).toEqual([ack(pubrel, 2)]);
    expect(await world.streamState("$MQTT_log")).toMatchObject({ last_seq: 0, consumer_count: 0 });
  });

  test("topics and subjects map to each other, with the Nmqtt-Pub header", async () => {
    const [nats, device] = [await world.nats(), await world.connect("mapped")];
    const seen: Received[] = [];
    nats.subscribe("map.>", (message) => seen.push(message));
    await world.say(device, subscribe("map/+/x"));
    await world.say(device, publish("map/a.b/living room//", "p"));
    expect(seen).toEqual([
      {
        subject: "map.a//b.living/20room././",
        reply: "",
        headers: "NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n",
        body: "p",
      },
    ]);
    nats.publish("map.my/20room.x", "q", "", "Any: header\r\n");
    expect(await world.say(device)).toEqual([publish("map/my room/x", "q")]);
  });

  test("a leading wildcard matches no topic that begins with $, and internal subjects are closed", async () => {
    const device = await world.connect("dollar");
    expect(
      await world.say(device, subscribe("#", 1), subscribe("$MQTT/#"), subscribe("a/#/b")),
    ).toEqual([suback(1), suback(0x80), suback(0x80)]);
    expect(
      await world.say(device, publish("$own/a", "", { qos: 1 }), publish("$MQTT/rmsgs/a", "x")),
    ).toEqual([ack(puback, 1)]);
    expect(await world.streamState("$MQTT_rmsgs")).toMatchObject({ messages: 0 });
    device.drop();
  });

  test("a subscription does not receive the message that was sent directly before it, except as retained", async () => {
    const device = await world.connect("hasty", kept);
    const sent = publish("hasty/a", "m", { qos: 1, retain: true });
    expect(await world.say(device, sent, subscribe("hasty/+", 1))).toEqual([
      ack(puback, 1),
      suback(1),
      sent,
    ]);
    await world.say(device, unsubscribePacket("hasty/+"), publish("hasty/a", "", { retain: true }));
    await world.connect("hasty");
  });

  test("what a client sent before it reconnected is not lost in the takeover", async () => {
    const watcher = await world.connect("watching");
    await world.say(watcher, subscribe("last/+"));
    const at = world.fronts[0] ?? 0;
    const first = await world.connect("returning", kept, at);
    const second = new Wire(world.outside, at);
    await world.run();
    // The SUBSCRIBE waits for storage, so the packets after it are still unread when the next
    // CONNECT arrives.
    first.send(subscribe("unused", 1) + publish("last/words", "m"));
    await world.run(1);
    expect(await world.say(second, hello("returning"))).toEqual([fresh]);
    expect([watcher.take(), first.take().at(-1)]).toEqual([[publish("last/words", "m")], "closed"]);
  });

  test("a retained message goes to new subscriptions until an empty one deletes it", async () => {
    const from = await world.connect("retaining");
    await world.say(
      from,
      publish("kept/a", "old", { retain: true }),
      publish("kept/a", "new", { qos: 1, retain: true }),
      publish("kept", "top", { retain: true }),
    );
    for (const fields of [{}, kept]) {
      const to = await world.connect("retained", fields);
      const [first, ...rest] = await world.say(to, subscribe("kept/#", 2));
      expect([first, ...rest.toSorted()]).toEqual([
        suback(2),
        publish("kept", "top", { retain: true }),
        publish("kept/a", "new", { qos: 1, retain: true }),
      ]);
    }
    const to = await world.connect("retained");
    await world.say(to, subscribe("kept/a"));
    await world.say(
      from,
      publish("kept/a", "", { retain: true }),
      publish("kept", "", { retain: true }),
    );
    expect(await world.say(to, subscribe("kept/#"))).toEqual([publish("kept/a", ""), suback(0)]);
    await world.run(2500);
    expect(await world.streamState("$MQTT_rmsgs")).toMatchObject({ messages: 0 });
  });

  test("a NATS publisher sets QoS and retain by header, also for a disconnected session", async () => {
    const nats = await world.nats();
    await world.say(
      await world.connect("header", kept),
      subscribe("by/#", 2),
      subscribe("by/+", 1),
      disconnect,
    );
    nats.publish("by.a", "lost");
    nats.publish("by.a", "queued", "", "Nmqtt-Pub: 1\r\nNmqtt-Retain: true\r\n");
    await world.run();
    expect((await world.connect("header", kept)).take()).toEqual([
      publish("by/a", "queued", { qos: 1 }),
    ]);
    const late = await world.connect("late");
    expect(await world.say(late, subscribe("by/a"))).toEqual([
      suback(0),
      publish("by/a", "queued", { retain: true }),
    ]);
  });

  test("a resumed session repeats unfinished deliveries in order, with their identifiers, and only then", async () => {
    const [from, first] = [await world.connect("source"), await world.connect("resumed", kept)];
    await world.say(first, subscribe("again", 2));
    const message = (id: number, qos: number): string => publish("again", `m${id}`, { qos, id });
    await world.say(
      from,
      message(1, 1),
      message(2, 1),
      message(3, 2),
      ack(pubrel, 3),
      message(4, 2),
      ack(pubrel, 4),
    );
    expect(first.take()).toEqual([message(1, 1), message(2, 1), message(3, 2), message(4, 2)]);
    expect(await world.say(first, ack(puback, 1), ack(pubrec, 3))).toEqual([ack(pubrel, 3)]);
    await world.run(40_000);
    expect(first.take()).toEqual([]);
    first.drop();
    await world.say(from, message(5, 1));
    const second = await world.connect("resumed", kept);
    expect([first.connack, second.connack]).toEqual([fresh, resumed]);
    expect(second.take()).toEqual([
      repeated(message(2, 1)),
      ack(pubrel, 3),
      repeated(message(4, 2)),
      message(5, 1),
    ]);
    await world.say(
      second,
      unsubscribePacket("again"),
      ack(puback, 2),
      ack(pubcomp, 3),
      ack(pubrec, 4),
      ack(puback, 5),
    );
    await world.say(second, ack(pubcomp, 4), disconnect);
    await world.say(from, message(6, 1));
    expect((await world.connect("resumed", kept)).take()).toEqual([]);
  });

  test("a QoS 2 message of a persistent session is published once, whichever connection releases it", async () => {
    const [to, first] = [await world.connect("once"), await world.connect("releasing", kept)];
    await world.say(to, subscribe("once"));
    await world.say(first, publish("once", "m", { qos: 2, id: 9 }));
    expect(await world.say(await world.connect("releasing", kept), ack(pubrel, 9))).toEqual([
      ack(pubcomp, 9),
    ]);
    expect(await world.say(await world.connect("releasing", kept), ack(pubrel, 9))).toEqual([
      ack(pubcomp, 9),
    ]);
    expect(to.take()).toEqual([publish("once", "m")]);
  });

  test("a new connection replaces the old one, and a clean one ends the stored session", async () => {
    const all: Device[] = [];
    for (const fields of [{}, {}, kept, kept, {}, kept]) {
      all.push(await world.connect("a.* b>", fields));
    }
    expect(all.map(({ connack }) => connack)).toEqual([fresh, fresh, fresh, resumed, fresh, fresh]);
    expect(all.map(({ isClosed }) => isClosed)).toEqual([true, true, true, true, true, false]);
  });

  test("the will is published after a takeover, a lost connection or silence, but not after DISCONNECT", async () => {
    await world.say(await world.connect("mourner", kept), subscribe("will/+", 1), disconnect);
    const dying = (name: string, keepalive = 0): ReturnType<MqttWorld["connect"]> =>
      world.connect(name, { keepalive, will: { topic: `will/${name}`, flags: 0x08 } });
    await world.say(await dying("polite"), disconnect);
    await dying("replaced");
    await world.connect("replaced");
    (await dying("lost")).drop();
    const silent = await dying("silent", 2);
    await world.run(2500);
    expect(silent.isClosed).toBeFalse();
    await world.run(1000);
    expect((await world.connect("mourner", kept)).take()).toEqual([
      publish("will/replaced", "gone", { qos: 1 }),
      publish("will/lost", "gone", { qos: 1, id: 2 }),
      publish("will/silent", "gone", { qos: 1, id: 3 }),
    ]);
  });

  test.each([
    ["clean", {}],
    ["persistent", kept],
  ])(
    "a shared subscription of %s sessions delivers each message to one member",
    async (name, fields) => {
      const members = [
        await world.connect(`${name}1`, fields),
        await world.connect(`${name}2`, fields),
      ];
      const [other, from] = [await world.connect("other group"), await world.connect("sharing")];
      for (const member of members) {
        await world.say(member, subscribe(`$share/g/${name}/jobs`, 1));
      }
      await world.say(other, subscribe(`$share/g/${name}/+`));
      await world.say(
        from,
        ...Array.from({ length: 20 }, (_, at) =>
          publish(`${name}/jobs`, String.fromCharCode(65 + at), { qos: 1, id: at + 1 }),
        ),
      );
      const taken = members.map((member) => member.take().map((received) => received.at(-1)));
      expect([new Set(taken.flat()).size, taken.flat().length, other.take().length]).toEqual([
        20, 20, 20,
      ]);
      // A leaf node prefers its own members of a queue group.
      expect(
        taken.every(({ length }) => length > 0) || shape === "leaf nodes without JetStream",
      ).toBeTrue();
    },
  );

  test("a shared group queues for its disconnected sessions, unless a clean member is connected", async () => {
    await world.say(await world.connect("worker", kept), subscribe("$share/w/work", 1), disconnect);
    const from = await world.connect("boss");
    await world.say(from, publish("work", "first", { qos: 1 }));
    const helper = await world.connect("temporary");
    await world.say(helper, subscribe("$share/w/work", 1));
    await world.say(from, publish("work", "second", { qos: 1 }));
    expect(helper.take()).toEqual([publish("work", "second", { qos: 1 })]);
    expect((await world.connect("worker", kept)).take()).toEqual([
      publish("work", "first", { qos: 1 }),
    ]);
  });

  test("sessions are listed and deleted by request", async () => {
    const [nats, device] = [await world.nats(), await world.connect("listed", kept)];
    await world.say(device, subscribe("list", 1), publish("list", "x", { qos: 1 }));
    const described = {
      client_id: "listed",
      connected: true,
      subscriptions: [{ filter: "list", qos: 1 }],
      queued_messages: 1,
    };
    expect(await world.request(nats, "$MQTT.API.SESSION.LIST", { prefix: "list" })).toMatchObject({
      total: 1,
      sessions: [described],
    });
    const remove = (): Promise<unknown> =>
      world.request(nats, "$MQTT.API.SESSION.DELETE", { client_id: "listed" });
    expect([await remove(), await remove()]).toMatchObject([
      { success: true },
      { error: { code: 404 } },
    ]);
    expect(await world.say(device)).toEqual(["closed"]);
    expect((await world.connect("listed", kept)).connack).toBe(fresh);
  });

  test("a Sparkplug birth is retained as a certificate, and a death gets the current time", async () => {
    const device = await world.connect("sparkplug");
    await world.say(device, publish("spBv1.0/g/NBIRTH/n", "born"));
    expect(await world.say(device, subscribe("$sparkplug/#"))).toEqual([
      suback(0),
      publish("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", "born", { retain: true }),
    ]);
    const [, death = ""] = await world.say(
      device,
      subscribe("spBv1.0/#"),
      publish("spBv1.0/g/NDEATH/n", "\x18\x05\x08\x01"),
    );
    const millis = [...death.slice(-6)].reduce(
      (sum, byte, at) => sum + (byte.charCodeAt(0) & 0x7f) * 128 ** at,
      0,
    );
    expect(death.slice(-9, -6)).toBe("\x18\x05\x08");
    expect(Math.abs(millis - world.outside.clock.wallMillis())).toBeLessThan(1000);
  });
});

describe("on one server", () => {
  test("subscribe permissions apply to retained and queued messages, and publish permissions to wills", async () => {
    const users = `authorization { users: [{ user: all, password: all }, { user: some, password: some, permissions { subscribe { deny: "p.no" }, publish { deny: "p.will" } } }] }`;
    const world = await MqttWorld.start("one server", "", users);
    await world.say(
      await world.connect("device", { ...kept, user: "all" }),
      subscribe("p/#", 1),
      disconnect,
    );
    const from = await world.connect("from", { user: "all" });
    await world.say(
      from,
      publish("p/no", "x", { qos: 1, retain: true }),
      publish("p/yes", "y", { qos: 1, retain: true }),
      subscribe("p/will"),
    );
    const device = await world.connect("device", {
      ...kept,
      user: "some",
      will: { topic: "p/will" },
    });
    expect(device.take()).toEqual([publish("p/yes", "y", { qos: 1, id: 2 })]);
    expect(await world.say(device, subscribe("p/+"), subscribe("p/no"))).toEqual([
      suback(0),
      publish("p/yes", "y", { retain: true }),
      suback(0x80),
    ]);
    expect(await world.say(device, publish("p/will", "z", { qos: 1, retain: true }))).toEqual([
      ack(puback, 1),
    ]);
    device.drop();
    expect(await world.say(from, subscribe("p/will"))).toEqual([suback(0)]);
  });

  test("mappings and stream imports apply to live, queued and retained messages", async () => {
    const accounts = `accounts {
      A { jetstream: true, users: [{ user: a, password: a }], mappings { "old.*": "new.$1" }, exports: [{ stream: "new.>" }] }
      B { jetstream: true, users: [{ user: b, password: b }], imports: [{ stream { account: A, subject: "new.>" }, prefix: a }] }
    }`;
    const world = await MqttWorld.start("one server", "", accounts);
    const [from, live] = [
      await world.connect("from", { user: "a" }),
      await world.connect("live", { user: "b" }),
    ];
    await world.say(live, subscribe("a/new/+", 1));
    await world.say(
      await world.connect("away", { ...kept, user: "b" }),
      subscribe("a/#", 1),
      disconnect,
    );
    await world.say(from, publish("old/x", "m", { qos: 1, retain: true }));
    const imported = publish("a/new/x", "m", { qos: 1 });
    expect([live.take(), (await world.connect("away", { ...kept, user: "b" })).take()]).toEqual([
      [imported],
      [imported],
    ]);
    expect(await world.say(from, subscribe("+/x"))).toEqual([
      suback(0),
      publish("new/x", "m", { retain: true }),
    ]);
  });

  test("an account without JetStream has only clean sessions, and no retained messages", async () => {
    const world = await MqttWorld.start(
      "one server",
      "",
      "accounts { A { users: [{ user: a, password: a }] } }",
    );
    expect((await world.connect("kept", { ...kept, user: "a" })).connack).toBe("\x20\x02\0\x03");
    const will = { topic: "a", flags: 0x20 };
    expect((await world.connect("will", { user: "a", will })).connack).toBe("\x20\x02\0\x03");
    expect((await world.connect("will", { user: "a", will, level: 5 })).connack).toBe(
      "\x20\x03\0\x9a\0",
    );
    const device = await world.connect("clean", { user: "a" });
    expect(await world.say(device, subscribe("a"), publish("a", "m", { qos: 1 }))).toEqual([
      suback(0),
      ack(puback, 1),
      publish("a", "m"),
    ]);
    expect(await world.say(device, publish("a", "m", { retain: true }))).toEqual(["closed"]);
  });

  test("a stream stores what a device publishes, and its consumers do not publish it again", async () => {
    const world = await MqttWorld.start("one server");
    const [nats, device] = [await world.nats(), await world.connect("sensor", kept)];
    await world.request(nats, "$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["plant.>"] });
    await world.say(device, subscribe("#", 1));
    device.take();
    await world.say(device, publish("plant/7/temp", "21", { qos: 1 }), ack(puback, 1));
    const bodies: string[] = [];
    nats.subscribe("out", ({ subject, body }) => bodies.push(`${subject} ${body}`));
    nats.publish(
      "$JS.API.CONSUMER.CREATE.S",
      JSON.stringify({ stream_name: "S", config: { deliver_subject: "out" } }),
      "$reply",
    );
    expect(await world.say(device)).toEqual([]);
    expect(bodies).toEqual(["plant.7.temp 21"]);
  });

  test("the options for QoS 2, the window and inactive sessions apply, and a reload changes the window", async () => {
    const options =
      "reject_qos2_publish: true, downgrade_qos2_subscribe: true, consumer_inactive_threshold: 5s, max_ack_pending:";
    const world = await MqttWorld.start("one server", `${options} 1`);
    const device = await world.connect("device", kept);
    const sent = [1, 2, 3].map((id) => publish("a", "m", { qos: 1, id }));
    expect(await world.say(device, subscribe("a", 2))).toEqual([suback(1)]);
    expect((await world.say(device, ...sent)).filter((one) => one[0] === "\x32")).toEqual(
      sent.slice(0, 1),
    );
    expect(await world.say(device, publish("a", "m", { qos: 2 }))).toEqual(["closed"]);
    expect((await world.connect("will", { will: { topic: "w", flags: 0x10 } })).connack).toBe(
      "\x20\x02\0\x10",
    );
    world.servers.reload(0, world.config(0, `${options} 2`));
    expect(() => world.servers.reload(0, world.config(0, "max_ack_pending: 2"))).toThrow(
      "config reload not supported for MQTT",
    );
    expect(await world.say(await world.connect("device", kept), disconnect)).toHaveLength(3);
    await world.run(5500);
    expect((await world.connect("device", kept)).connack).toBe(fresh);
  });

  test("a client id that keeps replacing its own connection is rejected until it pauses", async () => {
    const world = await MqttWorld.start("one server");
    const connacks: string[] = [];
    for (let count = 0; count < 12; count++) {
      connacks.push((await world.connect("flapping")).connack);
    }
    expect(connacks).toEqual([...Array(11).fill(fresh), "\x20\x02\0\x03"]);
    await world.run(1000);
    expect((await world.connect("flapping")).connack).toBe(fresh);
  });

  test("a client that closes its connection as it opens the next one is not flapping", async () => {
    const world = await MqttWorld.start("one server");
    let last: Wire = await world.connect("hasty", kept);
    for (let count = 0; count < 15; count++) {
      const next = new Wire(world.outside, 0);
      await world.run(20);
      last.send(subscribe(`a/${count}`, 1) + disconnect);
      next.send(hello("hasty", kept));
      await world.run(100);
      expect(next.take()).toEqual([resumed]);
      last = next;
    }
  });

  test("many retained messages are sent as fast as the client acknowledges them", async () => {
    const world = await MqttWorld.start("one server");
    const [from, to] = [await world.connect("from"), await world.connect("to", kept)];
    await world.say(
      from,
      ...Array.from({ length: 2500 }, (_, at) =>
        publish(`many/${at}`, "x".repeat(500), { qos: 1, id: at + 1, retain: true }),
      ),
    );
    await world.say(from, publish("other/1", "x".repeat(500), { qos: 1, retain: true }));
    await world.run(1000);
    const topics = new Set<string>();
    to.onPacket = (received) => {
      if (received[0] === "\x33") {
        topics.add(received.slice(5, -502));
        to.send(packet(puback, received.slice(-502, -500)));
      }
    };
    to.send(subscribe("many/+", 1));
    expect(await world.servers.millisUntil(() => topics.size === 2500)).toBeLessThan(5000);
    await world.run();
    expect(topics.size).toBe(2500);
    // A long replay does not keep the server from reading the client.
    const replay = await world.say(from, subscribe("many/+"), "\xc0\0");
    expect([replay.length, replay.indexOf("\xd0\0") < 2000]).toEqual([2502, true]);
  });

  test("the block's own credentials, no_auth_user and timeout replace those of the server", async () => {
    const users = "authorization { users: [{ user: a, password: a }] }";
    const accepts = async (world: MqttWorld, user?: string): Promise<boolean> =>
      (await world.connect("device", user === undefined ? {} : { user })).connack === fresh;
    const byUser = await MqttWorld.start(
      "one server",
      "authorization { user: m, password: m, timeout: 5 }",
      "authorization { user: a, password: a }",
    );
    const byToken = await MqttWorld.start("one server", "authentication { token: t }");
    const byDefault = await MqttWorld.start("one server", "no_auth_user: a", users);
    expect([
      await accepts(byUser, "m"),
      await accepts(byUser, "a"),
      await accepts(byToken, "t"),
      await accepts(byToken),
      await accepts(byDefault),
    ]).toEqual([true, false, true, false, true]);
    const silent = new Wire(byUser.outside, 0);
    expect(await byUser.servers.millisUntil(() => silent.isClosed, 6000)).toBeGreaterThan(4900);
    expect(silent.isClosed).toBeTrue();
  });

  test("js_domain selects the streams of the hub although the leaf node has its own", async () => {
    const world = await MqttWorld.start("leaf nodes without JetStream");
    await world.say(await world.connect("roaming", kept, 1), subscribe("a", 1), disconnect);
    world.servers.kill(2);
    world.servers.start(2, world.config(2, "", 'jetstream { store_dir: "/data", domain: leaf }'));
    await world.run(3000);
    expect((await world.connect("roaming", kept, 2)).connack).toBe(resumed);
  });

  test("a leaf node with its own streams and its hub each queue the other's messages once", async () => {
    const world = await MqttWorld.start("one server", "", "leafnodes { port: 7422 }");
    world.servers.start(
      1,
      world
        .config(1, "", 'leafnodes { remotes: [{ url: "nats://10.0.0.1:7422" }] }')
        .replace("jetstream {", "jetstream { domain: leaf,"),
    );
    await world.run(2000);
    for (const at of [0, 1]) {
      await world.say(await world.connect("same id", kept, at), subscribe("a", 1), disconnect);
    }
    for (const at of [0, 1]) {
      await world.say(await world.connect("from", {}, at), publish("a", `${at}`, { qos: 1 }));
    }
    for (const at of [0, 1]) {
      expect((await world.connect("same id", kept, at)).take()).toEqual([
        publish("a", "0", { qos: 1 }),
        publish("a", "1", { qos: 1, id: 2 }),
      ]);
    }
  });

  test("monitoring shows the listener, the clients and the sessions", async () => {
    const world = await MqttWorld.start("one server", "ack_wait: 10s");
    await world.say(
      await world.connect("watched", kept),
      subscribe("a/b", 1),
      publish("a/b", "m", { qos: 1 }),
    );
    const json = (path: string): Promise<unknown> =>
      world.servers.finish(world.servers.fetchJson(0, path));
    expect(await json("/varz")).toMatchObject({ mqtt: { port: 1883, ack_wait: 10e9 } });
    expect(await json("/connz?mqtt_client=watched&subs=1")).toMatchObject({
      connections: [
        {
          type: "mqtt",
          mqtt_client: "watched",
          in_msgs: 1,
          out_msgs: 1,
          subscriptions_list: ["a.b"],
        },
      ],
    });
    expect(await world.servers.get(0, "/metrics")).toMatch(/^midge_mqtt_queued_messages\{.*\} 1$/m);
  });
});
