// Parses incoming WebSocket frames (RFC 6455) incrementally. Uncompressed payload is delivered as
// it arrives, without waiting for the end of its frame.

import { concatBytes } from "../../base/bytes.ts";
import { applyMask } from "./websocket-mask.ts";

export const opcode = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;
export const closeCode = { protocol: 1002, wrongType: 1003, notText: 1007, tooLong: 1009 } as const;

/** Reserved status codes that must not appear in a close frame. */
const neverSent: ReadonlySet<number> = new Set([1004, 1005, 1006]);
const finalBit = 0x80;
const maskBit = 0x80;
const compressedBit = 0x40;
const otherReservedBits = 0x30;
const opcodeBits = 0x0f;
const lengthBits = 0x7f;
const shortLength = 126;
const longLength = 127;
const longestHead = 14;
const maskBytes = 4;
export const maxControlPayloadBytes = 125;

export interface FrameHandlers {
  /** Delivers the next payload bytes. The receiver may keep them. */
  message(bytes: Uint8Array): void;
  ping(body: Uint8Array): void;
  /** The peer sent a close frame with this body. */
  leave(body: Uint8Array): void;
  /** The peer violated the protocol. Nothing more is read. */
  error(code: number, reason: string): void;
}

/**
 * Decompresses messages, each of which must be buffered whole. The reader is given null if
 * compression was not negotiated.
 */
export interface Inflating {
  /** The size limit for a message, both before and after decompression. */
  longestBytes(): number;
  /**
   * Returns null if the output exceeds `longestBytes`. Throws if the input is not valid compressed
   * data.
   */
  inflate(packed: readonly Uint8Array[], longestBytes: number): Uint8Array | null;
}

export class FrameReader {
  acceptsText = true;
  isPaused = false;
  readonly #handlers: FrameHandlers;
  readonly #inflating: Inflating | null;
  readonly #wantsMasks: boolean;
  readonly #head: Uint8Array = new Uint8Array(longestHead);
  readonly #headView: DataView = new DataView(this.#head.buffer);
  #headLength = 0;
  /** The opcode of the current frame; null between frames. */
  #kind: number | null = null;
  #isFinal = true;
  /** The payload bytes of the current frame that have not arrived yet. */
  #left = 0;
  /** The masking key, rotated so that its lowest byte applies to the next payload byte. */
  #mask = 0;
  /** True between the first and the final frame of a fragmented message. */
  #isInMessage = false;
  #isCompressed = false;
  #packed: Uint8Array[] = [];
  #packedBytes = 0;
  #control: Uint8Array = new Uint8Array(0);
  #isOver = false;
  /** The range of the current chunk that contains payload not yet delivered. */
  #from = 0;
  #to = 0;

  /** Frames from a client must be masked. Frames from a server are not. */
  constructor(handlers: FrameHandlers, inflating: Inflating | null, wantsMasks = true) {
    this.#wantsMasks = wantsMasks;
    this.#handlers = handlers;
    this.#inflating = inflating;
  }

  /** Nothing more is read, not even the rest of the chunk. */
  stop(): void {
    this.#isOver = true;
  }

  /**
   * Parses a chunk. It is unmasked in place, and the handlers receive views of it. While `isPaused`
   * is set, parsing stops after a compressed message, because the rest could inflate to a thousand
   * times its size. Returns the number of bytes left unparsed.
   */
  take(chunk: Uint8Array): number {
    let at = 0;
    this.#from = 0;
    this.#to = 0;
    let isStopped = false;
    while (at < chunk.length && !this.#isOver && !isStopped) {
      if (this.#kind === null) {
        at = this.#takeHead(chunk, at);
      }
      if (this.#kind !== null && !this.#isOver) {
        const length = Math.min(this.#left, chunk.length - at);
        this.#takeBody(chunk, at, length);
        at += length;
        this.#left -= length;
        if (this.#left === 0) {
          this.#endFrame(chunk);
        }
        isStopped = this.isPaused && this.#isCompressed;
      }
    }
    this.#emitPayload(chunk);
    return this.#isOver ? 0 : chunk.length - at;
  }

  /**
   * Reads frame header bytes and returns the offset reached. The header may continue in the next
   * chunk.
   */
  #takeHead(chunk: Uint8Array, start: number): number {
    let at = start;
    while (this.#headLength < this.#headSize()) {
      if (at === chunk.length) {
        return at;
      }
      this.#head[this.#headLength++] = chunk[at++] ?? 0;
    }
    this.#headLength = 0;
    const error = this.#begin();
    if (error !== null) {
      this.#fail(chunk, closeCode.protocol, error);
    } else if (this.#kind === opcode.text && !this.acceptsText) {
      this.#fail(chunk, closeCode.wrongType, "only binary messages are accepted");
    }
    return at;
  }

