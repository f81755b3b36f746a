// Implements what Sparkplug B asks of an "aware" server: it retains birth messages as certificates,
// and sets the timestamp of an NDEATH message to the time at which it is published.

import { concatBytes } from "../../base/bytes.ts";
import type { Message } from "./message.ts";

/** The subject form of the topic level "spBv1.0". */
const namespace = "spBv1//0.";
export const certificatePrefix = "$sparkplug.certificates.";
/** The Protocol Buffers key of field 1 as a varint. */
const timestampKey = 0x08;

function isOfType(subject: string, ...types: readonly string[]): boolean {
  if (!subject.startsWith(namespace)) {
    return false;
  }
  const tokens = subject.split(".", 6);
  return (tokens.length === 4 || tokens.length === 5) && types.includes(tokens[2] ?? "");
}

/** Returns the certificate for a birth message, or null for any other message. */
export function certificateOf(message: Message): Message | null {
  return !message.retain && isOfType(message.subject, "NBIRTH", "DBIRTH")
    ? { ...message, subject: certificatePrefix + message.subject, qos: 0, retain: true }
    : null;
}

/**
 * Returns an NDEATH message with a new timestamp. Other messages, and payloads that are empty or
 * not Protocol Buffers, stay as they are.
 */
export function withDeathTime(message: Message, nowMillis: number): Message {
  const { payload } = message;
  if (payload.length === 0 || !isOfType(message.subject, "NDEATH")) {
    return message;
  }
  let start = 0;
  while (start < payload.length && payload[start] !== timestampKey) {
    start = fieldEnd(payload, start);
  }
  const end = start === payload.length ? start : fieldEnd(payload, start);
  if (end > payload.length) {
    return message;
  }
  const field = [timestampKey];
  for (
    let rest = Math.floor(nowMillis);
    rest > 0 || field.length === 1;
    rest = Math.floor(rest / 0x80)
  ) {
    field.push((rest % 0x80) | (rest >= 0x80 ? 0x80 : 0));
  }
  return {
    ...message,
    payload: concatBytes([
      payload.subarray(0, start),
      Uint8Array.from(field),
      payload.subarray(end),
    ]),
  };
}

/** Returns a position after the end of the payload if the field is malformed. */
function fieldEnd(payload: Uint8Array, start: number): number {
  const [key, afterKey] = varintAt(payload, start);
  const [value, afterValue] = varintAt(payload, afterKey);
  const endsByWireType = [
    afterValue,
    afterKey + 8,
    afterValue + value,
    undefined,
    undefined,
    afterKey + 4,
  ];
  return endsByWireType[key % 8] ?? Number.POSITIVE_INFINITY;
}

function varintAt(payload: Uint8Array, start: number): readonly [value: number, end: number] {
  let value = 0;
  for (let at = start; at < Math.min(payload.length, start + 10); at++) {
    const byte = payload[at] ?? 0;
    value += (byte & 0x7f) * 0x80 ** (at - start);
    if (byte < 0x80) {
      return [value, at + 1];
    }
  }
  return [0, Number.POSITIVE_INFINITY];
}
