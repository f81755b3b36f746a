// Computes checksums of byte ranges and of consecutive records, using a dedicated WASM module. A
// record begins with its total length (u32, little-endian) and ends with its checksum (u64).

import { type ChecksumExports, instantiateChecksum, unsigned } from "./module.ts";

/**
 * One instance per process is enough: it keeps no state between calls, and its memory is expensive
 * to create.
 */
const made: WeakMap<WebAssembly.Module, Checksum> = new WeakMap();

/** Size of `room`, the part of the module's memory reserved for callers. */
const roomBytes = 96 * 1024 * 1024;

export class Checksum {
  /**
   * Memory for callers to allocate from. Bytes stored here are checksummed in place, without
   * copying.
   */
  readonly room: Uint8Array<ArrayBuffer>;
  readonly #exports: ChecksumExports;
  readonly #window: Uint8Array;
  readonly #windowStart: number;
  readonly #buffer: ArrayBuffer;

  constructor(module: WebAssembly.Module) {
    this.#exports = instantiateChecksum(module, roomBytes);
    this.#windowStart = unsigned(this.#exports.windowStart());
    this.#buffer = this.#exports.memory.buffer as ArrayBuffer;
    this.#window = new Uint8Array(this.#buffer, this.#windowStart, this.#exports.windowBytes());
    this.room = new Uint8Array(this.#buffer, unsigned(this.#exports.roomStart()), roomBytes);
  }

  /** Returns the shared instance for this module. */
  static shared(module: WebAssembly.Module): Checksum {
    const known = made.get(module);
    if (known !== undefined) {
      return known;
    }
    const checksum = new Checksum(module);
    made.set(module, checksum);
    return checksum;
  }

  /** XXH64 with seed 0, from 0 to 2^64 - 1. */
  of(bytes: Uint8Array): bigint {
    return bytes.buffer === this.#buffer
      ? BigInt.asUintN(64, this.#exports.checksum(bytes.byteOffset, bytes.length))
      : this.ofParts([bytes]);
  }

  /** The low 32 bits of `of` for bytes[start, end), with less garbage. */
  lowOf(bytes: Uint8Array, start: number, end: number): number {
    const sum =
      bytes.buffer === this.#buffer
        ? this.#exports.checksum(bytes.byteOffset + start, end - start)
        : this.of(bytes.subarray(start, end));
    sumView.setBigInt64(0, sum, true);
    return sumView.getUint32(0, true);
  }

  /**
   * Writes the checksum of the first `length` bytes directly after them. For short headers: it
   * creates no view of them.
   */
  sealPrefix(view: DataView, length: number): void {
    for (let at = 0; at < length; at++) {
      this.#window[at] = view.getUint8(at);
    }
    view.setBigInt64(length, this.#exports.checksum(this.#windowStart, length), true);
  }

  /** The checksum of the parts as if they were concatenated. */
  ofParts(parts: readonly Uint8Array[]): bigint {
    const window = this.#window;
    let filled = 0;
    this.#exports.begin();
    for (const part of parts) {
      let rest = part;
      while (filled + rest.length >= window.length) {
        window.set(rest.subarray(0, window.length - filled), filled);
        this.#exports.addWindow();
        rest = rest.subarray(window.length - filled);
        filled = 0;
      }
      window.set(rest, filled);
      filled += rest.length;
    }
    return BigInt.asUintN(64, this.#exports.finish(filled));
  }

  /**
   * The most bytes of this buffer that one call can process. Split longer runs between records, and
   * use `of` for a longer record.
   */
  reachIn(bytes: Uint8Array): number {
    return bytes.buffer === this.#buffer ? Number.POSITIVE_INFINITY : this.#window.length;
  }

  /**
   * Writes the checksums of the records in bytes[start, end). The range must contain whole records
   * and fit within `reachIn`.
   */
  sealRecords(bytes: Uint8Array, start: number, end: number, salt: bigint): void {
    const length = end - start;
    if (bytes.buffer === this.#buffer) {
      this.#exports.sealRecords(bytes.byteOffset + start, length, salt);
      return;
    }
    this.#window.set(bytes.subarray(start, end));
    this.#exports.sealRecords(this.#windowStart, length, salt);
    bytes.set(this.#window.subarray(0, length), start);
  }

  /**
   * Returns the length of the prefix of bytes[start, end) that consists of whole records with valid
   * checksums. The range must fit within `reachIn`.
   */
  checkRecords(bytes: Uint8Array, start: number, end: number, salt: bigint): number {
    const length = end - start;
    if (bytes.buffer === this.#buffer) {
      return unsigned(this.#exports.checkRecords(bytes.byteOffset + start, length, salt));
    }
    this.#window.set(bytes.subarray(start, end));
    return unsigned(this.#exports.checkRecords(this.#windowStart, length, salt));
  }
}

const sumView: DataView = new DataView(new ArrayBuffer(8));
