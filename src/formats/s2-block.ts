// Implements the S2 block format, which extends Snappy with repeat offsets. The decoder accepts the
// whole format, and the encoder emits only the Snappy-compatible subset. Framing and checksums are
// in formats/s2-stream.ts.

const literalTag = 0;
const nearTag = 1;
const farTag = 2;
const longestNear = 11;
const nearReach = 2048;
const farReach = 65_536;
const longestFar = 64;
const shortestMatch = 4;
const hashBits = 14;
const hashFactor = 0x1e35a7bd;
/** No match starts in this many final bytes, so that the search can read whole words. */
const margin = 15;
/**
 * The search step grows by one for every 2^`skipShift` bytes without a match, which makes
 * incompressible data cheap.
 */
const skipShift = 5;
const longestHeader = 5;
const maxLength = 2 ** 32 - 1;

/** Thrown for invalid S2 data. */
export class S2Error extends Error {
  override name = "S2Error";
}

/** Encodes blocks, reusing its buffers between calls. */
export class S2Encoder {
  readonly #table: Int32Array = new Int32Array(1 << hashBits);
  #target: Uint8Array = new Uint8Array(0);
  #end = 0;

  /** The result is valid until the next call. */
  encode(source: Uint8Array): Uint8Array {
    const max = longestHeader + source.length + Math.ceil(source.length / 60) + 16;
    if (this.#target.length < max) {
      this.#target = new Uint8Array(max);
    }
    this.#end = writeLength(this.#target, source.length);
    const literals = source.length > margin + shortestMatch ? this.#search(source) : 0;
    this.#literal(source, literals, source.length);
    return this.#target.subarray(0, this.#end);
  }

