// Tests that one user of an account cannot use MQTT to discard the session of another, or to write
// to that user's subjects.

import { describe, expect, test } from "bun:test";
import {
  field,
  publishPacket as publish,
  subscribePacket as subscribe,
} from "../../support/raw-mqtt.ts";
import { ack, MqttWorld } from "./mqtt-world.ts";

const user = (name: string, root: string, isConfined: boolean): string =>
  `{ user: ${name}, password: ${name}, permissions: { publish: "${root}.>", subscribe: ["${root}.>", "_INBOX.${root}.>"], confined: ${isConfined} } }`;
const users = `authorization { users: [{ user: admin, password: admin }
  ${[user("ann", "ann", false), user("bob", "bob", false), user("renamed", "ann", false), user("eve", "ann", true)].join("\n")}
] }`;
const [resumed, notAuthorized] = ["\x20\x02\x01\0", "\x20\x02\0\x05"];

describe.each(["one server", "a cluster"] as const)("on %s", (shape) => {
  test("a session passes only to a user who is not confined and may receive its messages", async () => {
    const world = await MqttWorld.start(shape, "", users);
    const expectRejections = async (): Promise<void> => {
      for (const name of ["bob", "eve"]) {
        for (const expiry of [0, 60]) {
          expect((await world.connect("phone", { user: name, expiry })).connack).toBe(
            notAuthorized,
          );
        }
      }
    };
    const phone = await world.connect("phone", { user: "ann", expiry: 60 });
    await world.say(phone, subscribe("ann/#", 1));
    await expectRejections();
    expect(phone.isClosed).toBe(false);
    await world.say(phone, "\xe0\0");
    await world.say(
      await world.connect("from", { user: "ann" }),
      publish("ann/x", "kept", { qos: 1 }),
    );
    for (const at of world.fronts) {
      world.servers.kill(at);
      world.servers.start(at);
    }
    await world.run(5000);
    await expectRejections();
    const next = await world.connect("phone", { user: "renamed", expiry: 60 });
    expect([next.connack, next.take().join().slice(-4)]).toEqual([resumed, "kept"]);
  });
});

test("the response topic and properties of a confined user's messages and wills are checked", async () => {
  const world = await MqttWorld.start("one server", "", users);
  const admin = await world.nats("admin");
  const stream = { name: "S", subjects: ["ann.>", "bob.>"], allow_rollup_hdrs: true };
  await world.request(admin, "$JS.API.STREAM.CREATE.S", stream);
  await world.request(admin, "bob.k");
  for (const [properties, result] of [
    [`\x08${field("bob/k")}`, "\x87"],
    [`\x26${field("Nats-Rollup")}${field("all")}`, "\x87"],
    [`\x08${field("ann/reply")}`, "\x87"],
    [`\x08${field("_INBOX/ann/reply")}`, ""],
  ] as const) {
    const will = { topic: "ann/will", properties };
    const eve = await world.connect("eve", { user: "eve", level: 5, will });
    const packets = [0, 1].map((qos) => publish("ann/k", "m", { level: 5, qos, properties }));
    expect(await world.say(eve, ...packets)).toEqual([ack(0x40, 1, result)]);
    eve.drop();
    await world.run();
  }
  expect(
    await world.request(admin, "$JS.API.STREAM.INFO.S", { subjects_filter: ">" }),
  ).toMatchObject({
    state: { subjects: { "bob.k": 1, "ann.k": 2, "ann.will": 1 } },
  });
});

test("the ids of a confined user's messages and wills do not suppress another's message", async () => {
  const world = await MqttWorld.start("one server", "", users);
  const admin = await world.nats("admin");
  await world.request(admin, "$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["ann.>"] });
  const properties = `\x26${field("Nats-Msg-Id")}${field("1")}`;
  for (const name of ["eve", "admin"]) {
    const topic = `ann/${name}`;
    const device = await world.connect(name, { user: name, level: 5, will: { topic, properties } });
    await world.say(
      device,
      ...[0, 1, 2].map((qos) => publish(topic, "m", { level: 5, qos, properties })),
    );
    device.drop();
    await world.run();
  }
  expect(
    await world.request(admin, "$JS.API.STREAM.INFO.S", { subjects_filter: ">" }),
  ).toMatchObject({ state: { subjects: { "ann.eve": 1, "ann.admin": 1 } } });
});
