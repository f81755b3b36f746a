// Computes HighwayHash, the checksum in the files of nats-server, in the checksum module.

import { type ChecksumExports, instantiateChecksum, unsigned } from "./module.ts";

const instances: WeakMap<WebAssembly.Module, ChecksumExports> = new WeakMap();

export class HighwayHash {
  readonly #exports: ChecksumExports;
  readonly #window: Uint8Array;
  readonly #key: Uint8Array;

  /** The key must be 32 bytes long. */
  constructor(module: WebAssembly.Module, key: Uint8Array) {
    const exports = instances.get(module) ?? instantiateChecksum(module, 0);
    instances.set(module, exports);
    const start = unsigned(exports.windowStart());
    this.#exports = exports;
    this.#window = new Uint8Array(exports.memory.buffer, start, exports.windowBytes());
    this.#key = key;
  }

  /** Hashes the concatenation of the parts. */
  of(...parts: readonly Uint8Array[]): bigint {
    const window = this.#window;
    this.#begin();
    for (const part of parts) {
      for (let at = 0; at < part.length; at += window.length) {
        const piece = part.subarray(at, at + window.length);
        window.set(piece);
        this.#exports.highwayAdd(piece.length);
      }
    }
    return BigInt.asUintN(64, this.#exports.highwayFinish());
  }

  /**
   * Verifies some of the block's records from `start` on, and returns the offset after the last
   * valid one. It returns `start` if the first record is invalid, or longer than the module's
   * window.
   */
  checkRecords(block: Uint8Array, start: number): number {
    const piece = block.subarray(start, start + this.#window.length);
    this.#begin();
    this.#window.set(piece);
    return start + unsigned(this.#exports.highwayCheckRecords(piece.length));
  }

  #begin(): void {
    this.#window.set(this.#key);
    this.#exports.highwayBegin();
  }
}
