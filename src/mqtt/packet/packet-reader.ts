// Splits a connection's input into packets and reads their fields. Every read is checked against
// the end of the packet and throws PacketError.

import { concatBytes } from "../../base/bytes.ts";
import { textAt, utf8Length } from "../../base/text.ts";
import { freeChunk } from "../../broker/connection/chunk-memory.ts";
import { malformed, PacketError, protocolError, reasonCode } from "./codes.ts";

const noBytes: Uint8Array = new Uint8Array(0);
const maxStringBytes = 0xffff;

/** Whether this text may be sent as an MQTT string: well-formed UTF-8 without U+0000. */
export function isValidString(text: string): boolean {
  return text.isWellFormed() && !text.includes("\0") && utf8Length(text) <= maxStringBytes;
}

export class PacketReader {
  /** The first byte of the current packet: its type and flags. */
  first = 0;
  #bytes: Uint8Array = noBytes;
  #at = 0;
  /** The end of the current packet, where the next one begins. */
  #packetEnd = 0;
  #packetStart = 0;
  #inputEnd = 0;
  #mayFree = false;
  /** The number of bytes that the incomplete packet lacks, or 0 if that is not known. */
  #missing = 0;
  /**
   * The chunk whose beginning completed a packet. It is read in place from `start` after that
   * packet.
   */
  #later: { readonly chunk: Uint8Array; readonly start: number; readonly mayFree: boolean } | null =
    null;

  /**
   * Adds input, after `next` has returned false. The chunk is kept, and only what completes an
   * earlier packet is copied. If `mayFree` is set, its memory is freed as soon as it has been read.
   */
  add(chunk: Uint8Array, mayFree = false): void {
    if (this.#inputEnd === this.#packetEnd) {
      this.#bytes = chunk;
      this.#mayFree = mayFree;
      this.#packetEnd = 0;
      this.#inputEnd = chunk.length;
      return;
    }
    const start = this.#missing;
    if (start > 0 && start < chunk.length) {
      this.#append(chunk.subarray(0, start));
      this.#later = { chunk, start, mayFree };
      return;
    }
    this.#append(chunk);
    if (mayFree) {
      freeChunk(chunk);
    }
  }

