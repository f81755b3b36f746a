// Defines the interface for parsing a peer's input. The fabric implements it for the protocols parsed in WASM; a protocol parsed
// in TypeScript supplies its own decoder.

import type { Outcome, SlotIndex } from "../../wasm/fabric.ts";

export interface Decoder {
  /** Whether the decoder still reads a chunk after `ingest` returns. If not, the chunk's memory is freed at that point. */
  readonly keepsChunks?: boolean;
  /**
   * Processes a chunk; never called before the previous one is `done`. After publishing one or more messages, the decoder returns
   * `rows` and is resumed once they are routed and the receivers have space. To wait for an asynchronous result, it holds the
   * connection and returns `done`.
   */
  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome;
  /** Continues after the last outcome. */
  resume(slot: SlotIndex): Outcome;
  /** The connection is being held, so other connections are read before resume(slot). */
  hold(slot: SlotIndex): void;
}
