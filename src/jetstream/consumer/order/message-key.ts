// Finds the key of a stored message. Keys are identified by a seeded 52-bit hash, so no string is
// created per message and a long key costs no more memory than a short one. Two keys with the same
// hash are ordered as one, which keeps the order of both.

import { unreachable } from "../../../base/assert.ts";
import { utf8Text } from "../../../base/bytes.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { Random } from "../../../ports/random.ts";
import type { MessageView } from "../../store/message-view.ts";
import { lineStop } from "../../stream/publish/nats-headers.ts";
import type { KeySource } from "../config/key-order-config.ts";

const dot = 0x2e;
const space = 0x20;
const lineEndLength = 2;

export class MessageKey {
  readonly #source: KeySource;
  readonly #lowSeed: number;
  readonly #highSeed: number;
  /** For a header key, the header's name and colon. */
  readonly #name: Uint8Array;
  #low = 0;
  #high = 0;
  /**
   * The range of the header value that `#findValue` found. It is empty if the message has no such
   * header.
   */
  #valueStart = 0;
  #valueEnd = 0;

  constructor(source: KeySource, random: Random) {
    this.#source = source;
    this.#lowSeed = random.below(2 ** 32) | 0;
    this.#highSeed = random.below(2 ** 32) | 0;
    this.#name = utf8Bytes(source.kind === "header" ? `${source.name}:` : "");
  }

  /** Whether messages on the same subject have the same key. */
  get followsFromSubject(): boolean {
    return this.#source.kind !== "header";
  }

  hashOf(view: MessageView): number {
    const source = this.#source;
    this.#low = this.#lowSeed;
    this.#high = this.#highSeed;
    switch (source.kind) {
      case "subject":
        this.#mix(view.bytes, view.subjectStart, view.subjectStart + view.subjectLength);
        break;
      case "tokens":
        this.#mixTokens(view, source.positions);
        break;
      case "header":
        this.#findValue(view);
        this.#mix(view.bytes, this.#valueStart, this.#valueEnd);
        break;
      default:
        return unreachable(source);
    }
    return (this.#high >>> 12) * 2 ** 32 + (this.#low >>> 0);
  }

  /** Returns the key for display. */
  textOf(view: MessageView): string {
    const source = this.#source;
    if (source.kind === "header") {
      this.#findValue(view);
      return utf8Text(view.bytes.subarray(this.#valueStart, this.#valueEnd));
    }
    const { subject } = view;
    if (source.kind === "subject") {
      return subject;
    }
    const tokens = subject.split(".");
    return source.positions.flatMap((position) => tokens[position - 1] ?? []).join(".");
  }

  #mix(bytes: Uint8Array, start: number, end: number): void {
    let low = this.#low;
    let high = this.#high;
    for (let at = start; at < end; at++) {
      const byte = bytes[at] ?? 0;
      low = Math.imul(low ^ byte, 0x85ebca6b);
      low ^= low >>> 13;
      high = Math.imul(high ^ byte, 0x9e3779b1);
      high ^= high >>> 15;
    }
    // The length separates one token from the next.
    this.#low = Math.imul(low ^ (end - start), 0xc2b2ae35);
    this.#high = Math.imul(high ^ (end - start), 0x27d4eb2f);
  }

  #mixTokens(view: MessageView, positions: readonly number[]): void {
    const { bytes } = view;
    const end = view.subjectStart + view.subjectLength;
    let start = view.subjectStart;
    for (let position = 1, wanted = 0; start < end && wanted < positions.length; position++) {
      let stop = start;
      while (stop < end && bytes[stop] !== dot) {
        stop++;
      }
      if (position === positions[wanted]) {
        this.#mix(bytes, start, stop);
        wanted++;
      }
      start = stop + 1;
    }
  }

  /** Finds the header's first value, without the spaces around it. */
  #findValue({ bytes, headerStart, headerLength }: MessageView): void {
    const end = headerStart + headerLength;
    this.#valueStart = 0;
    this.#valueEnd = 0;
    for (let line = lineStop(bytes, headerStart, end) + lineEndLength; line < end;) {
      let stop = lineStop(bytes, line, end);
      if (this.#hasName(bytes, line, stop)) {
        let start = line + this.#name.length;
        while (start < stop && bytes[start] === space) {
          start++;
        }
        while (stop > start && bytes[stop - 1] === space) {
          stop--;
        }
        this.#valueStart = start;
        this.#valueEnd = stop;
        return;
      }
      line = stop + lineEndLength;
    }
  }

  #hasName(bytes: Uint8Array, start: number, end: number): boolean {
    const name = this.#name;
    let at = 0;
    while (at < name.length && start + at < end && bytes[start + at] === name[at]) {
      at++;
    }
    return at === name.length;
  }
}
