// Tests that bad input from an MQTT client gets the right reason code or a close, and leaves other
// clients undisturbed.

import { expect, test } from "bun:test";
import { isContainedError } from "../../../src/base/input-guard.ts";
import { Dice } from "../../fuzz/delivery-dice.ts";
import { damaged, sampleConnect, samplePackets } from "../../support/mqtt-samples.ts";
import {
  field,
  type Level,
  packet,
  pingRequest,
  pingResponse,
  publishPacket,
  subscribePacket,
} from "../../support/raw-mqtt.ts";
import { scaled, seedOr } from "../../support/seeds.ts";
import { ack, hello, MqttWorld, Wire } from "./mqtt-world.ts";

const levels: Level[] = [4, 5];
const malformed = 0x81;
const protocolError = 0x82;
const invalidTopic = 0x90;
const invalidAlias = 0x94;
const tooLarge = 0x95;

/**
 * Returns a function that checks that a client that connected before the bad input still exchanges
 * messages.
 */
async function bystander(world: MqttWorld): Promise<() => Promise<void>> {
  const client = await world.connect("bystander");
  const own = publishPacket("bystander", "still here");
  await world.say(client, subscribePacket("bystander"));
  return async () => expect(await world.say(client, own, pingRequest)).toEqual([own, pingResponse]);
}

function badPackets(level: Level): Record<string, readonly [string, number]> {
  const publish = (topic: string, properties = ""): string =>
    publishPacket(topic, "x", { level, properties });
  const flagged = (first: number, whole: string): string =>
    String.fromCharCode(first) + whole.slice(1);
  const ofVersion5: Record<string, readonly [string, number]> = {
    "an unknown property": [publish("a", "\x7f\0"), malformed],
    "a repeated property": [publish("a", "\x01\0\x01\0"), protocolError],
    "properties longer than the packet": [packet(0x30, `${field("a")}\x09x`), malformed],
    "topic alias 0": [publish("a", "\x23\0\0"), invalidAlias],
    "a wildcard in a response topic": [publish("a", `\x08${field("a/#")}`), protocolError],
    "an AUTH packet": [packet(0xf0), protocolError],
  };
  return {
    "packet type 0": [packet(0), protocolError],
    "a packet of the server": [packet(0x20, "\0\0"), protocolError],
    "a second CONNECT": [hello("again", { level }), protocolError],
    "QoS 3": [flagged(0x36, publishPacket("a", "x", { level, qos: 1 })), malformed],
    "DUP with QoS 0": [flagged(0x38, publish("a")), malformed],
    "wrong flags of SUBSCRIBE": [flagged(0x80, subscribePacket("a", 0, level)), malformed],
    "wrong flags of PUBREL": [ack(0x60, 1), malformed],
    "wrong flags of PINGREQ": [packet(0xc1), malformed],
    "a PINGREQ with a body": [packet(0xc0, "x"), malformed],
    "a length of five bytes": ["\x30\x80\x80\x80\x80\x01", malformed],
    "a length that is not in its shortest form": ["\x30\x85\0\0\x01a\0x", malformed],
    "a length of 256 MiB": ["\x30\xff\xff\xff\x7f", tooLarge],
    "a payload above max_payload": [publishPacket("a", "x".repeat(2000), { level }), tooLarge],
    "an empty PUBLISH": [packet(0x30), malformed],
    "a topic longer than the packet": [packet(0x30, "\0\x09a\0"), malformed],
    "packet identifier 0": [publishPacket("a", "x", { level, qos: 1, id: 0 }), protocolError],
    "a SUBSCRIBE without filters": [packet(0x82, level === 5 ? "\0\x01\0" : "\0\x01"), malformed],
    "an empty topic": [publish(""), protocolError],
    "NUL in a topic": [publish("a\0b"), malformed],
    "invalid UTF-8 in a topic": [publish("a\xc0\x80"), malformed],
    "a surrogate in a topic": [publish("a\xed\xa0\x80"), malformed],
    "NUL in a filter": [subscribePacket("a\0", 0, level), malformed],
    "a wildcard in a topic": [publish("a/+"), invalidTopic],
    "a NATS frame in a topic": [publish("a 0\r\n\r\nPUB bystander 0"), invalidTopic],
    ...(level === 5 ? ofVersion5 : {}),
  };
}

test.each(levels)(
  "a bad packet of level %d ends its connection after the packets before it",
  async (level) => {
    const world = await MqttWorld.start("one server", "", "max_payload: 1024");
    const isUndisturbed = await bystander(world);
    const watcher = await world.connect("watcher");
    await world.say(watcher, subscribePacket("#"));
    const good = publishPacket("good", "x", { level });
    const [actual, expected]: [unknown[], unknown[]] = [[], []];
    for (const [name, [bad, code]] of Object.entries(badPackets(level))) {
      const client = await world.connect("bad", { level });
      const last = level === 5 ? [packet(0xe0, String.fromCharCode(code)), "closed"] : ["closed"];
      actual.push([name, await world.say(client, good, bad, good), watcher.take()]);
      expected.push([name, last, [publishPacket("good", "x")]]);
    }
    expect(actual).toEqual(expected);
    await isUndisturbed();
  },
);

