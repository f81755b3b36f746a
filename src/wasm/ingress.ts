// Copies socket input into the WASM module: into the input window, or directly into the buffer of a
// large message that is being assembled.

import { concatBytes } from "../base/bytes.ts";
import { FabricFull, type Outcome, outcome } from "./fabric.ts";
import type { SlotIndex } from "./fabric-handles.ts";
import { type FabricExports, unsigned } from "./module.ts";

/**
 * The largest chunk passed to the module in one call (CHUNK_BYTES in assembly/memory/layout.ts).
 */
export const maxChunkBytes: number = 512 * 1024;

const noBytes = new Uint8Array(0);

export class Ingress {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  /** For each slot, the unprocessed remainder of a chunk larger than `maxChunkBytes`. */
  readonly #later: Map<SlotIndex, Uint8Array> = new Map();

  constructor(exports: FabricExports, bytes: Uint8Array) {
    this.#exports = exports;
    this.#bytes = bytes;
  }

  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    if (chunk.length <= maxChunkBytes) {
      return this.#take(slot, chunk, nowMillis);
    }
    // A WebSocket message or a compressed block can be this large, unlike a read from a socket.
    this.#later.set(slot, chunk);
    return this.#takeLater(slot, outcome.done, nowMillis);
  }

  /** Each part overwrites the input window, so the rows that point into it are routed first. */
  #takeLater(slot: SlotIndex, before: Outcome, nowMillis: number): Outcome {
    let result = before;
    let rest = this.#later.get(slot);
    while (rest !== undefined && result === outcome.done) {
      if (this.#exports.rowCount() > 0) {
        return outcome.rows;
      }
      const part = rest.subarray(0, maxChunkBytes);
      rest = rest.length > maxChunkBytes ? rest.subarray(maxChunkBytes) : undefined;
      if (rest === undefined) {
        this.#later.delete(slot);
      } else {
        this.#later.set(slot, rest);
      }
      result = this.#take(slot, part, nowMillis);
    }
    return result;
  }

  #take(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome {
    const exports = this.#exports;
    let rest = chunk;
    let space = exports.bodyRoom(slot);
    while (space > 0 && rest.length > 0) {
      const count = Math.min(space, rest.length);
      const isAll = count === rest.length;
      this.#bytes.set(isAll ? rest : rest.subarray(0, count), unsigned(exports.bodyTarget(slot)));
      if (exports.bodyTook(slot, count) === 0) {
        throw new FabricFull("fabric-full", "out of memory for a message");
      }
      rest = isAll ? noBytes : rest.subarray(count);
      space = exports.bodyRoom(slot);
    }
    if (rest.length > 0 || chunk.length === 0) {
      // Also needed for an empty chunk, or the window would contain another slot's bytes in place
      // of this slot's partial line.
      this.#bytes.set(rest, unsigned(exports.windowTarget(slot)));
    }
    return exports.ingest(slot, rest.length, nowMillis) as Outcome;
  }

  resume(slot: SlotIndex): Outcome {
    const result = this.#exports.resume(slot) as Outcome;
    return this.#later.size > 0 ? this.#takeLater(slot, result, this.#exports.now()) : result;
  }

  saveInput(slot: SlotIndex): void {
    if (this.#exports.saveInput(slot) === 0) {
      throw new FabricFull("fabric-full", "out of memory for a connection's input buffer");
    }
  }

  takeInput(slot: SlotIndex): Uint8Array {
    const length = this.#exports.unparsedLength();
    const start = unsigned(this.#exports.takeInput(slot));
    const later = this.#later.get(slot) ?? noBytes;
    this.forget(slot);
    return concatBytes([this.#bytes.subarray(start, start + length), later]);
  }

  forget(slot: SlotIndex): void {
    this.#later.delete(slot);
  }
}
