// Provides a valid example of every packet that an MQTT client sends, and damages packets at
// random, for the fuzzers.

import type { Dice } from "../fuzz/delivery-dice.ts";
import {
  connectPacket,
  extentOf,
  field,
  type Level,
  packet,
  pingRequest,
  publishPacket,
  subscribePacket,
  unsubscribePacket,
  varint,
} from "./raw-mqtt.ts";

const messageProperties = `\x01\x01\x02\0\0\0\x09\x03${field("text")}\x08${field("re/ply")}\x09${field("\0\xff")}\x26${field("n")}${field("v")}`;

export function sampleConnect(level: Level): string {
  const will = { topic: "fuzz/will", payload: "gone", flags: 0x28 };
  return connectPacket("fuzz", { level, isPersistent: true, user: "u", password: "p", will });
}

/** In this order, the packets are a valid conversation after CONNECT. */
export function samplePackets(level: Level): readonly [string, ...string[]] {
  const reason = level === 5 ? `\0\x04\x1f${field("r")}` : "";
  return [
    subscribePacket("fuzz/+/#", level === 5 ? 0x1a : 2, level),
    subscribePacket("$share/g/shared", 1, level),
    publishPacket("fuzz/a", "plain", { level }),
    publishPacket("fuzz/\xc3\xa9 .", "x".repeat(130), { level, properties: "\x23\0\x01" }),
    publishPacket("fuzz/b", "one", { level, qos: 1, id: 7, properties: messageProperties }),
    publishPacket("other", "two", { level, qos: 2, id: 8, retain: true }),
    packet(0x62, `\0\x08${reason}`),
    packet(0x40, `\0\x01${reason}`),
    packet(0x50, "\0\x63"),
    packet(0x70, "\0\x63"),
    unsubscribePacket("fuzz/+/#", level),
    pingRequest,
    packet(0xe0, level === 5 ? "\x04\x05\x11\0\0\0\0" : ""),
  ];
}

/**
 * Changes a few bytes. Usually the remaining length is then corrected, so that the damage reaches
 * the fields.
 */
export function damaged(dice: Dice, whole: string): string {
  const keepsFrame = !dice.onceIn(4);
  const head = keepsFrame ? (extentOf(whole)?.head ?? 0) : 0;
  let text = whole.slice(head);
  for (let left = dice.between(1, 3); left > 0; left--) {
    const at = dice.below(text.length + 1);
    const byte = dice.pick([0, 1, 2, 0x23, 0x2b, 0x2f, 0x7f, 0x80, 0xff, dice.below(256)]);
    const added = dice.pick([
      "",
      String.fromCharCode(byte),
      String.fromCharCode(byte),
      text.slice(dice.below(at + 1), at),
    ]);
    text = text.slice(0, at) + added + text.slice(at + dice.pick([0, 1, 1, 1, 3, text.length]));
  }
  return keepsFrame ? whole.slice(0, 1) + varint(text.length) + text : text;
}
