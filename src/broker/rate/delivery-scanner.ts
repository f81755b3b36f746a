// Finds the acknowledgement subjects in the output to a NATS client, which the socket accepts in
// pieces of any size.

import { concatBytes } from "../../base/bytes.ts";
import { textAt } from "../../base/text.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { hasText, readSize } from "./client-framing.ts";

/** The beginning of a longer line is not kept between two pieces. */
const maxKeptLineBytes = 64 * 1024;
const lineFeed = 0x0a;
const space = 0x20;
const noBytes: Uint8Array = new Uint8Array(0);

export class DeliveryScanner {
  readonly #onDelivery: (reply: string) => void;
  #lineStart: Uint8Array = noBytes;
  /** The output that precedes the next control line. */
  #skippedBytes = 0;

  constructor(onDelivery: (reply: string) => void) {
    this.#onDelivery = onDelivery;
  }

  /** The queued output may begin in the middle of a message. */
  skip(bytes: number): void {
    this.#skippedBytes += bytes;
  }

  scan(bytes: Uint8Array): void {
    let at = this.#skippedBytes;
    while (at < bytes.length) {
      const end = bytes.indexOf(lineFeed, at);
      if (end < 0) {
        const kept = concatBytes([this.#lineStart, bytes.slice(at)]);
        this.#lineStart = kept.length > maxKeptLineBytes ? noBytes : kept;
        at = bytes.length;
      } else if (this.#lineStart.length === 0) {
        at = end + 1 + this.#readLine(bytes, at, end - 1);
      } else {
        const line = concatBytes([this.#lineStart, bytes.subarray(at, end)]);
        this.#lineStart = noBytes;
        at = end + 1 + this.#readLine(line, 0, line.length - 1);
      }
    }
    this.#skippedBytes = at - bytes.length;
  }

  /**
   * Returns the length of the payload that follows, with its line end. The reply subject is the
   * fourth token.
   */
  #readLine(bytes: Uint8Array, start: number, end: number): number {
    if (!hasText(bytes, start, "MSG ") && !hasText(bytes, start, "HMSG ")) {
      return 0;
    }
    let token = start;
    let tokens = 0;
    for (let at = start; at < end; at++) {
      if (bytes[at] === space) {
        if (++tokens === 4 && hasText(bytes, token, ackPrefix)) {
          this.#onDelivery(textAt(bytes, token, at - token));
        }
        token = at + 1;
      }
    }
    return readSize(bytes, token, end) + 2;
  }
}
