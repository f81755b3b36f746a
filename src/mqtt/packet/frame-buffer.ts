// Assembles a message's frame in a buffer that is reused, for the fabric to copy at once.

import { utf8Length, writeText } from "../../base/text.ts";
import { maxChunkBytes } from "../../wasm/ingress.ts";

/**
 * A larger frame gets a separate buffer, because the fabric ingests it in parts and may keep a
 * view of the rest.
 */
const sharedBytes: number = maxChunkBytes;
/**
 * The views of frames up to this length are kept, because creating one costs more than filling it.
 */
const longestKeptView = 1024;
const lineEnd = "\r\n";

export class FrameBuffer {
  readonly #shared: Uint8Array = new Uint8Array(sharedBytes);
  readonly #views: (Uint8Array | undefined)[] = new Array(longestKeptView + 1);

  /** Returns `head`, the payload and CRLF as one range, which is valid until the next call. */
  natsFrame(head: string, payload: Uint8Array): Uint8Array {
    const bytes = this.#bufferOf(utf8Length(head) + payload.length + lineEnd.length);
    bytes.set(payload, writeText(head, bytes, 0));
    writeText(lineEnd, bytes, bytes.length - lineEnd.length);
    return bytes;
  }

  /**
   * Returns a PUBLISH packet, which is valid until the next call. A packet identifier of 0 is
   * omitted. `properties` begins with its length, and is empty for version 3.1.1.
   */
  publishPacket(
    firstByte: number,
    topic: string,
    packetId: number,
    properties: string,
    payload: Uint8Array,
  ): Uint8Array {
    const topicBytes = utf8Length(topic);
    const remaining =
      topicBytes + (packetId === 0 ? 2 : 4) + utf8Length(properties) + payload.length;
    // The remaining length is written with seven bits in each byte.
    const lengthBytes = Math.ceil((32 - Math.clz32(remaining)) / 7);
    const bytes = this.#bufferOf(1 + lengthBytes + remaining);
    bytes[0] = firstByte;
    for (let at = 1, rest = remaining; at <= lengthBytes; at++, rest >>>= 7) {
      bytes[at] = (rest & 0x7f) | (at < lengthBytes ? 0x80 : 0);
    }
    const topicEnd = writeText(topic, bytes, writeTwoBytes(topicBytes, bytes, 1 + lengthBytes));
    const idEnd = packetId === 0 ? topicEnd : writeTwoBytes(packetId, bytes, topicEnd);
    bytes.set(payload, writeText(properties, bytes, idEnd));
    return bytes;
  }

  #bufferOf(length: number): Uint8Array {
    if (length > longestKeptView) {
      return length <= sharedBytes ? this.#shared.subarray(0, length) : new Uint8Array(length);
    }
    this.#views[length] ??= this.#shared.subarray(0, length);
    return this.#views[length];
  }
}

function writeTwoBytes(value: number, bytes: Uint8Array, start: number): number {
  bytes[start] = value >>> 8;
  bytes[start + 1] = value & 0xff;
  return start + 2;
}
