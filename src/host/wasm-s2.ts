// Implements S2, which Bun lacks, with the compression module. The module's buffers fit a block of
// 4 MiB, the maximum in an S2 stream. A longer block, such as one large stored message, passes
// through them in parts.

import { type Allocate, allocateBytes, concatBytes } from "../base/bytes.ts";
import { chunkKind } from "../formats/s2-stream.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import type { ChunkKind, S2Codec } from "../ports/compression.ts";

/** What assembly/compression.ts exports. */
interface CompressionExports {
  inputStart(): number;
  outputStart(): number;
  capacity(): number;
  checksumOfInput(offset: number, length: number): number;
  checksumOfOutput(length: number): number;
  decode(offset: number, length: number): number;
  encode(offset: number, length: number): number;
  encodePart(length: number, blockLength: number): number;
  list(length: number, lastOffset: number): number;
}

/** Pages for two 4 MiB blocks and the lookup tables. */
const pages = 132;
/** The length of a block that fits the module's buffers, and of the parts of a longer one. */
const partBytes = 4 * 1024 * 1024;
/** The elements of a long block are listed for this many of its bytes at a time. */
const listedBytes = 64 * 1024;
/**
 * A row of that list is an element's header size, its length, and its offset or 0 for a literal.
 */
const rowWords = 3;
/**
 * A chunk's kind and length precede its body, which begins with the checksum of the uncompressed
 * data.
 */
const headBytes = 4;
const sumBytes = 4;
const prefix = headBytes + sumBytes;

class Instance {
  readonly exports: CompressionExports;
  readonly input: Uint8Array;
  readonly output: Uint8Array;

  constructor(module: WebAssembly.Module) {
    const memory = new WebAssembly.Memory({ initial: pages, maximum: pages });
    const { exports } = new WebAssembly.Instance(module, { env: { memory } });
    const codec = exports as unknown as CompressionExports;
    this.exports = codec;
    this.input = new Uint8Array(memory.buffer, codec.inputStart(), codec.capacity());
    this.output = new Uint8Array(memory.buffer, codec.outputStart(), codec.capacity());
  }
}

/** One codec per process is enough: it keeps no state between calls. */
export class WasmS2 implements S2Codec {
  readonly #loadModule: () => WebAssembly.Module;
  #loaded: Instance | null = null;

  constructor(loadModule: () => WebAssembly.Module) {
    this.#loadModule = loadModule;
  }

  get #instance(): Instance {
    this.#loaded ??= new Instance(this.#loadModule());
    return this.#loaded;
  }

  get maxBodyBytes(): number {
    return this.#instance.input.length;
  }

  encodeChunk(bytes: Uint8Array, offset: number, length: number, compresses: boolean): Uint8Array {
    const { exports, input, output } = this.#instance;
    input.set(bytes.subarray(offset, offset + length), prefix);
    const sum = exports.checksumOfInput(prefix, length);
    const packed = compresses ? exports.encode(prefix, length) : 0;
    return packed > 0
      ? finished(output, chunkKind.compressed, packed, sum)
      : finished(input, chunkKind.plain, length, sum);
  }

  decodeChunk(kind: ChunkKind, body: Uint8Array): Uint8Array | null {
    const { exports, input, output } = this.#instance;
    const length = body.length - sumBytes;
    if (length < 0) {
      return null;
    }
    input.set(body);
    const sum = sumIn(input);
    if (kind === chunkKind.plain) {
      const isWhole = exports.checksumOfInput(sumBytes, length) === sum;
      return isWhole ? input.slice(sumBytes, body.length) : null;
    }
    const plain = exports.decode(sumBytes, length);
    return plain >= 0 && exports.checksumOfOutput(plain) === sum ? output.slice(0, plain) : null;
  }

  encodeBlock(bytes: Uint8Array): Uint8Array | null {
    if (bytes.length > partBytes) {
      return this.#encodeLong(bytes);
    }
    const { exports, input, output } = this.#instance;
    input.set(bytes);
    const length = exports.encode(0, bytes.length);
    return length > 0 ? output.subarray(0, length) : null;
  }

  #encodeLong(bytes: Uint8Array): Uint8Array | null {
    const { exports, input, output } = this.#instance;
    const parts: Uint8Array[] = [];
    let total = 0;
    for (let at = 0; at < bytes.length; at += partBytes) {
      const part = bytes.subarray(at, at + partBytes);
      input.set(part);
      const length = exports.encodePart(part.length, at === 0 ? bytes.length : 0);
      parts.push(output.slice(0, length));
      total += length;
    }
    return total < bytes.length ? concatBytes(parts) : null;
  }

  decodeBlock(
    block: Uint8Array,
    maxBytes: number,
    allocate: Allocate = allocateBytes,
  ): Uint8Array | null {
    const header = new VarintReader(block);
    const length = header.size();
    if (header.isBroken || length > maxBytes) {
      return null;
    }
    const { exports, input, output } = this.#instance;
    if (length > partBytes || block.length > partBytes) {
      const target = allocate(length);
      return this.#decodeLong(block.subarray(header.offset), target) ? target : null;
    }
    input.set(block);
    if (exports.decode(0, block.length) !== length) {
      return null;
    }
    const target = allocate(length);
    target.set(output.subarray(0, length));
    return target;
  }

  /**
   * A copy may refer to any earlier byte of the block, which the module's buffers no longer have.
   * The module therefore only parses the elements. Returns false if they do not fill the target.
   */
  #decodeLong(elements: Uint8Array, target: Uint8Array): boolean {
    const { exports, input, output } = this.#instance;
    let at = 0;
    let end = 0;
    let lastOffset = 0;
    while (at < elements.length) {
      const part = elements.subarray(at, at + listedBytes);
      input.set(part);
      const count = exports.list(part.length, lastOffset);
      if (count === 0) {
        return false;
      }
      const rows = new Uint32Array(output.buffer, output.byteOffset, count * rowWords);
      for (let row = 0; row < rows.length; row += rowWords) {
        const length = rows[row + 1] ?? 0;
        const offset = rows[row + 2] ?? 0;
        at += rows[row] ?? 0;
        if (end + length > target.length || offset > end) {
          return false;
        }
        if (offset === 0) {
          target.set(elements.subarray(at, at + length), end);
          at += length;
        } else {
          repeatBytes(target, end - offset, end, length);
          lastOffset = offset;
        }
        end += length;
      }
    }
    return at === elements.length && end === target.length;
  }
}

/** Copies forwards, so that overlapping ranges repeat the bytes just written. */
function repeatBytes(bytes: Uint8Array, from: number, to: number, length: number): void {
  const end = to + length;
  for (let at = to; at < end;) {
    const count = Math.min(end - at, at - from);
    bytes.copyWithin(at, from, from + count);
    at += count;
  }
}

function finished(memory: Uint8Array, kind: ChunkKind, length: number, sum: number): Uint8Array {
  const body = length + sumBytes;
  memory[0] = kind;
  memory[1] = body;
  memory[2] = body >> 8;
  memory[3] = body >> 16;
  memory[4] = sum;
  memory[5] = sum >> 8;
  memory[6] = sum >> 16;
  memory[7] = sum >> 24;
  return memory.subarray(0, prefix + length);
}

/** The result is signed, as are the numbers that the module returns. */
function sumIn(bytes: Uint8Array): number {
  return (
    (bytes[0] ?? 0) | ((bytes[1] ?? 0) << 8) | ((bytes[2] ?? 0) << 16) | ((bytes[3] ?? 0) << 24)
  );
}
