// Feeds damaged packets to the MQTT decoder. It must throw nothing but PacketError, give the same
// result however the input is cut, and read what it accepts as mqtt-packet does.

import { expect, test } from "bun:test";
import { type Packet, parser } from "mqtt-packet";
import { messageOf } from "../../src/mqtt/message/message-properties.ts";
import { interestOf } from "../../src/mqtt/message/topics.ts";
import {
  checkFlags,
  readConnect,
  readDisconnect,
  readProtocol,
  readPublish,
  readResult,
  readSubscribe,
  readUnsubscribe,
} from "../../src/mqtt/packet/client-packets.ts";
import { PacketError, packetType } from "../../src/mqtt/packet/codes.ts";
import { PacketReader } from "../../src/mqtt/packet/packet-reader.ts";
import { damaged, sampleConnect, samplePackets } from "../support/mqtt-samples.ts";
import { type Level, packet } from "../support/raw-mqtt.ts";
import { scaled, seedOr } from "../support/seeds.ts";
import { Dice } from "./delivery-dice.ts";

const seed = seedOr(1);
const rounds = scaled(10_000, 10_000);
/** Some seeds need further rounds to reach every kind of rejection. */
const maxRounds = 20 * rounds;
/** Far above the samples, but within the reach of a length with one damaged byte. */
const maxPacketBytes = 4096;

/** The fields that are compared, or why there are none. */
type Result = readonly unknown[] | string;

function readFields(reader: PacketReader, level: Level): Result {
  const type = reader.first >> 4;
  if (type === packetType.publish) {
    const publish = readPublish(reader, level);
    const { subject, reply, lines } = messageOf(publish, publish.topic, 0);
    // These become parts of a NATS frame.
    expect(`${subject}\n${reply}\n${lines}`).toMatch(
      /^[!-~\x80-\uffff]+\n[!-~\x80-\uffff]*\n(?:[^\r\n]+\r\n)*$/,
    );
    return [publish.topic, publish.qos, publish.packetId, Buffer.from(publish.payload).toHex()];
  }
  checkFlags(reader.first);
  if (type === packetType.connect) {
    const version = readProtocol(reader)?.version ?? null;
    const connect = version && readConnect(reader, version);
    return connect === null
      ? "another version"
      : [connect.clientId, connect.user, connect.will?.topic];
  }
  if (type === packetType.subscribe) {
    const { filters } = readSubscribe(reader, level);
    for (const { filter } of filters) {
      expect(interestOf(filter)?.subject ?? "invalid").toMatch(/^[!-~\x80-\uffff]+$/);
    }
    return filters.map(({ filter, options }) => [filter, options & 3]);
  }
  if (type === packetType.unsubscribe) {
    return readUnsubscribe(reader, level).filters;
  }
  if (type === packetType.disconnect) {
    return `disconnect ${readDisconnect(reader, level).code}`;
  }
  const isAck = type >= packetType.puback && type <= packetType.pubcomp;
  return isAck ? [reader.packetId(), readResult(reader, level)] : "another type";
}

function decode(chunks: readonly string[], level: Level): Result {
  const reader = new PacketReader();
  try {
    for (const chunk of chunks) {
      reader.add(new Uint8Array(Buffer.from(chunk, "latin1")), true);
      if (reader.next(maxPacketBytes)) {
        return readFields(reader, level);
      }
    }
    return "incomplete";
  } catch (error) {
    if (error instanceof PacketError) {
      return `rejected with ${error.code.toString(16)}`;
    }
    throw error;
  }
}

function fieldsOf(parsed: Packet): Result {
  switch (parsed.cmd) {
    case "publish":
      return [parsed.topic, parsed.qos, parsed.messageId ?? 0, Buffer.from(parsed.payload).toHex()];
    case "connect":
      return [parsed.clientId, parsed.username ?? null, parsed.will?.topic];
    case "subscribe":
      return parsed.subscriptions.map(({ topic, qos }) => [topic, qos]);
    case "unsubscribe":
      return parsed.unsubscriptions;
    default:
      return [parsed.messageId, ("reasonCode" in parsed ? parsed.reasonCode : 0) ?? 0];
  }
}

function decodeWithLibrary(input: string, protocolVersion: Level): Result {
  const results: Result[] = [];
  const library = parser({ protocolVersion });
  library.on("packet", (parsed) => results.push(fieldsOf(parsed)));
  library.on("error", (error) => results.push(String(error)));
  library.parse(Buffer.from(input, "latin1"));
  return results[0] ?? "incomplete";
}

test("a damaged packet is rejected or read as mqtt-packet reads it, however it is cut", () => {
  const dice = new Dice(seed);
  const rejections = ["81", "82", "85", "86", "90", "95"].map((code) => `rejected with ${code}`);
  const unseen = new Set(["accepted", "incomplete", ...rejections]);
  for (let round = 0; round < (unseen.size > 0 ? maxRounds : rounds); round++) {
    const level = dice.pick<Level>([4, 5]);
    const input = damaged(
      dice,
      dice.onceIn(4) ? sampleConnect(level) : dice.pick(samplePackets(level)),
    );
    const result = decode([input], level);
    const cuts = [0, ...dice.many(1, 4, () => dice.below(input.length + 1)).sort((a, b) => a - b)];
    const chunks = cuts.map((cut, at) => input.slice(cut, cuts[at + 1]));
    expect({ input, result: decode(chunks, level) }).toEqual({ input, result });
    if (typeof result !== "string") {
      expect({ input, result: decodeWithLibrary(input, level) }).toEqual({ input, result });
    }
    unseen.delete(typeof result === "string" ? result : "accepted");
  }
  expect([...unseen]).toEqual([]);
});

test("a stream of packets is read whole and in order from chunks of any size", () => {
  const dice = new Dice(seed);
  for (let round = 0; round < rounds / 100; round++) {
    const bodies = dice.many(1, 30, () =>
      String(dice.below(10)).repeat(dice.below(dice.pick([3, 300, 40_000]))),
    );
    const input = Buffer.from(bodies.map((body) => packet(0x30, body)).join(""), "latin1");
    const reader = new PacketReader();
    const read: string[] = [];
    for (let at = 0; at < input.length;) {
      const chunk = new Uint8Array(
        input.subarray(at, at + dice.between(1, dice.pick([3, 500, 70_000]))),
      );
      at += chunk.length;
      reader.add(chunk, true);
      while (reader.next(1024 * 1024)) {
        read.push(Buffer.from(reader.view(reader.remaining)).toString());
      }
    }
    expect(read).toEqual(bodies);
  }
});
