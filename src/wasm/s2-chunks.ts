// Encodes and decodes single chunks of an S2 stream, using a dedicated WASM module. Callers handle
// the rest of the stream format.

import {
  type ChunkDecoder,
  type ChunkEncoder,
  type ChunkKind,
  chunkKind,
} from "../formats/s2-stream.ts";
import { type CompressionExports, instantiateCompression, unsigned } from "./module.ts";

/**
 * A chunk's kind and length precede its body, which begins with the checksum of the uncompressed
 * data.
 */
const headBytes = 4;
const sumBytes = 4;
const prefix = headBytes + sumBytes;

/** One instance per process is enough: it keeps no state between calls. */
const made: WeakMap<WebAssembly.Module, S2Chunks> = new WeakMap();

export class S2Chunks implements ChunkDecoder, ChunkEncoder {
  /** The maximum length of a chunk's body. */
  readonly maxBodyBytes: number;
  readonly #exports: CompressionExports;
  readonly #input: Uint8Array;
  readonly #output: Uint8Array;

  constructor(module: WebAssembly.Module) {
    this.#exports = instantiateCompression(module);
    const { memory, inputStart, outputStart, capacity } = this.#exports;
    this.maxBodyBytes = capacity();
    this.#input = new Uint8Array(memory.buffer, unsigned(inputStart()), this.maxBodyBytes);
    this.#output = new Uint8Array(memory.buffer, unsigned(outputStart()), this.maxBodyBytes);
  }

  /** Returns the shared instance for this module. */
  static shared(module: WebAssembly.Module): S2Chunks {
    const known = made.get(module);
    if (known !== undefined) {
      return known;
    }
    const chunks = new S2Chunks(module);
    made.set(module, chunks);
    return chunks;
  }

  /**
   * Decodes a body of at most `maxBodyBytes` into a new buffer. Returns null if the body is
   * corrupt.
   */
  open(kind: ChunkKind, body: Uint8Array): Uint8Array | null {
    const length = body.length - sumBytes;
    if (length < 0) {
      return null;
    }
    const input = this.#input;
    input.set(body);
    const sum = sumIn(input, 0);
    if (kind === chunkKind.plain) {
      const isWhole = unsigned(this.#exports.checksumOfInput(sumBytes, length)) === sum;
      return isWhole ? input.slice(sumBytes, body.length) : null;
    }
    const plain = this.#exports.decode(sumBytes, length);
    return plain >= 0 && unsigned(this.#exports.checksumOfOutput(plain)) === sum
      ? this.#output.slice(0, plain)
      : null;
  }

  /**
   * Encodes bytes[offset, offset + length) as a whole chunk, compressed if `compresses` is set and
   * that saves space. The result is only valid until the next call.
   */
  make(bytes: Uint8Array, offset: number, length: number, compresses: boolean): Uint8Array {
    this.#input.set(bytes.subarray(offset, offset + length), prefix);
    const sum = this.#exports.checksumOfInput(prefix, length);
    const packed = compresses ? this.#exports.encode(prefix, length) : 0;
    return packed > 0
      ? finished(this.#output, chunkKind.compressed, packed, sum)
      : finished(this.#input, chunkKind.plain, length, sum);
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

function sumIn(bytes: Uint8Array, at: number): number {
  const [first = 0, second = 0, third = 0, fourth = 0] = bytes.subarray(at, at + sumBytes);
  return unsigned(first | (second << 8) | (third << 16) | (fourth << 24));
}
