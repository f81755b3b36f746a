// Computes and verifies the checksums of file headers and of runs of records. Records that fit into
// the checksum module's window are processed in one call; a longer record is processed separately.

import type { Allocate } from "../../base/bytes.ts";
import type { Host } from "../../ports/host.ts";
import type { Random } from "../../ports/random.ts";
import type { Checksum } from "../../wasm/checksum.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { checksumBytes, fieldOffset, recordKind, recordOverhead, writeChange } from "./record.ts";

/**
 * A file header that begins with a magic number, ends with its checksum, and is stored again at
 * `copyAt`.
 */
export interface HeaderFormat {
  readonly magic: bigint;
  readonly length: number;
  readonly copyAt: number;
}

export class RecordChecksum {
  /**
   * Like `of`, but does not copy bytes that are outside the checksum module's memory, if the host
   * has its own XXH64.
   */
  readonly ofLong: Host["xxh64"];
  readonly #checksum: Checksum;

  constructor(checksum: Checksum, xxh64?: Host["xxh64"]) {
    this.#checksum = checksum;
    this.ofLong = xxh64 ?? ((bytes): bigint => checksum.of(bytes));
  }

  of(bytes: Uint8Array): bigint {
    return this.#checksum.of(bytes);
  }

  lowOf(bytes: Uint8Array, start: number, end: number): number {
    return this.#checksum.lowOf(bytes, start, end);
  }

  ofParts(parts: readonly Uint8Array[]): bigint {
    return this.#checksum.ofParts(parts);
  }

  /** Writes the checksums of the records that fill bytes[start, end). */
  seal(bytes: Uint8Array, view: DataView, start: number, end: number, salt: bigint): void {
    const reach = this.#checksum.reachIn(bytes);
    for (let at = start; at < end;) {
      const stop = pieceEnd(view, at, end, reach);
      if (stop === at) {
        const length = view.getUint32(at, true);
        view.setBigUint64(at + length - checksumBytes, this.#sumOf(bytes, at, length, salt), true);
        at += length;
      } else {
        this.#checksum.sealRecords(bytes, at, stop, salt);
        at = stop;
      }
    }
  }

  /**
   * Returns the offset of the first incomplete or invalid record in bytes[start, end), or `end` if
   * all are valid. `min` is the minimum record length.
   */
  check(
    bytes: Uint8Array,
    view: DataView,
    start: number,
    end: number,
    salt: bigint,
    min: number = recordOverhead,
  ): number {
    const reach = this.#checksum.reachIn(bytes);
    for (let at = start; at < end;) {
      const stop = Math.min(end, at + reach);
      const good = at + this.#checksum.checkRecords(bytes, at, stop, salt);
      if (good === at && !this.isSound(bytes, view, at, end, salt, min)) {
        return at;
      }
      // A record that crosses the end of the window is retried at the start of the next one. A
      // longer one was verified separately above.
      at = good === at ? at + view.getUint32(at, true) : good;
    }
    return end;
  }

  /** Whether a complete record with a valid checksum starts at `at`. */
  isSound(
    bytes: Uint8Array,
    view: DataView,
    at: number,
    end: number,
    salt: bigint,
    min: number = recordOverhead,
  ): boolean {
    if (end - at < min) {
      return false;
    }
    const length = view.getUint32(at, true);
    return (
      length >= min &&
      length <= end - at &&
      view.getBigUint64(at + length - checksumBytes, true) === this.#sumOf(bytes, at, length, salt)
    );
  }

  /**
   * Compresses or encrypts records, and wraps them in a checksummed frame record, whose header
   * contains their sequence range.
   */
  frameOf(
    sealer: Sealer,
    records: Uint8Array,
    first: number,
    last: number,
    salt: bigint,
    allocate?: Allocate,
  ): Uint8Array {
    const frame = sealer.seal(records, fieldOffset.content, checksumBytes, allocate);
    const view = new DataView(frame.buffer, frame.byteOffset);
    writeChange(frame, view, 0, frame.length, recordKind.sealed, first, last);
    this.seal(frame, view, 0, frame.length, salt);
    return frame;
  }

  /** Whether the bytes are one valid record apart from the length field. */
  isSoundButLength(bytes: Uint8Array, salt: bigint, min: number): boolean {
    if (bytes.length < min) {
      return false;
    }
    const record = bytes.slice();
    const view = new DataView(record.buffer);
    view.setUint32(0, record.length, true);
    return this.isSound(record, view, 0, record.length, salt, min);
  }

  /**
   * Completes a header, whose other fields are at the start of `bytes`, with its magic number,
   * checksum and second copy.
   */
  sealHeader(bytes: Uint8Array, view: DataView, { magic, length, copyAt }: HeaderFormat): void {
    view.setBigUint64(0, magic, true);
    this.#checksum.sealPrefix(view, length - checksumBytes);
    bytes.copyWithin(copyAt, 0, length);
  }

  /**
   * Returns the first valid copy of the header at the start of `bytes`, or null if neither is
   * valid.
   */
  findHeader(bytes: Uint8Array, { magic, length, copyAt }: HeaderFormat): DataView | null {
    const sumAt = length - checksumBytes;
    for (const at of [0, copyAt].filter((start) => start + length <= bytes.length)) {
      const view = new DataView(bytes.buffer, bytes.byteOffset + at, length);
      const sum = this.of(bytes.subarray(at, at + sumAt));
      if (view.getBigUint64(0, true) === magic && view.getBigUint64(sumAt, true) === sum) {
        return view;
      }
    }
    return null;
  }

  #sumOf(bytes: Uint8Array, at: number, length: number, salt: bigint): bigint {
    return this.#checksum.of(bytes.subarray(at, at + length - checksumBytes)) ^ salt;
  }
}

/** Returns the end of the last record that lies within `reach` bytes of `start`. */
function pieceEnd(view: DataView, start: number, end: number, reach: number): number {
  const max = start + reach;
  if (end <= max) {
    return end;
  }
  let at = start;
  for (;;) {
    const next = at + view.getUint32(at, true);
    if (next > max) {
      return at;
    }
    at = next;
  }
}

/**
 * Returns a random value that makes the checksums of one log or file differ from those of any
 * other.
 */
export function newSalt(random: Random): bigint {
  return new DataView(random.bytes(8).buffer).getBigUint64(0, true);
}