  #append(chunk: Uint8Array): void {
    const kept = this.#inputEnd - this.#packetEnd;
    if (this.#inputEnd + chunk.length > this.#bytes.length) {
      // The buffer grows with the bytes that have arrived, whatever length the packet declares.
      const growth = Math.min(kept + chunk.length, this.#missing || Number.POSITIVE_INFINITY);
      const grown = new Uint8Array(kept + Math.max(chunk.length, growth));
      grown.set(this.#bytes.subarray(this.#packetEnd, this.#inputEnd));
      if (this.#mayFree) {
        freeChunk(this.#bytes);
      }
      this.#bytes = grown;
      this.#mayFree = true;
      this.#packetEnd = 0;
      this.#inputEnd = kept;
    }
    this.#bytes.set(chunk, this.#inputEnd);
    this.#inputEnd += chunk.length;
  }

  #moveToLater(): void {
    const later = this.#later;
    if (later !== null && this.#packetEnd === this.#inputEnd) {
      this.#later = null;
      this.#dropRead();
      this.add(later.chunk, later.mayFree);
      this.#packetEnd = later.start;
    }
  }

  /**
   * Drops the packets that have been read, so that a few bytes of the next one do not keep a large
   * buffer.
   */
  #dropRead(): false {
    const bytes = this.#bytes;
    if (this.#packetEnd > 0) {
      const isEmpty = this.#packetEnd === this.#inputEnd;
      this.#bytes = isEmpty
        ? noBytes
        : new Uint8Array(bytes.subarray(this.#packetEnd, this.#inputEnd));
      this.#packetEnd = 0;
      this.#inputEnd = this.#bytes.length;
      if (this.#mayFree) {
        freeChunk(bytes);
      }
    }
    return false;
  }

  /** Returns a view of the current packet and of up to `maxFollowingBytes` after it. */
  run(maxFollowingBytes: number): Uint8Array {
    const end = Math.min(this.#inputEnd, this.#packetEnd + maxFollowingBytes);
    const isAll = this.#packetStart === 0 && end === this.#bytes.length;
    return isAll ? this.#bytes : this.#bytes.subarray(this.#packetStart, end);
  }

  /**
   * Makes the next packet the one that begins this many bytes after the start of the current one.
   */
  skip(length: number): void {
    this.#packetEnd = this.#packetStart + length;
  }

  /** Removes the input from the current packet on, and returns a copy of it. */
  takeRest(): Uint8Array {
    const later = this.#later?.chunk.subarray(this.#later.start) ?? noBytes;
    const rest = concatBytes([this.#bytes.subarray(this.#packetStart, this.#inputEnd), later]);
    this.#later = null;
    this.#packetEnd = this.#inputEnd;
    this.#dropRead();
    return rest;
  }

  /** Returns the first byte of the next packet, or null if it has not arrived. */
  peek(): number | null {
    this.#moveToLater();
    return this.#packetEnd === this.#inputEnd ? null : (this.#bytes[this.#packetEnd] ?? null);
  }

  /** Moves to the next packet. Returns false if it is incomplete. */
  next(maxPacketBytes: number): boolean {
    this.#moveToLater();
    const start = this.#packetEnd;
    if (start === this.#inputEnd) {
      return this.#dropRead();
    }
    this.first = this.#bytes[start] ?? 0;
    this.#at = start + 1;
    const length = this.#variable(this.#inputEnd);
    if (length > maxPacketBytes) {
      throw new PacketError(
        reasonCode.packetTooLarge,
        `maximum payload exceeded: ${length} vs ${maxPacketBytes}`,
      );
    }
    if (length < 0 || this.#at + length > this.#inputEnd) {
      this.#missing = length < 0 ? 0 : this.#at + length - this.#inputEnd;
      return this.#dropRead();
    }
    this.#packetStart = start;
    this.#packetEnd = this.#at + length;
    return true;
  }

  /** The number of unread bytes in the current packet. */
  get remaining(): number {
    return this.#packetEnd - this.#at;
  }

  byte(): number {
    return this.#bytes[this.#take(1)] ?? 0;
  }

  twoBytes(): number {
    return this.byte() * 0x100 + this.byte();
  }

  fourBytes(): number {
    return this.twoBytes() * 0x10000 + this.twoBytes();
  }

  variableInteger(): number {
    const value = this.#variable(this.#packetEnd);
    if (value < 0) {
      throw malformed("packet ends inside a variable byte integer");
    }
    return value;
  }

  packetId(): number {
    const id = this.twoBytes();
    if (id === 0) {
      throw protocolError("packet identifier cannot be 0");
    }
    return id;
  }

  /** Reads binary data, preceded by its length. */
  binary(): string {
    const length = this.twoBytes();
    return textAt(this.#bytes, this.#take(length), length);
  }

  string(): string {
    const text = this.binary();
    if (!isValidString(text)) {
      throw malformed("string is not valid UTF-8 or contains a null character");
    }
    return text;
  }

  /** Returns a view of the input, which the caller must copy to keep. */
  view(length: number): Uint8Array {
    const start = this.#take(length);
    return this.#bytes.subarray(start, start + length);
  }

  /** Checks that the whole packet has been read. */
  end(): void {
    if (this.remaining !== 0) {
      throw malformed("packet is longer than its fields");
    }
  }

  #take(length: number): number {
    if (length > this.remaining) {
      throw malformed("packet is shorter than its fields");
    }
    this.#at += length;
    return this.#at - length;
  }

  /** Returns -1 if the integer does not end before `end`. */
  #variable(end: number): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      if (this.#at === end) {
        return -1;
      }
      const byte = this.#bytes[this.#at++] ?? 0;
      value |= (byte & 0x7f) << shift;
      if (byte === 0 && shift > 0) {
        throw malformed("variable byte integer is not in its shortest form");
      }
      if (byte < 0x80) {
        return value;
      }
    }
    throw malformed("variable byte integer is too long");
  }
}
