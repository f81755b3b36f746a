// Computes one checksum over the sequences, times, subjects, headers and bodies of consecutive messages, whichever format they are
// stored in. It allocates nothing per message.

import type { BlockRecord } from "../api/backup/message-block.ts";

export class MessageDigest {
  #count = 0;
  #value = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  #view: DataView = new DataView(this.#bytes.buffer);

  /** Only the low 32 bits of `nanos`, the message's time, count. */
  add(message: Omit<BlockRecord, "timeNanos">, nanos: number): void {
    const { bytes } = message;
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    this.#count++;
    this.#value = mix(mix(this.#value, message.sequence), nanos);
    this.#addRange(message.subjectStart, message.subjectLength);
    this.#addRange(message.headerStart, message.headerLength);
    this.#addRange(message.bodyStart, message.bodyLength);
  }

  /** Two independent lanes let the CPU overlap their multiplications. */
  #addRange(start: number, length: number): void {
    const view = this.#view;
    const end = start + length;
    let even = this.#value;
    let odd = length;
    let at = start;
    for (; at + 8 <= end; at += 8) {
      even = mix(even, view.getInt32(at, true));
      odd = mix(odd, view.getInt32(at + 4, true));
    }
    for (; at < end; at++) {
      even = mix(even, view.getUint8(at));
    }
    this.#value = mix(mix(even, 0), odd);
  }

  toString(): string {
    return `${this.#count} messages with checksum ${(this.#value >>> 0).toString(16)}`;
  }
}

function mix(value: number, word: number): number {
  const product = Math.imul(value ^ word, 0x2545_f491);
  return (product << 13) | (product >>> 19);
}
