// Computes and verifies the checksums of runs of records. Records that fit into the checksum module's window are processed in one
// call; a longer record is processed separately.

import type { Checksum } from "../../wasm/checksum.ts";
import { checksumBytes, recordOverhead } from "./record.ts";

export class RecordChecksum {
  readonly #checksum: Checksum;

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  of(bytes: Uint8Array): bigint {
    return this.#checksum.of(bytes);
  }

  ofParts(parts: readonly Uint8Array[]): bigint {
    return this.#checksum.ofParts(parts);
  }

  /** Writes the checksums of the records that fill bytes[start, end). */
  seal(bytes: Uint8Array, view: DataView, start: number, end: number, salt: bigint): void {
    const reach = this.#checksum.reachIn(bytes);
    for (let at = start; at < end; ) {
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
   * Returns the offset of the first incomplete or invalid record in bytes[start, end), or `end` if all are valid. `min` is the
   * minimum record length.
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
    for (let at = start; at < end; ) {
      const stop = Math.min(end, at + reach);
      const good = at + this.#checksum.checkRecords(bytes, at, stop, salt);
      if (good === at && !this.isSound(bytes, view, at, end, salt, min)) {
        return at;
      }
      // A record that crosses the end of the window is retried at the start of the next one. A longer one was verified separately
      // above.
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