test("a connection that does not begin with a valid CONNECT is closed", async () => {
  const world = await MqttWorld.start("one server");
  const connack = (code: string): string[] => [packet(0x20, `\0${code}`), "closed"];
  const cases: readonly (readonly [string, string[]])[] = [
    [publishPacket("a", "x"), ["closed"]],
    ["GET /mqtt HTTP/1.1\r\n", ["closed"]],
    ["CONNECT {}\r\n", ["closed"]],
    ["\x10\xff\xff\xff\x7f", ["closed"]],
    [hello("a").replace("MQTT\x04", "MQTT\x06"), connack("\x01")],
    [hello("a").replace("\x04\x02", "\x04\x03"), ["closed"]],
    [hello("a\0"), connack("\x02")],
    [hello("a\xff"), connack("\x02")],
    [hello("a\r\n"), connack("\x02")],
    [hello("", { expiry: 1 }), connack("\x02")],
    [hello("a\xff", { level: 5 }), connack("\x81\0")],
  ];
  for (const [input, expected] of cases) {
    expect([input, await world.say(new Wire(world.outside, 0), input)]).toEqual([input, expected]);
  }
  const half = new Wire(world.outside, 0);
  half.send(hello("half").slice(0, 9));
  await world.run(31_000);
  expect(half.take()).toEqual(["closed"]);
});

test.each(levels)(
  "a conversation of level %d has the same replies when it is cut at every byte",
  async (level) => {
    const input = hello("cut", { level }) + samplePackets(level).slice(0, -1).join("");
    const repliesTo = async (chunks: readonly string[]): Promise<string[]> => {
      const world = await MqttWorld.start("one server");
      const wire = new Wire(world.outside, 0);
      for (const chunk of chunks) {
        wire.send(chunk);
        await world.run(5);
      }
      // Acknowledgements wait for storage, so their order among the other packets depends on
      // timing.
      return (await world.say(wire)).sort();
    };
    const whole = await repliesTo([input]);
    expect(whole).toContain(pingResponse);
    expect(await repliesTo([...input])).toEqual(whole);
  },
);

test("client ids that look like subjects have separate sessions", async () => {
  const world = await MqttWorld.start("one server");
  const ids = [
    "a.b",
    "a.*",
    "a.>",
    "*",
    ">",
    "a b",
    "a/b",
    "$MQTT.log",
    "__proto__",
    "\xc3\xa9",
    "x".repeat(65_535),
  ];
  for (const [at, id] of ids.entries()) {
    const client = await world.connect(id, { expiry: 1 });
    expect(client.connack).toBe(packet(0x20, "\0\0"));
    await world.say(client, subscribePacket(`to/${at}`, 1), packet(0xe0));
  }
  const messages = ids.map((_, at) => publishPacket(`to/${at}`, "x", { qos: 1 }));
  await world.say(await world.connect("sender"), ...messages);
  for (const [at, id] of ids.entries()) {
    expect((await world.connect(id, { expiry: 1 })).take()).toEqual(messages.slice(at, at + 1));
  }
});

test.each([0, 1])(
  "a client with session expiry %d that never acknowledges delays no other",
  async (expiry) => {
    const world = await MqttWorld.start("one server", "max_ack_pending: 10");
    const silent = await world.connect("silent", { expiry });
    const prompt = await world.connect("prompt", { expiry });
    await world.say(silent, subscribePacket("a", 1));
    await world.say(prompt, subscribePacket("a", 1));
    let received = 0;
    prompt.onPacket = () => prompt.send(ack(0x40, ++received));
    const sent = publishPacket("a", "x", { qos: 1 }).repeat(200);
    expect(await world.say(await world.connect("sender"), sent)).toHaveLength(200);
    await world.run(60_000);
    expect([silent.take().length, received]).toEqual([10, 200]);
  },
);

test("damaged conversations cause no internal error", async () => {
  const world = await MqttWorld.start("one server");
  const isUndisturbed = await bystander(world);
  const dice = new Dice(seedOr(1));
  for (let round = scaled(300, 300); round > 0; round--) {
    const level = dice.pick<Level>([4, 5]);
    const packets = [
      sampleConnect(level),
      ...dice.many(1, 12, () => dice.pick(samplePackets(level))),
    ];
    const input = packets.map((one) => (dice.onceIn(6) ? damaged(dice, one) : one)).join("");
    const wire = new Wire(world.outside, 0);
    wire.send(dice.onceIn(4) ? input.slice(0, dice.below(input.length)) : input);
    await world.run(dice.pick([5, 30, 30]));
    wire.drop();
    await world.run(5);
  }
  await isUndisturbed();
  const complaints = world.servers.complaints(0);
  expect(complaints.filter(isContainedError)).toEqual([]);
  expect(complaints.length).toBeGreaterThan(50);
});
