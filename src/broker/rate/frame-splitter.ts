// Splits chunks of input into spans: consecutive complete frames of one kind. Only a frame that
// crosses the end of a chunk is copied.

import type { FrameKind, Framing } from "./framing.ts";

const noBytes: Uint8Array = new Uint8Array(0);
/**
 * While the length of an incomplete frame is unknown, at least this much is added to it at a time.
 */
const minStepBytes = 128;

/** `messages` is the number of publishes in the span, and `size` the sum of their sizes. */
export type OnSpan = (kind: FrameKind, bytes: Uint8Array, messages: number, size: number) => void;

export class FrameSplitter {
  readonly #framing: Framing;
  /** Buffers an incomplete frame in its first `#partLength` bytes. */
  #part: Uint8Array = noBytes;
  #partLength = 0;
  /** The length of that frame, or 0 if it is not known. */
  #wantedLength = 0;
  #isBroken = false;

  constructor(framing: Framing) {
    this.#framing = framing;
  }

  /** Input after an invalid frame is ignored. */
  split(chunk: Uint8Array, onSpan: OnSpan): void {
    let at = 0;
    while (at < chunk.length && !this.#isBroken) {
      const end = this.#partLength === 0 ? this.#readSpan(chunk, at, onSpan) : at;
      at = end > at ? end : this.#assemble(chunk, at, onSpan);
    }
  }

  /** Returns the end of the span, or `start` if its first frame is incomplete. */
  #readSpan(bytes: Uint8Array, start: number, onSpan: OnSpan): number {
    const framing = this.#framing;
    if (!framing.read(bytes, start)) {
      this.#wantedLength = framing.length;
      return start;
    }
    const { kind } = framing;
    const isSingle = kind === "upload" || kind === "purge" || kind === "invalid";
    let end = start;
    let messages = 0;
    let size = 0;
    do {
      end += framing.length;
      if (framing.size >= 0) {
        messages += 1;
        size += framing.size;
      }
    } while (!isSingle && end < bytes.length && framing.read(bytes, end) && framing.kind === kind);
    this.#isBroken = kind === "invalid";
    onSpan(kind, end - start === bytes.length ? bytes : bytes.subarray(start, end), messages, size);
    return end;
  }

  /**
   * Adds to the incomplete frame, and returns the position in the chunk up to which it has been
   * used.
   */
  #assemble(chunk: Uint8Array, start: number, onSpan: OnSpan): number {
    const kept = this.#partLength;
    const wanted = this.#wantedLength || 2 * kept + minStepBytes;
    const length = Math.min(wanted, kept + chunk.length - start);
    if (length > this.#part.length) {
      // The buffer grows with the bytes that have arrived, whatever length the frame declares.
      const grown = new Uint8Array(Math.min(wanted, 4 * length));
      grown.set(this.#part.subarray(0, kept));
      this.#part = grown;
    }
    this.#part.set(chunk.subarray(start, start + length - kept), kept);
    this.#partLength = length;
    const used =
      length < this.#wantedLength ? 0 : this.#readSpan(this.#part.subarray(0, length), 0, onSpan);
    if (used > 0) {
      this.#part = noBytes;
      this.#partLength = 0;
    }
    return start + (used || length) - kept;
  }
}
