// Builds header blocks with a stored message's stream, subject, sequence and timestamp, for direct
// gets (ADR-31) and republishing (ADR-28). They are written into a reused buffer after the
// message's own headers, and replace any of those with the same key.

import { utf8Bytes, utf8Length, writeText } from "../../base/text.ts";
import { microsPerSecond } from "../../base/time-units.ts";
import { digitsOf, writeDigits } from "../../formats/digits.ts";
import { goTime } from "../../formats/go-time.ts";
import { expectOnceHeader } from "../../protocol/expectation-scope.ts";
import { copyLinesBut, hasLine } from "./header-lines.ts";

const firstCapacity = 512;
const noBytes: Uint8Array = new Uint8Array(0);
const lineEnd: Uint8Array = utf8Bytes("\r\n");
const separators: Uint8Array = utf8Bytes(" \t\r\n");
const space = 0x20;
const underscore = 0x5f;
const bareBlock: Uint8Array = utf8Bytes("NATS/1.0\r\n");
const subjectKey: Uint8Array = utf8Bytes("Nats-Subject: ");
const sequenceKey: Uint8Array = utf8Bytes("Nats-Sequence: ");
const timeKey: Uint8Array = utf8Bytes("Nats-Time-Stamp: ");
/** "bare" is a message that is republished without its body. */
export type MetadataPurpose = "get" | "batch" | "republish" | "bare";

/** The keys that this file writes for every purpose. */
const positionKeys = [
  "Nats-Stream:",
  "Nats-Subject:",
  "Nats-Sequence:",
  "Nats-Time-Stamp:",
] as const;
const writtenKeys: Readonly<Record<MetadataPurpose, readonly string[]>> = {
  get: positionKeys,
  batch: [...positionKeys, "Nats-Num-Pending:", "Nats-Last-Sequence:"],
  republish: [...positionKeys, "Nats-Last-Sequence:"],
  bare: [...positionKeys, "Nats-Last-Sequence:", "Nats-Msg-Size:"],
};

const expectOnceKey = `${expectOnceHeader}:`;
const expectationKeys = [expectOnceKey, "Nats-Expected-Stream:"];
/** Replaces `writtenKeys` for a message that has `expectOnceHeader`. */
const keysWithExpectation: Partial<typeof writtenKeys> = {
  republish: [...writtenKeys.republish, ...expectationKeys],
  bare: [...writtenKeys.bare, ...expectationKeys],
};

const secondsPerDay = 86_400;
const nanosPerDay = 86_400_000_000_000n;

export class MessageMetadata {
  bytes: Uint8Array = noBytes;
  length = 0;
  readonly #streamLine: Uint8Array;
  /** The result of `firstLines` for a message without headers. */
  #bareLines: Uint8Array | null = null;
  /** The day last written, cached with its text, such as "2026-07-01T". */
  #day = Number.NaN;
  #dayText: Uint8Array = noBytes;

  constructor(stream: string) {
    this.#streamLine = utf8Bytes(`Nats-Stream: ${stream}\r\n`);
  }

  /** The header block. It is valid until the next call of `begin`. */
  get block(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  /**
   * Starts a block with the message's own headers, except for the keys that are written for this
   * purpose.
   */
  begin(headerBytes: Uint8Array, start: number, length: number, purpose: MetadataPurpose): void {
    this.length = 0;
    const own = length - lineEnd.length;
    if (own > 0) {
      this.#reserve(own);
      const keys = keysWithExpectation[purpose];
      this.length = copyLinesBut(
        keys && hasLine(expectOnceKey, headerBytes, start, start + own)
          ? keys
          : writtenKeys[purpose],
        headerBytes,
        start,
        start + own,
        this.bytes,
        0,
      );
    } else {
      this.#append(bareBlock);
    }
    this.#append(this.#streamLine);
  }

  /**
   * Returns the lines of a direct get's header block that come before Nats-Subject. They are valid
   * until the next call.
   */
  firstLines(
    headerBytes: Uint8Array,
    start: number,
    length: number,
    purpose: MetadataPurpose,
  ): Uint8Array {
    if (length === 0 && this.#bareLines !== null) {
      return this.#bareLines;
    }
    this.begin(headerBytes, start, length, purpose);
    if (length === 0) {
      this.#bareLines = this.block.slice();
    }
    return this.block;
  }

  subject(bytes: Uint8Array, start: number, length: number): void {
    this.#append(subjectKey);
    this.#storedSubject(bytes, start, length);
    this.#append(lineEnd);
  }

  subjectText(subject: string): void {
    this.#append(subjectKey);
    this.#text(subject);
    this.#append(lineEnd);
  }

  sequence(sequence: number): void {
    this.#append(sequenceKey);
    this.#number(sequence);
    this.#append(lineEnd);
  }

  time(micros: number, restNanos: number): void {
    this.#append(timeKey);
    this.#time(micros, restNanos);
    this.#append(lineEnd);
  }

  /** Adds a numeric header. `key` includes its colon and space. */
  line(key: string, value: number): void {
    this.#text(key);
    this.#number(value);
    this.#append(lineEnd);
  }

  end(): Uint8Array {
    this.#append(lineEnd);
    return this.block;
  }

  #append(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.bytes.set(bytes, this.length);
    this.length += bytes.length;
  }

  #text(text: string): void {
    this.#reserve(utf8Length(text));
    this.length = writeText(text, this.bytes, this.length);
  }

  /** Like the fabric, writes `_` for each separator in a stored subject. */
  #storedSubject(bytes: Uint8Array, start: number, length: number): void {
    this.#reserve(length);
    const to = this.bytes;
    let at = this.length;
    for (let from = start; from < start + length; from++) {
      const byte = bytes[from] ?? 0;
      to[at++] = byte <= space && separators.includes(byte) ? underscore : byte;
    }
    this.length = at;
  }

  #reserve(length: number): void {
    if (this.length + length > this.bytes.length) {
      const wider = new Uint8Array(Math.max(firstCapacity, (this.length + length) * 2));
      wider.set(this.block);
      this.bytes = wider;
    }
  }

  #number(value: number): void {
    this.#padded(value, digitsOf(value));
  }

  #padded(value: number, digits: number): void {
    this.#reserve(digits);
    writeDigits(this.bytes, this.length, digits, value);
    this.length += digits;
  }

  /** Writes an RFC 3339 time in UTC, without trailing zeros in the fraction. */
  #time(micros: number, restNanos: number): void {
    const seconds = Math.floor(micros / microsPerSecond);
    const day = Math.floor(seconds / secondsPerDay);
    if (day !== this.#day) {
      this.#day = day;
      const midnight = goTime(BigInt(day) * nanosPerDay);
      this.#dayText = utf8Bytes(midnight.slice(0, midnight.indexOf("T") + 1));
    }
    const ofDay = seconds - day * secondsPerDay;
    this.#append(this.#dayText);
    this.#padded(Math.floor(ofDay / 3600), 2);
    this.#byte(0x3a);
    this.#padded(Math.floor(ofDay / 60) % 60, 2);
    this.#byte(0x3a);
    this.#padded(ofDay % 60, 2);
    this.#decimals((micros - seconds * microsPerSecond) * 1000 + restNanos);
    this.#byte(0x5a);
  }

  #decimals(nanos: number): void {
    if (nanos === 0) {
      return;
    }
    let digits = 9;
    let left = nanos | 0;
    while (left % 10 === 0) {
      left = (left / 10) | 0;
      digits--;
    }
    this.#byte(0x2e);
    this.#padded(left, digits);
  }

  #byte(byte: number): void {
    this.#reserve(1);
    this.bytes[this.length++] = byte;
  }
}
