// Masks and unmasks the payloads of WebSocket frames. Long payloads go through the masking module.

import { maskingModule } from "../wasm-modules.ts";

/** Shorter payloads are masked byte by byte, which costs less than copying them in and out. */
const minWindowedBytes = 48;

interface MaskingExports {
  windowStart(): number;
  windowBytes(): number;
  mask(length: number, key: number): void;
}

export class WasmMask {
  readonly #exports: MaskingExports;
  readonly #window: Uint8Array;

  constructor(module: WebAssembly.Module) {
    const memory = new WebAssembly.Memory({ initial: 1, maximum: 1 });
    const { exports } = new WebAssembly.Instance(module, { env: { memory } });
    const masking = exports as unknown as MaskingExports;
    this.#exports = masking;
    this.#window = new Uint8Array(memory.buffer, masking.windowStart(), masking.windowBytes());
  }

  /** See `applyMask`. */
  apply(from: Uint8Array, into: Uint8Array, to: number, key: number): void {
    const window = this.#window;
    for (let at = 0; at < from.length; at += window.length) {
      const length = Math.min(window.length, from.length - at);
      window.set(length === from.length ? from : from.subarray(at, at + length));
      this.#exports.mask(length, key);
      into.set(length === window.length ? window : window.subarray(0, length), to + at);
    }
  }
}

/** The module is loaded with the WebSocket code, so that no frame depends on reading a file. */
const windowed: WasmMask = new WasmMask(maskingModule());

/**
 * Masks or unmasks `length` bytes at offset `at` and stores them at offset `to`, which must not be
 * greater than `at`. The key's lowest byte applies first. Returns the key for the bytes that
 * follow.
 */
export function applyMask(
  bytes: Uint8Array,
  at: number,
  length: number,
  to: number,
  key: number,
): number {
  if (key === 0) {
    if (to !== at) {
      bytes.copyWithin(to, at, at + length);
    }
  } else if (length < minWindowedBytes) {
    for (let index = 0; index < length; index++) {
      bytes[to + index] = (bytes[at + index] ?? 0) ^ (key >> (8 * (index & 3)));
    }
  } else {
    windowed.apply(bytes.subarray(at, at + length), bytes, to, key);
  }
  const shift = 8 * (length & 3);
  return (key >>> shift) | (key << (32 - shift));
}