  /** Returns the size of the frame header, as far as the bytes received so far determine it. */
  #headSize(): number {
    if (this.#headLength < 2) {
      return 2;
    }
    const second = this.#head[1] ?? 0;
    const length = second & lengthBits;
    const lengthBytes = length === shortLength ? 2 : length === longLength ? 8 : 0;
    return 2 + lengthBytes + ((second & maskBit) === 0 ? 0 : maskBytes);
  }

  /**
   * Starts a frame from its complete header. Returns an error message if the header is invalid, and
   * otherwise null.
   */
  #begin(): string | null {
    const first = this.#head[0] ?? 0;
    const second = this.#head[1] ?? 0;
    const kind = first & opcodeBits;
    const isFinal = (first & finalBit) !== 0;
    const isCompressed = (first & compressedBit) !== 0;
    if ((first & otherReservedBits) !== 0) {
      return "a reserved bit is set";
    }
    if (isCompressed && this.#inflating === null) {
      return "received a compressed frame, but compression was not negotiated";
    }
    const isMasked = (second & maskBit) !== 0;
    if (!isMasked && this.#wantsMasks) {
      return "the frame is not masked";
    }
    this.#readLengthAndMask(second & lengthBits, isMasked);
    this.#kind = kind;
    this.#isFinal = isFinal;
    if (kind >= opcode.close) {
      return this.#controlError(kind, isFinal, isCompressed);
    }
    return this.#beginPart(kind, isFinal, isCompressed);
  }

  #readLengthAndMask(short: number, isMasked: boolean): void {
    const view = this.#headView;
    let at = 2;
    this.#left = short;
    if (short === shortLength) {
      this.#left = view.getUint16(at);
      at += 2;
    } else if (short === longLength) {
      this.#left = Number(view.getBigUint64(at));
      at += 8;
    }
    this.#mask = isMasked ? view.getInt32(at, true) : 0;
  }

  #controlError(kind: number, isFinal: boolean, isCompressed: boolean): string | null {
    if (kind > opcode.pong) {
      return "unknown frame opcode";
    }
    this.#control = new Uint8Array(0);
    return !isFinal || isCompressed || this.#left > maxControlPayloadBytes
      ? "the control frame is too long, fragmented or compressed"
      : null;
  }

  #beginPart(kind: number, isFinal: boolean, isCompressed: boolean): string | null {
    if (kind > opcode.binary) {
      return "unknown frame opcode";
    }
    if (!Number.isSafeInteger(this.#left)) {
      return "invalid frame length";
    }
    const isContinuation = kind === opcode.continuation;
    if (isContinuation !== this.#isInMessage || (isContinuation && isCompressed)) {
      return "a new message inside a fragmented message, or an unexpected continuation frame";
    }
    this.#isInMessage = !isFinal;
    if (!isContinuation) {
      this.#isCompressed = isCompressed;
    }
    return null;
  }

  #takeBody(chunk: Uint8Array, at: number, length: number): void {
    const isControl = (this.#kind ?? 0) >= opcode.close;
    if (!isControl && !this.#isCompressed) {
      this.#gather(chunk, at, length);
      return;
    }
    this.#mask = applyMask(chunk, at, length, at, this.#mask);
    const part = chunk.subarray(at, at + length);
    if (isControl) {
      this.#control = this.#control.length === 0 ? part : concatBytes([this.#control, part]);
    } else if (length > 0) {
      this.#pack(chunk, part);
    }
  }

  /** Moves the payloads of a chunk together, so that all its frames need one handler call. */
  #gather(chunk: Uint8Array, at: number, length: number): void {
    if (this.#from === this.#to) {
      this.#from = at;
      this.#to = at;
    }
    this.#mask = applyMask(chunk, at, length, this.#to, this.#mask);
    this.#to += length;
  }

  /** Whether a compressed message has arrived only in part. */
  get isBuffering(): boolean {
    return this.#packedBytes > 0;
  }

  #pack(chunk: Uint8Array, part: Uint8Array): void {
    this.#packed.push(part);
    this.#packedBytes += part.length;
    if (this.#packedBytes > (this.#inflating?.longestBytes() ?? 0)) {
      this.#fail(chunk, closeCode.tooLong, "the compressed message is too large");
    }
  }

  #emitPayload(chunk: Uint8Array): void {
    if (this.#to > this.#from) {
      const bytes = chunk.subarray(this.#from, this.#to);
      this.#from = this.#to;
      this.#handlers.message(bytes);
    }
  }

  #endFrame(chunk: Uint8Array): void {
    const kind = this.#kind ?? 0;
    this.#kind = null;
    if (kind >= opcode.close) {
      this.#emitPayload(chunk);
      if (kind === opcode.ping) {
        this.#handlers.ping(this.#control);
      } else if (kind === opcode.close) {
        this.#endAll(chunk);
      }
    } else if (this.#isCompressed && this.#isFinal && !this.#isOver) {
      this.#emitPayload(chunk);
      this.#endCompressed(chunk);
    }
  }

  #endAll(chunk: Uint8Array): void {
    if (!isValidCloseBody(this.#control)) {
      this.#fail(chunk, closeCode.protocol, "the close frame has an invalid status code");
    } else if (!this.#isOver) {
      this.#isOver = true;
      this.#handlers.leave(this.#control);
    }
  }

  #endCompressed(chunk: Uint8Array): void {
    const packed = this.#packed;
    this.#packed = [];
    this.#packedBytes = 0;
    let bytes: Uint8Array | null | undefined;
    try {
      bytes = this.#inflating?.inflate(packed, this.#inflating.longestBytes());
    } catch {
      this.#fail(chunk, closeCode.notText, "the compressed message cannot be decompressed");
      return;
    }
    if (bytes === null || bytes === undefined) {
      this.#fail(chunk, closeCode.tooLong, "the compressed message is too large");
    } else if (bytes.length > 0) {
      this.#handlers.message(bytes);
    }
  }

  #fail(chunk: Uint8Array, code: number, reason: string): void {
    this.#emitPayload(chunk);
    if (!this.#isOver) {
      this.#isOver = true;
      this.#packed = [];
      this.#handlers.error(code, reason);
    }
  }
}

/**
 * A valid close body is empty, or a status code that peers may send followed by an optional reason.
 */
function isValidCloseBody(body: Uint8Array): boolean {
  if (body.length < 2) {
    return body.length === 0;
  }
  const code = (body[0] ?? 0) * 256 + (body[1] ?? 0);
  return (code >= 1000 && code <= 1014 && !neverSent.has(code)) || (code >= 3000 && code < 5000);
}
