// Takes websocket frames apart as they come (RFC 6455): what messages carry goes on at once, however long its frame is.
// It writes nothing, and does not know what is said.

export const opcode = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;
export const closeCode = { protocol: 1002, notText: 1007, tooLong: 1009 } as const;

/** Codes that stand for what happened without a close frame. */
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
export const longestControl = 125;
/** What short frames carry is moved together, so that many of them are one call; longer parts stay where they are. */
const maxCoalescedBytes = 1024;
/** From so many bytes on, masks come off by words. */
const wordsFrom = 64;

export interface FrameHandlers {
  /** The next bytes that messages carry. They belong to the receiver. */
  message(bytes: Uint8Array): void;
  ping(body: Uint8Array): void;
  /** The peer leaves; what it says of that, as it came. */
  leave(body: Uint8Array): void;
  /** The peer broke the rules. Nothing more is read. */
  error(code: number, reason: string): void;
}

/** Compressed messages must be whole before they can be read. Null: this wire has none. */
export interface Inflating {
  /** Neither the message nor what comes out of it may be longer. */
  longestBytes(): number;
  /** Null when it comes out longer than that. Throws when it is no compressed message. */
  inflate(packed: readonly Uint8Array[], longestBytes: number): Uint8Array | null;
}

export class FrameReader {
  readonly #handlers: FrameHandlers;
  readonly #inflating: Inflating | null;
  readonly #wantsMasks: boolean;
  readonly #head: Uint8Array = new Uint8Array(longestHead);
  readonly #headView: DataView = new DataView(this.#head.buffer);
  #headLength = 0;
  /** Of the frame that is being read; null between frames. */
  #kind: number | null = null;
  #isFinal = true;
  /** Bytes of the frame that have not come yet. */
  #left = 0;
  /** Turned so that its lowest byte is the next one's. */
  #mask = 0;
  /** A message began, and its last frame has not come. */
  #isInMessage = false;
  #isCompressed = false;
  #packed: Uint8Array[] = [];
  #packedBytes = 0;
  #control: Uint8Array = new Uint8Array(0);
  #isOver = false;
  /** What of the chunk is to be handed on. */
  #from = 0;
  #to = 0;

  /** Frames of clients must have masks, those of servers have none. */
  constructor(handlers: FrameHandlers, inflating: Inflating | null, wantsMasks = true) {
    this.#wantsMasks = wantsMasks;
    this.#handlers = handlers;
    this.#inflating = inflating;
  }

  /** Nothing more is read, not even the rest of the chunk. */
  stop(): void {
    this.#isOver = true;
  }

  /** The chunk is changed, and parts of it go to the handlers. */
  take(chunk: Uint8Array): void {
    let at = 0;
    this.#from = 0;
    this.#to = 0;
    while (at < chunk.length && !this.#isOver) {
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
      }
    }
    this.#handOn(chunk);
  }

  /** Gives where it stopped reading: the head may go on in the next chunk. */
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
    }
    return at;
  }

  /** As far as it can be known from what has come. */
  #headSize(): number {
    if (this.#headLength < 2) {
      return 2;
    }
    const second = this.#head[1] ?? 0;
    const length = second & lengthBits;
    const lengthBytes = length === shortLength ? 2 : length === longLength ? 8 : 0;
    return 2 + lengthBytes + ((second & maskBit) === 0 ? 0 : maskBytes);
  }

  /** Null, or what is wrong with the frame. */
  #begin(): string | null {
    const [first = 0, second = 0] = this.#head;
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
    return !isFinal || isCompressed || this.#left > longestControl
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
    this.#unmask(chunk, at, length, at);
    const part = chunk.subarray(at, at + length);
    if (isControl) {
      this.#control = this.#control.length === 0 ? part : joined(this.#control, part);
    } else if (length > 0) {
      this.#pack(chunk, part);
    }
  }

  #gather(chunk: Uint8Array, at: number, length: number): void {
    if (length > maxCoalescedBytes || this.#from === this.#to) {
      this.#handOn(chunk);
      this.#from = at;
      this.#to = at;
    }
    this.#unmask(chunk, at, length, this.#to);
    this.#to += length;
  }

  #pack(chunk: Uint8Array, part: Uint8Array): void {
    this.#packed.push(part);
    this.#packedBytes += part.length;
    if (this.#packedBytes > (this.#inflating?.longestBytes() ?? 0)) {
      this.#fail(chunk, closeCode.tooLong, "the compressed message is too large");
    }
  }

  #handOn(chunk: Uint8Array): void {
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
      this.#handOn(chunk);
      if (kind === opcode.ping) {
        this.#handlers.ping(this.#control);
      } else if (kind === opcode.close) {
        this.#endAll(chunk);
      }
    } else if (this.#isCompressed && this.#isFinal && !this.#isOver) {
      this.#handOn(chunk);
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
    this.#handOn(chunk);
    if (!this.#isOver) {
      this.#isOver = true;
      this.#packed = [];
      this.#handlers.error(code, reason);
    }
  }

  /** Takes the mask off `length` bytes at `at`, and puts them to `to`, which is not behind them. */
  #unmask(bytes: Uint8Array, at: number, length: number, to: number): void {
    const end = at + length;
    let from = at;
    let into = to;
    let mask = this.#mask;
    if (length >= wordsFrom && at === to) {
      for (; ((bytes.byteOffset + from) & 3) !== 0; from++) {
        bytes[from] = (bytes[from] ?? 0) ^ mask;
        mask = (mask >>> 8) | (mask << 24);
      }
      const words = new Int32Array(bytes.buffer, bytes.byteOffset + from, (end - from) >> 2);
      for (let index = 0; index < words.length; index++) {
        words[index] = (words[index] ?? 0) ^ mask;
      }
      from += words.length * 4;
      into = from;
    }
    for (; from < end; from++) {
      bytes[into++] = (bytes[from] ?? 0) ^ mask;
      mask = (mask >>> 8) | (mask << 24);
    }
    this.#mask = mask;
  }
}

/** Nothing at all, or a code that peers may send, and maybe a reason. */
function isValidCloseBody(body: Uint8Array): boolean {
  const [high, low] = body;
  if (high === undefined || low === undefined) {
    return body.length === 0;
  }
  const code = high * 256 + low;
  return (code >= 1000 && code <= 1014 && !neverSent.has(code)) || (code >= 3000 && code < 5000);
}

function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}