  /**
   * Writes all matches and the literals between them. Returns the offset of the trailing literals.
   */
  #search(source: Uint8Array): number {
    const table = this.#table.fill(-1);
    const limit = source.length - margin;
    let written = 0;
    let at = 1;
    table[hashOf(wordAt(source, 0))] = 0;
    while (at < limit) {
      const word = wordAt(source, at);
      const slot = hashOf(word);
      const candidate = table[slot] ?? -1;
      table[slot] = at;
      if (candidate < 0 || at - candidate >= farReach || wordAt(source, candidate) !== word) {
        at += 1 + ((at - written) >>> skipShift);
        continue;
      }
      this.#literal(source, written, at);
      let length = shortestMatch;
      while (at + length < source.length && source[at + length] === source[candidate + length]) {
        length++;
      }
      this.#copy(at - candidate, length);
      at += length;
      written = at;
      if (at < limit) {
        table[hashOf(wordAt(source, at - 1))] = at - 1;
      }
    }
    return written;
  }

  #literal(source: Uint8Array, start: number, end: number): void {
    const length = end - start;
    if (length === 0) {
      return;
    }
    const target = this.#target;
    const last = length - 1;
    if (last < 60) {
      target[this.#end++] = (last << 2) | literalTag;
    } else {
      const extra = last < 0x100 ? 1 : last < 0x10000 ? 2 : last < 0x1000000 ? 3 : 4;
      target[this.#end++] = ((59 + extra) << 2) | literalTag;
      for (let index = 0; index < extra; index++) {
        target[this.#end++] = (last >>> (8 * index)) & 255;
      }
    }
    target.set(source.subarray(start, end), this.#end);
    this.#end += length;
  }

  #copy(offset: number, whole: number): void {
    const target = this.#target;
    let length = whole;
    while (length > longestFar + shortestMatch - 1) {
      this.#far(offset, longestFar);
      length -= longestFar;
    }
    if (length > longestFar) {
      this.#far(offset, longestFar - shortestMatch);
      length -= longestFar - shortestMatch;
    }
    if (length > longestNear || offset >= nearReach) {
      this.#far(offset, length);
      return;
    }
    target[this.#end++] = ((offset >>> 8) << 5) | ((length - shortestMatch) << 2) | nearTag;
    target[this.#end++] = offset & 255;
  }

  #far(offset: number, length: number): void {
    const target = this.#target;
    target[this.#end++] = ((length - 1) << 2) | farTag;
    target[this.#end++] = offset & 255;
    target[this.#end++] = offset >>> 8;
  }
}

/** Throws S2Error if the block is invalid or its decoded length exceeds `max`. */
export function decodeS2(block: Uint8Array, max: number): Uint8Array {
  const decoder = new Decoder(block);
  if (decoder.length > max) {
    throw new S2Error(`a block of ${decoder.length} bytes exceeds the limit of ${max}`);
  }
  return decoder.decode();
}

class Decoder {
  readonly length: number;
  readonly #block: Uint8Array;
  #at = 0;
  #offset = 0;

  constructor(block: Uint8Array) {
    this.#block = block;
    this.length = this.#readLength();
  }

  decode(): Uint8Array {
    const block = this.#block;
    const target = new Uint8Array(this.length);
    let end = 0;
    while (this.#at < block.length) {
      const tag = this.#take();
      if ((tag & 3) === literalTag) {
        const length = this.#literalLength(tag);
        const from = this.#at;
        this.#skip(length);
        if (end + length > target.length) {
          throw corrupt();
        }
        target.set(block.subarray(from, from + length), end);
        end += length;
      } else {
        const length = this.#copyLength(tag);
        const from = end - this.#offset;
        if (this.#offset === 0 || from < 0 || end + length > target.length) {
          throw corrupt();
        }
        copyWithin(target, from, end, length);
        end += length;
      }
    }
    if (end !== target.length) {
      throw corrupt();
    }
    return target;
  }

  #readLength(): number {
    let length = 0;
    for (let factor = 1; factor < 2 ** 35; factor *= 128) {
      const byte = this.#take();
      length += (byte & 127) * factor;
      if (byte < 128) {
        if (length > maxLength) {
          break;
        }
        return length;
      }
    }
    throw corrupt();
  }

  #literalLength(tag: number): number {
    const code = tag >>> 2;
    return (code < 60 ? code : this.#little(code - 59)) + 1;
  }

  /** Decodes the length of a copy, and its offset unless the tag repeats the previous one. */
  #copyLength(tag: number): number {
    const code = tag >>> 2;
    if ((tag & 3) !== nearTag) {
      this.#offset = this.#little((tag & 3) === farTag ? 2 : 4);
      return code + 1;
    }
    const offset = ((tag & 0xe0) << 3) | this.#take();
    const length = code & 7;
    if (offset !== 0) {
      this.#offset = offset;
      return length + shortestMatch;
    }
    return shortestMatch + this.#repeatLength(length);
  }

  #repeatLength(code: number): number {
    switch (code) {
      case 5:
        return this.#take() + 4;
      case 6:
        return this.#little(2) + (1 << 8);
      case 7:
        return this.#little(3) + (1 << 16);
      default:
        return code;
    }
  }

  #take(): number {
    const byte = this.#block[this.#at];
    if (byte === undefined) {
      throw corrupt();
    }
    this.#at++;
    return byte;
  }

  #little(bytes: number): number {
    let value = 0;
    for (let index = 0, factor = 1; index < bytes; index++, factor *= 256) {
      value += this.#take() * factor;
    }
    return value;
  }

  #skip(length: number): void {
    this.#at += length;
    if (this.#at > this.#block.length) {
      throw corrupt();
    }
  }
}

/** Copies forwards, so that overlapping ranges repeat the bytes just written. */
function copyWithin(target: Uint8Array, from: number, to: number, length: number): void {
  if (to - from >= length) {
    target.copyWithin(to, from, from + length);
    return;
  }
  for (let index = 0; index < length; index++) {
    target[to + index] = target[from + index] ?? 0;
  }
}

function corrupt(): S2Error {
  return new S2Error("invalid S2 block");
}

function writeLength(target: Uint8Array, length: number): number {
  let rest = length;
  let at = 0;
  while (rest >= 128) {
    target[at++] = (rest & 127) | 128;
    rest = Math.floor(rest / 128);
  }
  target[at++] = rest;
  return at;
}

function wordAt(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] ?? 0) |
    ((bytes[at + 1] ?? 0) << 8) |
    ((bytes[at + 2] ?? 0) << 16) |
    ((bytes[at + 3] ?? 0) << 24)
  );
}

function hashOf(word: number): number {
  return Math.imul(word, hashFactor) >>> (32 - hashBits);
}
