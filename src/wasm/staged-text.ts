// Copies strings and messages into the WASM module's staging area, one after another, and returns their addresses.

import { assert } from "../base/assert.ts";
import type { CopyBytes } from "../base/bytes.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import type { PendingOp } from "./fabric.ts";
import { type FabricExports, unsigned } from "./module.ts";

/** The address and length of a staged string. */
export interface StagedRange {
  readonly start: number;
  readonly length: number;
}

/** Below this, copying byte by byte is cheaper than a call. */
const shortRange = 16;

export class Stage {
  readonly #exports: FabricExports;
  readonly #bytes: Uint8Array;
  readonly #copyBytes: CopyBytes;

  constructor(exports: FabricExports, bytes: Uint8Array, copy: CopyBytes) {
    this.#exports = exports;
    this.#bytes = bytes;
    this.#copyBytes = copy;
  }

  /** Allocates `length` bytes. Callers bound their sizes, so running out of space is a bug. */
  room(length: number): number {
    const start = unsigned(this.#exports.stage(length));
    assert(start !== 0, "out of memory while staging a message");
    return start;
  }

  /** Stages byte text, one character per byte. */
  text(text: string): StagedRange {
    const { length } = text;
    const start = this.room(length);
    for (let index = 0; index < length; index++) {
      this.#bytes[start + index] = text.charCodeAt(index);
    }
    return { start, length };
  }

  /** Stages the header block, the body and a CRLF contiguously. */
  payload(headers: Uint8Array, body: Uint8Array): number {
    const length = headers.length + body.length;
    const start = this.room(length + 2);
    this.#bytes.set(headers, start);
    this.#bytes.set(body, start + headers.length);
    this.#bytes[start + length] = 13;
    this.#bytes[start + length + 1] = 10;
    return start;
  }

  /** Stages the subject, the header block and the body contiguously. */
  parts(to: Uint8Array, headers: Uint8Array, body: Uint8Array): number {
    const start = this.room(to.length + headers.length + body.length);
    this.#bytes.set(to, start);
    this.#bytes.set(headers, start + to.length);
    this.#bytes.set(body, start + to.length + headers.length);
    return start;
  }

  /** Stages the parts of an outgoing message contiguously, with space for a final CRLF. */
  outgoing(message: OutgoingMessage): number {
    const { toLength, subjectLength, replyLength, headerLength, bodyLength } = message;
    const shownLength = subjectLength + headerLength + bodyLength;
    const start = this.room(toLength + replyLength + shownLength + 2);
    let place = start;
    if (isReplyBehind(message)) {
      this.copy(place, message.toBytes, message.toStart, toLength + replyLength);
    } else {
      this.copy(place, message.toBytes, message.toStart, toLength);
      this.copy(place + toLength, message.replyBytes, message.replyStart, replyLength);
    }
    place += toLength + replyLength;
    if (isOnePiece(message)) {
      this.copy(place, message.subjectBytes, message.subjectStart, shownLength);
      return start;
    }
    this.copy(place, message.subjectBytes, message.subjectStart, subjectLength);
    place += subjectLength;
    this.copy(place, message.headerBytes, message.headerStart, headerLength);
    place += headerLength;
    this.copy(place, message.bodyBytes, message.bodyStart, bodyLength);
    return start;
  }

  /** Copies bytes into staged space, and returns the address after them. */
  put(place: number, from: Uint8Array): number {
    this.#bytes.set(from, place);
    return place + from.length;
  }

  /** Copies a byte range into staged space. */
  copy(place: number, from: Uint8Array, start: number, length: number): void {
    const bytes = this.#bytes;
    if (length < shortRange) {
      for (let index = 0; index < length; index++) {
        bytes[place + index] = from[start + index] ?? 0;
      }
    } else {
      this.#copyBytes(from, start, start + length, bytes, place);
    }
  }

  /** Stages the pending publish's body with a replacement header block. Returns 0 if there is no replacement. */
  otherHeaders(op: PendingOp, headers: Uint8Array | undefined): number {
    const { bodyStart, bodyLength, headerLength } = op;
    return headers === undefined
      ? 0
      : this.payload(
          headers,
          this.#bytes.subarray(bodyStart + headerLength, bodyStart + bodyLength),
        );
  }

  /** Allows the staged data to be overwritten, unless handoff rows are still pending. */
  clear(): void {
    this.#exports.unstage();
  }
}

function isReplyBehind({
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
