// Computes the two hashes that identify a publish: its receipt and its sender. Servers compare
// them, so they must not change.

import { fnvOfCodeUnits } from "../../../base/fnv.ts";

/** The server ids whose hashes are cached. */
const cachedSenders = 256;
const sendersById: Map<string, number> = new Map();

/** Hashes a server id to a positive 31-bit number. */
export function senderOf(serverId: string): number {
  let sender = sendersById.get(serverId);
  if (sender === undefined) {
    if (sendersById.size >= cachedSenders) {
      sendersById.clear();
    }
    sender = Math.max(1, fnvOfCodeUnits(serverId) >>> 1);
    sendersById.set(serverId, sender);
  }
  return sender;
}

/** `_GR_` as a little-endian word, and the length of the gateway prefix that it begins. */
const gatewayWord = 0x5f52475f;
const gatewayPrefixBytes = 19;
// The constants are signed because the engine treats values above 31 bits as floating point, which
// is slow.
const primeOne: number = 0x85ebca6b | 0;
const primeTwo: number = 0xc2b2ae35 | 0;

let viewed: Uint8Array = new Uint8Array(0);
let view: DataView = new DataView(viewed.buffer);

/**
 * Hashes a reply subject to 53 bits. It skips a gateway prefix, which only one of two copies of a
 * publish may have.
 */
export function receiptOf(bytes: Uint8Array, start: number, length: number): number {
  if (bytes !== viewed) {
    viewed = bytes;
    view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }
  const end = start + length;
  let at = start;
  while (end - at > gatewayPrefixBytes && view.getInt32(at, true) === gatewayWord) {
    at += gatewayPrefixBytes;
  }
  let one = Math.imul(end - at, primeTwo);
  let two = 0x27d4eb2f;
  while (at < end) {
    const isWhole = at + 4 <= end;
    one = Math.imul(one ^ (isWhole ? view.getInt32(at, true) : view.getUint8(at)), primeOne);
    one ^= one >>> 15;
    two = Math.imul(two ^ one, primeTwo);
    two ^= two >>> 13;
    at += isWhole ? 4 : 1;
  }
  return 1 + (one >>> 11) * 2 ** 32 + (two >>> 0);
}
