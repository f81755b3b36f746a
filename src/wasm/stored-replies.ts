// Stages the responses to a run of direct gets in WASM memory, and sends them with one call.

import { assert } from "../base/assert.ts";
import { maxStoredReplies, type ReplyTo, type StoredParts } from "../base/stored-reply.ts";
import type { FabricExports } from "./module.ts";
import type { Stage } from "./staged-text.ts";

/** A response is this many numbers, laid out as in assembly/consumer/reply-stored.ts. */
const replyNumbers = 13;
/** Must match `METADATA_BYTES` in assembly/consumer/reply-stored.ts. */
const metadataBytes = 208;
/** The module writes CRLF after each body. */
const lineEndBytes = 2;

export class StoredReplies {
  readonly #exports: FabricExports;
  readonly #stage: Stage;
  readonly #bytes: Uint8Array;
  readonly #table: Float64Array;
  #count = 0;
  /** The staged space that is still unused. Its pieces double, so that a run needs few calls. */
  #next = 0;
  #end = 0;
  #stagedBytes = 0;
  /** The header lines of the previous response, and the address of their staged copy. */
  #lines: Uint8Array | null = null;
  #linesStart = 0;

  constructor(exports: FabricExports, stage: Stage, bytes: Uint8Array) {
    this.#exports = exports;
    this.#stage = stage;
    this.#bytes = bytes;
    const length = maxStoredReplies * replyNumbers;
    this.#table = new Float64Array(bytes.buffer, exports.storedRepliesAddress(), length);
  }

  queue(to: ReplyTo, lines: Uint8Array, message: StoredParts): void {
    assert(this.#count < maxStoredReplies, "too many responses are queued");
    const stage = this.#stage;
    const { replyLength, batchProgress } = to;
    const { subjectStart, subjectLength, bodyLength } = message;
    const bodyOffset = message.bodyStart - subjectStart;
    const linesLength = lines.length;
    // The reply subject of a row is in WASM memory already.
    const copiedReplyBytes = to.bytes === this.#bytes ? 0 : replyLength;
    const copiedBytes = copiedReplyBytes + (lines === this.#lines ? 0 : linesLength);
    const subjectOffset = copiedBytes + linesLength + subjectLength + metadataBytes;
    const start = this.#allocate(subjectOffset + bodyOffset + bodyLength + lineEndBytes);
    if (copiedReplyBytes > 0) {
      stage.copy(start, to.bytes, to.replyStart, replyLength);
    }
    if (lines !== this.#lines) {
      this.#lines = lines;
      this.#linesStart = start + copiedReplyBytes;
      stage.put(this.#linesStart, lines);
    }
    stage.copy(start + subjectOffset, message.bytes, subjectStart, bodyOffset + bodyLength);
    const table = this.#table;
    const at = (this.#count++ * replyNumbers) | 0;
    table[at] = copiedReplyBytes > 0 ? start : to.replyStart;
    table[at + 1] = replyLength;
    table[at + 2] = this.#linesStart;
    table[at + 3] = linesLength;
    table[at + 4] = start + subjectOffset;
    table[at + 5] = subjectLength;
    table[at + 6] = bodyOffset;
    table[at + 7] = bodyLength;
    table[at + 8] = message.sequence;
    table[at + 9] = message.timeMicros;
    table[at + 10] = message.restNanos;
    table[at + 11] = batchProgress?.pending ?? -1;
    table[at + 12] = batchProgress?.lastSequence ?? 0;
  }

  send(account: number): number {
    const count = this.#count;
    this.#count = 0;
    this.#next = 0;
    this.#end = 0;
    this.#stagedBytes = 0;
    this.#lines = null;
    const receivers = this.#exports.sendStoredReplies(account | 0, count);
    this.#stage.clear();
    return receivers;
  }

  #allocate(length: number): number {
    if (this.#next + length > this.#end) {
      const pieceBytes = Math.max(length, this.#stagedBytes);
      this.#stagedBytes += pieceBytes;
      this.#next = this.#stage.allocate(pieceBytes);
      this.#end = this.#next + pieceBytes;
    }
    const start = this.#next;
    this.#next = start + length;
    return start;
  }
}
