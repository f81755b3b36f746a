// Implements OutboxMemory over the WASM module's pool of blocks.

import { type FabricExports, unsigned } from "./module.ts";
import type { OnPages, OutboxMemory } from "./outbox-memory.ts";

export class WasmOutboxMemory implements OutboxMemory {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly blockBytes: number;

  constructor(exports: FabricExports, bytes: Uint8Array) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.blockBytes = exports.blockLength();
  }

  takenBytes(): number {
    return unsigned(this.#exports.takenBytes());
  }

  keepReady(blocks: number, max: number, prepare: OnPages): boolean {
    const missing = this.#exports.missingBlocks(blocks);
    for (let left = Math.min(missing, max); left > 0; left--) {
      const offset = unsigned(this.#exports.takeCold());
      if (offset === 0) {
        return true;
      }
      prepare(this.#bytes, offset, this.blockBytes);
      this.#exports.giveWarm(offset);
    }
    return missing <= max;
  }

  releaseIdle(release: OnPages): void {
    for (let left = this.#exports.idleBlocks(); left > 0; left--) {
      const offset = unsigned(this.#exports.coolBlock());
      if (offset !== 0) {
        release(this.#bytes, offset, this.blockBytes);
      }
    }
  }
}
