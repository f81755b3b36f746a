// Locates the values of the headers that the server recognizes, in one pass over a header block.
// Keys are case-sensitive, and the first occurrence of a key wins. Callers interpret the values.

import type { Brand } from "../../../base/brand.ts";
import { textAt, utf8Bytes } from "../../../base/text.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { messageTag } from "../../store/message-store.ts";

/** `HandoffRows.plainRows` knows these keys by their first four characters. */
const keys = {
  messageId: "Nats-Msg-Id",
  expectedStream: "Nats-Expected-Stream",
  expectedLastSequence: "Nats-Expected-Last-Sequence",
  expectedLastSubjectSequence: "Nats-Expected-Last-Subject-Sequence",
  expectedLastSubjectSequenceSubject: "Nats-Expected-Last-Subject-Sequence-Subject",
  expectedLastMessageId: "Nats-Expected-Last-Msg-Id",
  rollup: "Nats-Rollup",
  ttl: "Nats-TTL",
  increment: "Nats-Incr",
  batchId: "Nats-Batch-Id",
  batchSequence: "Nats-Batch-Sequence",
  batchCommit: "Nats-Batch-Commit",
  schedule: "Nats-Schedule",
  scheduleTarget: "Nats-Schedule-Target",
  scheduleTtl: "Nats-Schedule-TTL",
  scheduleSource: "Nats-Schedule-Source",
  scheduleTimeZone: "Nats-Schedule-Time-Zone",
  scheduleRollup: "Nats-Schedule-Rollup",
  scheduler: "Nats-Scheduler",
  scheduleNext: "Nats-Schedule-Next",
  streamSource: "Nats-Stream-Source",
  markerReason: "Nats-Marker-Reason",
  keyValueOperation: "KV-Operation",
  requestInfo: "Nats-Request-Info",
  counterSources: "Nats-Counter-Sources",
  requiredApiLevel: "Nats-Required-Api-Level",
  traceDestination: "Nats-Trace-Dest",
  mqttOverdraft: "Nmqtt-Overdraft",
  mqttRetainedAt: "Nmqtt-RTime",
  mqttRetainedWill: "Nmqtt-RWill",
  restriction: "Midge-Restricted",
  repeated: "Midge-Repeated",
} as const;

export const natsHeaderNames: readonly string[] = Object.values(keys);

/** An index into `natsHeaderNames`. */
export type NatsHeader = Brand<number, "NatsHeader">;

type NatsHeaderIndexes = Readonly<Record<keyof typeof keys, NatsHeader>>;

export const natsHeader: NatsHeaderIndexes = Object.fromEntries(
  Object.keys(keys).map((name, index) => [name, index]),
) as NatsHeaderIndexes;

interface KnownKey {
  readonly header: number;
  readonly bytes: Uint8Array;
}

const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const colon = 0x3a;
const space = 0x20;
const noBytes: Uint8Array = new Uint8Array(0);
const absent = -1;
const maxSafeDigits = 15;

const keysByLength: readonly (readonly KnownKey[])[] = knownKeys();

export class NatsHeaders {
  #bytes: Uint8Array = noBytes;
  readonly #starts: Int32Array = new Int32Array(natsHeaderNames.length).fill(absent);
  readonly #ends: Int32Array = new Int32Array(natsHeaderNames.length);
  #found = 0;

  /** The number of recognized headers that are present. */
  get count(): number {
    return this.#found;
  }

  /** Whether this is the only recognized header that is present. */
  hasOnly(header: NatsHeader): boolean {
    return this.#found === 1 && this.has(header);
  }

  clear(): void {
    if (this.#found > 0) {
      this.#starts.fill(absent);
      this.#found = 0;
    }
  }

  /**
   * Parses a header block and replaces the previous result. The block may start with any status
   * line.
   */
  read(bytes: Uint8Array, start: number, length: number): void {
    this.clear();
    this.#bytes = bytes;
    const end = start + length;
    let at = lineStop(bytes, start, end) + 2;
    while (at < end) {
      const stop = lineStop(bytes, at, end);
      this.#readLine(bytes, at, stop);
      at = stop + 2;
    }
  }

