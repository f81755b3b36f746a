// Tests non-ASCII text in the session log, also beside a server of release 1.7, whose entries the
// tests write themselves, and that unusable stored data is logged.

import { expect, test } from "bun:test";
import { encode } from "@msgpack/msgpack";
import { maxEntryOperations } from "../../../src/mqtt/store/session-state.ts";
import {
  byteText,
  field,
  publishIn,
  publishPacket,
  subscribePacket,
} from "../../support/raw-mqtt.ts";
import { type Hello, MqttWorld, type Shape } from "./mqtt-world.ts";

const kept: Hello = { level: 5, expiry: 600 };

function publish(subject: string, from = "sensor"): unknown[] {
  return ["publish", [subject, "", "", Uint8Array.of(49), 1, false, 0], from, [], null, null];
}

/** Attaches the session of the client "küchenuhr" to the server "B" of release 1.7. */
async function start(filters: readonly string[], options = 1, shape: Shape = "a cluster") {
  const world = await MqttWorld.start(shape);
  await world.connect("first", kept, 0);
  const client = await world.nats();
  const { config } = await world.request(client, "$JS.API.STREAM.INFO.$MQTT_log");
  const prefix = (config as { subjects: string[] }).subjects[0]?.slice(0, -1);
  const store = async (subject: string, value: unknown): Promise<number> => {
    const body = Buffer.from(encode(value)).toString("latin1");
    return JSON.parse((await world.servers.finish(client.request(subject, body)))?.body ?? "").seq;
  };
  let number = 0;
  const write = (server: string, ...operations: unknown[]): Promise<number> => {
    const now = Math.round(world.outside.clock.wallMillis());
    return store(`${prefix}entry`, [1, server, server, ++number, now, operations]);
  };
  const id = byteText("küchenuhr");
  const session = (await write("B", ["attach", id, 1, false, 600, null])) * maxEntryOperations;
  await write("B", ...filters.map((one) => ["subscribe", session, byteText(one), options, 0]));
  const topics = async (): Promise<string[]> =>
    (await world.connect(id, kept, 0)).take().map((one) => publishIn(one).topic);
  return { world, client, prefix, session, store, write, topics };
}

test("a non-ASCII topic and property reach a persistent session on another server", async () => {
  const world = await MqttWorld.start("a cluster");
  const [to, from] = [await world.connect("to", kept), await world.connect("from", kept)];
  const properties = `\x26${field("unit")}${field(byteText("°C"))}`;
  const sent = ["küche", "厨房", "Ã¼"].map((room, at) =>
    publishPacket(byteText(room), "1", { level: 5, qos: 1, id: at + 1, properties }),
  );
  await world.say(to, subscribePacket("+", 1, 5));
  await world.say(from, ...sent);
  expect(to.take()).toEqual(sent);
});

test.each([
  ["did not queue", ["küche", "a", "b"], "A", [0], ["küche", "b"]],
  ["could not send", ["+"], "A", [0, 1], ["küche", "b"]],
  ["wrote and sent", ["küche", "a", "b"], "B", [0, 1], ["b"]],
])(
  "acknowledgements apply to the right messages after one that their server %s",
  async (_, filters, writer, numbers, left) => {
    const { session, write, topics } = await start(filters, 1, "one server");
    await write(writer, publish("küche"), publish("a"), publish("b"));
    await write("B", ["finish", session, numbers]);
    expect(await topics()).toEqual(left);
  },
);

test("acknowledgements apply to the right messages after one that was queued despite No Local", async () => {
  const { session, write, topics } = await start(["+"], 5, "one server");
  await write("A", publish("own", "küchenuhr"), publish("a"), publish("b"));
  await write("B", ["finish", session, [0, 1]]);
  expect(await topics()).toEqual(["b"]);
});

test("a recovered message survives a snapshot of release 1.7 that lacks it", async () => {
  const { world, client, prefix, store, write, topics } = await start(["küche"]);
  const upTo = await write("A", publish("küche"));
  await store(`${prefix}snapshot.B.1`, []);
  await store(`${prefix}snapshot`, [1, upTo, `${prefix}snapshot.B.1`, 1, 1]);
  await world.connect("reader", {}, 0);
  await world.request(client, "$JS.API.STREAM.PURGE.$MQTT_log", { seq: upTo + 1 });
  world.servers.kill(0);
  world.servers.start(0, world.config(0, ""));
  await world.run(5000);
  expect(await topics()).toEqual(["küche"]);
});

test("stored data that cannot be used is logged", async () => {
  const { world, prefix, store, write, topics } = await start(["#", "a/#/b"], 1, "one server");
  await store(`${prefix}entry`, "junk");
  await store(`${prefix}snapshot`, "junk");
  await store("$MQTT.rmsgs.junk", "junk");
  await write("A", publish("a+b"), publish("küche"));
  expect(await topics()).toEqual(["küche"]);
  await world.say(await world.connect("late"), subscribePacket("#"));
  for (const text of [
    "not a valid entry",
    "not a valid snapshot",
    "skipped records: 1",
    "its subject is not a valid topic",
    "recovered messages",
    "$MQTT_rmsgs has messages without",
  ]) {
    expect(world.servers.complaints(0).join()).toContain(text);
  }
});
