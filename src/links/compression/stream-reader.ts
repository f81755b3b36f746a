// Decodes an S2 stream incrementally: it accepts stream identifiers at any position, returns chunks as they become complete, and
// ignores skippable chunks. A corrupt stream yields no further output.

import { concatBytes } from "../../base/bytes.ts";
import { chunkKind, headBytes, type S2Chunks } from "../../wasm/s2-chunks.ts";

const identifierKind = 0xff;
/** Unknown chunk types from this value up are skipped. */
const firstSkippable = 0x80;
const identifiers: ReadonlySet<string> = new Set(["S2sTwO", "sNaPpY"]);
const identifierBytes = 6;

const nothing: Uint8Array = new Uint8Array(0);
const decoder: TextDecoder = new TextDecoder();

export class StreamReader {
  readonly #chunks: S2Chunks;
  /** Input that has not been parsed yet. */
  #rest: Uint8Array = nothing;
  /** The remaining bytes of a chunk that is being skipped. */
  #skips = 0;
  /** The body of a partly received chunk, of which `#filled` bytes have arrived. */
  #body: Uint8Array | null = null;
  #filled = 0;
  #kind = 0;
  #isIdentified = false;
  #isDamaged = false;

  constructor(chunks: S2Chunks) {
    this.#chunks = chunks;
  }

  get isDamaged(): boolean {
    return this.#isDamaged;
  }

  /** Retains `bytes` until they have been parsed. */
  push(bytes: Uint8Array): void {
    this.#rest = this.#rest.length === 0 ? bytes : concatBytes([this.#rest, bytes]);
  }

  /** Returns the next chunk's data in a separate buffer. Null if more input is needed or the stream is corrupt. */
  next(): Uint8Array | null {
    while (!this.#isDamaged) {
      const body = this.#nextBody();
      if (body === null) {
        return null;
      }
      const plain = this.#read(body);
      if (plain === null) {
        this.#damage();
      } else if (plain.length > 0) {
        return plain;
      }
    }
    return null;
  }

  #damage(): null {
    this.#isDamaged = true;
    this.#rest = nothing;
    this.#body = null;
    return null;
  }

  #take(count: number): Uint8Array {
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.length > count ? this.#rest.subarray(count) : nothing;
    return taken;
  }

  /** Returns the body of the next chunk that is not skippable. */
  #nextBody(): Uint8Array | null {
    while (this.#body === null) {
      this.#skips -= this.#take(this.#skips).length;
      if (this.#rest.length < headBytes) {
        return null;
      }
      const [kind = 0, low = 0, middle = 0, high = 0] = this.#take(headBytes);
      const length = low | (middle << 8) | (high << 16);
      if (!this.#isKnown(kind, length)) {
        return this.#damage();
      }
      if (kind >= firstSkippable && kind !== identifierKind) {
        this.#skips = length;
        continue;
      }
      this.#kind = kind;
      if (this.#rest.length >= length) {
        return this.#take(length);
      }
      this.#body = new Uint8Array(length);
      this.#filled = 0;
    }
    return this.#fillBody(this.#body);
  }

  #fillBody(body: Uint8Array): Uint8Array | null {
    const part = this.#take(body.length - this.#filled);
    body.set(part, this.#filled);
    this.#filled += part.length;
    if (this.#filled < body.length) {
      return null;
    }
    this.#body = null;
    return body;
  }

  /** A stream must start with an identifier, and each chunk type has a length limit. */
  #isKnown(kind: number, length: number): boolean {
    if (kind === identifierKind) {
      return length === identifierBytes;
    }
    const isChunk = kind === chunkKind.compressed || kind === chunkKind.plain;
    return (
      this.#isIdentified && (isChunk ? length <= this.#chunks.maxBodyBytes : kind >= firstSkippable)
    );
  }

  /** Returns null if the chunk is corrupt. */
  #read(body: Uint8Array): Uint8Array | null {
    if (this.#kind === identifierKind) {
      this.#isIdentified = identifiers.has(decoder.decode(body));
      return this.#isIdentified ? nothing : null;
    }
    const isPlain = this.#kind === chunkKind.plain;
    return this.#chunks.open(isPlain ? chunkKind.plain : chunkKind.compressed, body);
  }
}
