// Copies strings and messages into the WASM module's staging area, one after another, and returns
// their addresses.

import { assert } from "../base/assert.ts";
import type { CopyBytes } from "../base/bytes.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import { utf8Bytes, writeAscii } from "../base/text.ts";
import type { PendingOp } from "./fabric-ops.ts";
import { type FabricExports, unsigned } from "./module.ts";

/** The address and length of a staged string. */
export interface StagedRange {
  readonly start: number;
  readonly length: number;
}

/** Below this, copying byte by byte is cheaper than a call. */
const shortRange = 16;

const noParts: readonly Uint8Array[] = [];

export function lengthOf(parts: readonly Uint8Array[] = noParts): number {
  let length = 0;
  for (const part of parts) {
    length += part.length;
  }
  return length;
}

export class Stage {
  /** The length in bytes of the text that was staged last. */
  textLength = 0;
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #copyBytes: CopyBytes;

  constructor(exports: FabricExports, bytes: Uint8Array, copy: CopyBytes) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.#copyBytes = copy;
  }

  /** Allocates `length` bytes. Callers bound their sizes, so running out of space is a bug. */
  allocate(length: number): number {
    return allocated(this.#exports.stage(length));
  }

  text(text: string): StagedRange {
    return { start: this.textStart(text), length: this.textLength };
  }

  /** Like `text`, without creating an object. */
  textStart(text: string): number {
    const start = this.allocate(text.length);
    if (writeAscii(text, this.#bytes, start)) {
      this.textLength = text.length;
      return start;
    }
    const bytes = utf8Bytes(text);
    const longer = this.allocate(bytes.length);
    this.put(longer, bytes);
    this.textLength = bytes.length;
    return longer;
  }

  /**
   * Stages the header block, the body with any further parts, and a CRLF contiguously. Links send a
   * large payload with parts from here.
   */
  payload(headers: Uint8Array, body: Uint8Array, parts: readonly Uint8Array[] = noParts): number {
    const length = headers.length + body.length + lengthOf(parts);
    const start =
      parts.length === 0
        ? this.allocate(length + 2)
        : allocated(this.#exports.stageLendable(length + 2));
    this.#bytes.set(headers, start);
    let offset = this.put(start + headers.length, body);
    for (const part of parts) {
      offset = this.put(offset, part);
    }
    this.#bytes[start + length] = 13;
    this.#bytes[start + length + 1] = 10;
    return start;
  }

  /** Stages the subject, the header block and the body contiguously. */
  parts(to: Uint8Array, headers: Uint8Array, body: Uint8Array): number {
    const start = this.allocate(to.length + headers.length + body.length);
    this.#bytes.set(to, start);
    this.#bytes.set(headers, start + to.length);
    this.#bytes.set(body, start + to.length + headers.length);
    return start;
  }

  /**
   * Stages the parts of an outgoing message contiguously, with space for a final CRLF. Outboxes
   * borrow a large payload.
   */
  outgoing(message: OutgoingMessage): number {
    const { toLength, subjectLength, replyLength, headerLength, bodyLength } = message;
    const contentLength = subjectLength + headerLength + bodyLength;
    const start = allocated(
      this.#exports.stageLendable(toLength + replyLength + contentLength + 2),
    );
    let offset = start;
    if (isReplyAdjacent(message)) {
      this.copy(offset, message.toBytes, message.toStart, toLength + replyLength);
    } else {
      this.copy(offset, message.toBytes, message.toStart, toLength);
      this.copy(offset + toLength, message.replyBytes, message.replyStart, replyLength);
    }
    offset += toLength + replyLength;
    if (isOnePiece(message)) {
      this.copy(offset, message.subjectBytes, message.subjectStart, contentLength);
      return start;
    }
    this.copy(offset, message.subjectBytes, message.subjectStart, subjectLength);
    offset += subjectLength;
    this.copy(offset, message.headerBytes, message.headerStart, headerLength);
    offset += headerLength;
    this.copy(offset, message.bodyBytes, message.bodyStart, bodyLength);
    return start;
  }

  /** Copies bytes into staged space, and returns the address after them. */
  put(offset: number, from: Uint8Array): number {
    this.#bytes.set(from, offset);
    return offset + from.length;
  }

  /** Copies a byte range into staged space. */
  copy(offset: number, from: Uint8Array, start: number, length: number): void {
    const bytes = this.#bytes;
    if (length < shortRange) {
      for (let index = 0; index < length; index++) {
        bytes[offset + index] = from[start + index] ?? 0;
      }
    } else {
      this.#copyBytes(from, start, start + length, bytes, offset);
    }
  }

  /**
   * Stages a replacement header block with `body`, or else with the pending publish's body. Returns
   * 0 without such a block.
   */
  otherPayload(op: PendingOp, headers?: Uint8Array, body?: Uint8Array): number {
    const { bodyStart, bodyLength, headerLength } = op;
    return headers === undefined
      ? 0
      : this.payload(
          headers,
          body ?? this.#bytes.subarray(bodyStart + headerLength, bodyStart + bodyLength),
        );
  }

  /** Allows the staged data to be overwritten, unless handoff rows are still pending. */
  clear(): void {
    this.#exports.unstage();
  }
}

function allocated(address: number): number {
  assert(address !== 0, "out of memory while staging a message");
  return unsigned(address);
}

function isReplyAdjacent({
  toBytes,
  toStart,
  toLength,
  replyBytes,
  replyStart,
}: OutgoingMessage): boolean {
  return toBytes === replyBytes && toStart + toLength === replyStart;
}

/** Whether the subject, header block and body are contiguous, as they are in a stored record. */
function isOnePiece(message: OutgoingMessage): boolean {
  const { subjectBytes, subjectLength, headerStart, headerLength } = message;
  const afterSubject = message.subjectStart + subjectLength;
  return (
    subjectBytes === message.bodyBytes &&
    message.bodyStart === afterSubject + headerLength &&
    (headerLength === 0 || (message.headerBytes === subjectBytes && headerStart === afterSubject))
  );
}
