// Converts between byte arrays and the interfaces through which large structures are saved and
// loaded.

import type { ByteSnapshot, ByteSource } from "../../src/base/byte-snapshot.ts";

export class BytesSource implements ByteSource {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  take(length: number): Uint8Array | null {
    if (this.#at + length > this.#bytes.length) {
      return null;
    }
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  takeInto(into: Uint8Array): boolean {
    const taken = this.take(into.length);
    into.set(taken ?? []);
    return taken !== null;
  }
}

/**
 * Calls `between` before each part is requested. Throws if the parts do not have the announced
 * length.
 */
export function bytesOf(snapshot: ByteSnapshot, between: () => void = () => {}): Uint8Array {
  const whole = new Uint8Array(snapshot.byteLength);
  let at = 0;
  between();
  for (const part of snapshot.parts()) {
    whole.set(part, at);
    at += part.length;
    between();
  }
  if (at !== whole.length) {
    throw new Error(`the snapshot has ${at} bytes instead of ${whole.length}`);
  }
  return whole;
}
