// Copies the direct gets of one turn into one buffer, so that they can wait for the same read index.

import type { PassingMessage } from "../../../broker/message.ts";

/** The parts of a request message that a direct get uses. */
export type DirectRequest = Pick<
  PassingMessage,
  "bytes" | "replyStart" | "replyLength" | "headerStart" | "headerLength" | "body" | "bodyLength"
>;

const initialBytes = 256;
const noBytes: Uint8Array = new Uint8Array(0);

export class HeldRequests {
  #bytes: Uint8Array = new Uint8Array(initialBytes);
  #length = 0;
  #subjectBytes = 0;
  /** The lengths of the reply subject, the headers and the body of each request. */
  readonly #lengths: number[] = [];
  readonly #subjects: (string | null)[] = [];

  get count(): number {
    return this.#subjects.length;
  }

  get byteLength(): number {
    return this.#length + this.#subjectBytes;
  }

  /** `lastOf` is the subject that was appended to the API subject, if there is one. */
  add(request: DirectRequest, lastOf: string | null): void {
    const { bytes, replyStart, replyLength, headerStart, headerLength, bodyLength } = request;
    this.#reserve(replyLength + headerLength + bodyLength);
    this.#append(bytes, replyStart, replyLength);
    this.#append(bytes, headerStart, headerLength);
    if (bodyLength > 0) {
      this.#bytes.set(request.body, this.#length);
      this.#length += bodyLength;
    }
    this.#lengths.push(replyLength, headerLength, bodyLength);
    this.#subjects.push(lastOf);
    this.#subjectBytes += lastOf?.length ?? 0;
  }

  /** Visits the requests in the order of their arrival. `request` is only valid during the call. */
  each(visit: (request: DirectRequest, lastOf: string | null) => void): void {
    const bytes = this.#bytes;
    const request = {
      bytes,
      replyStart: 0,
      replyLength: 0,
      headerStart: 0,
      headerLength: 0,
      body: noBytes,
      bodyLength: 0,
    };
    let at = 0;
    for (let index = 0; index < this.count; index++) {
      request.replyStart = at;
      request.replyLength = this.#lengths[index * 3] ?? 0;
      request.headerStart = at + request.replyLength;
      request.headerLength = this.#lengths[index * 3 + 1] ?? 0;
      request.bodyLength = this.#lengths[index * 3 + 2] ?? 0;
      at = request.headerStart + request.headerLength + request.bodyLength;
      request.body = request.bodyLength > 0 ? bytes.subarray(at - request.bodyLength, at) : noBytes;
      visit(request, this.#subjects[index] ?? null);
    }
  }

  #reserve(length: number): void {
    const needed = this.#length + length;
    if (needed > this.#bytes.length) {
      const bytes = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
      bytes.set(this.#bytes);
      this.#bytes = bytes;
    }
  }

  /** A loop, because the ranges are short and a subarray would be an allocation. */
  #append(from: Uint8Array, start: number, length: number): void {
    const bytes = this.#bytes;
    const at = this.#length;
    for (let offset = 0; offset < length; offset++) {
      bytes[at + offset] = from[start + offset] ?? 0;
    }
    this.#length += length;
  }
}