  has(header: NatsHeader): boolean {
    return (this.#starts[header] ?? absent) !== absent;
  }

  /** Whether the header is present and not empty. */
  hasValue(header: NatsHeader): boolean {
    const start = this.#starts[header] ?? absent;
    return start !== absent && (this.#ends[header] ?? 0) > start;
  }

  /** Returns the value, or "" if the header is absent. */
  text(header: NatsHeader): string {
    const start = this.#starts[header] ?? absent;
    return start === absent ? "" : textAt(this.#bytes, start, (this.#ends[header] ?? 0) - start);
  }

  /** Points `into` at the value, which is empty if the header is absent. */
  locate(header: NatsHeader, into: TextBytes): void {
    const start = this.#starts[header] ?? absent;
    const length = start === absent ? 0 : (this.#ends[header] ?? 0) - start;
    into.point(this.#bytes, Math.max(start, 0), length);
  }

  /** Returns a view of the value, or null if the header is absent. */
  value(header: NatsHeader): Uint8Array | null {
    const start = this.#starts[header] ?? absent;
    return start === absent ? null : this.#bytes.subarray(start, this.#ends[header]);
  }

  /**
   * Returns the value as an unsigned integer, -1 if it is not one, or null if the header is empty
   * or absent.
   */
  number(header: NatsHeader): number | null {
    const start = this.#starts[header] ?? absent;
    const end = this.#ends[header] ?? 0;
    if (start === absent || start === end) {
      return null;
    }
    return digitsIn(this.#bytes, start, end);
  }

  #readLine(bytes: Uint8Array, start: number, stop: number): void {
    let at = start;
    while (at < stop && bytes[at] !== colon) {
      at++;
    }
    const header = at < stop ? headerOf(bytes, start, at - start) : absent;
    if (header === absent || this.#starts[header] !== absent) {
      return;
    }
    at++;
    while (at < stop && bytes[at] === space) {
      at++;
    }
    this.#starts[header] = at;
    this.#ends[header] = stop;
    this.#found++;
  }
}

/**
 * Parses decimal digits. Returns -1 for any other character or for a value above the largest safe
 * integer.
 */
export function digitsIn(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = (bytes[at] ?? 0) - 0x30;
    if (digit < 0 || digit > 9) {
      return -1;
    }
    value = value * 10 + digit;
  }
  return end - start > maxSafeDigits && value > Number.MAX_SAFE_INTEGER ? -1 : value;
}

function headerOf(bytes: Uint8Array, start: number, length: number): number {
  const candidates = keysByLength[length];
  if (candidates === undefined) {
    return absent;
  }
  for (const key of candidates) {
    if (isAt(bytes, start, key.bytes)) {
      return key.header;
    }
  }
  return absent;
}

function isAt(bytes: Uint8Array, start: number, wanted: Uint8Array): boolean {
  for (let at = 0; at < wanted.length; at++) {
    if (bytes[start + at] !== wanted[at]) {
      return false;
    }
  }
  return true;
}

/** Returns the offset at which the line ends, excluding its CRLF. */
export function lineStop(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start; at < end; at++) {
    if (bytes[at] === carriageReturn && bytes[at + 1] === lineFeed && at + 1 < end) {
      return at;
    }
  }
  return end;
}

function knownKeys(): readonly (readonly KnownKey[])[] {
  const byLength: KnownKey[][] = [];
  for (const [header, name] of natsHeaderNames.entries()) {
    const bytes = utf8Bytes(name);
    byLength[bytes.length] = [...(byLength[bytes.length] ?? []), { header, bytes }];
  }
  return byLength;
}

/** The store's tags for a message with these headers. */
export function tagsOf(headers: NatsHeaders): number {
  return (
    (headers.hasValue(natsHeader.messageId) ? messageTag.messageId : 0) |
    (headers.has(natsHeader.streamSource) ? messageTag.sourced : 0) |
    (headers.hasValue(natsHeader.schedule) ? messageTag.schedule : 0)
  );
}
