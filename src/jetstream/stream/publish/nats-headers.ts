// Locates the values of the headers that the server recognizes, in one pass over a header block.
// Keys are case-sensitive, and the first occurrence of a key wins. Callers interpret the values.

import { assert } from "../../../base/assert.ts";
import type { Brand } from "../../../base/brand.ts";
import { isTextAt, textAt, utf8Bytes } from "../../../base/text.ts";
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
const noBounds: Int32Array = new Int32Array(0);
const absent = -1;
const maxSafeDigits = 15;

const keysByLength: readonly (readonly KnownKey[])[] = knownKeys();

/** Longer values are not kept in `lastTexts`. */
const maxKeptTextLength = 128;
/** The last decoded value of each header. Publishers often repeat a value. */
const lastTexts: string[] = natsHeaderNames.map(() => "");

assert(natsHeaderNames.length <= 32, "the recognized headers do not fit into one bit set");

export class NatsHeaders {
  #bytes: Uint8Array = noBytes;
  /** The start and the end of each value. It is allocated when the first one is found. */
  #bounds: Int32Array = noBounds;
  /** One bit for each header that is present. */
  #present = 0;

  /** Whether no recognized header is present. */
  get isEmpty(): boolean {
    return this.#present === 0;
  }

  /** Whether this is the only recognized header that is present. */
  hasOnly(header: NatsHeader): boolean {
    return this.#present === 1 << header;
  }

  clear(): void {
    this.#present = 0;
  }

  /**
   * Parses a header block and replaces the previous result. The block may start with any status
   * line.
   */
  read(bytes: Uint8Array, start: number, length: number): void {
    this.#present = 0;
    this.#bytes = bytes;
    const end = (start + length) | 0;
    let at = (lineStop(bytes, start, end) + 2) | 0;
    while (at < end) {
      const stop = lineStop(bytes, at, end) | 0;
      this.#readLine(bytes, at, stop);
      at = (stop + 2) | 0;
    }
  }

  has(header: NatsHeader): boolean {
    return (this.#present & (1 << header)) !== 0;
  }

  /** Whether the header is present and not empty. */
  hasValue(header: NatsHeader): boolean {
    return this.has(header) && this.#endOf(header) > this.#startOf(header);
  }

  /** Returns the value, or "" if the header is absent. */
  text(header: NatsHeader): string {
    return this.has(header) ? this.#decode(header) : "";
  }

  /** Points `into` at the value, which is empty if the header is absent. */
  locate(header: NatsHeader, into: TextBytes): void {
    const start = this.has(header) ? this.#startOf(header) : 0;
    into.point(this.#bytes, start, this.has(header) ? this.#endOf(header) - start : 0);
  }

  /** Returns a view of the value, or null if the header is absent. */
  value(header: NatsHeader): Uint8Array | null {
    return this.has(header)
      ? this.#bytes.subarray(this.#startOf(header), this.#endOf(header))
      : null;
  }

  /**
   * Returns the value as an unsigned integer, -1 if it is not one, or null if the header is empty
   * or absent.
   */
  number(header: NatsHeader): number | null {
    return this.hasValue(header)
      ? digitsIn(this.#bytes, this.#startOf(header), this.#endOf(header))
      : null;
  }

  #startOf(header: NatsHeader): number {
    return this.#bounds[header << 1] ?? 0;
  }

  #endOf(header: NatsHeader): number {
    return this.#bounds[(header << 1) | 1] ?? 0;
  }

  #decode(header: NatsHeader): string {
    const start = this.#startOf(header);
    const length = this.#endOf(header) - start;
    const last = lastTexts[header] ?? "";
    if (last.length === length && isTextAt(last, this.#bytes, start, length)) {
      return last;
    }
    const text = textAt(this.#bytes, start, length);
    lastTexts[header] = length <= maxKeptTextLength ? text : "";
    return text;
  }

  #readLine(bytes: Uint8Array, lineStart: number, lineEnd: number): void {
    const start = lineStart | 0;
    const stop = lineEnd | 0;
    let at = start;
    while (at < stop && bytes[at] !== colon) {
      at = (at + 1) | 0;
    }
    const header = at < stop ? headerOf(bytes, start, (at - start) | 0) : absent;
    if (header === absent || (this.#present & (1 << header)) !== 0) {
      return;
    }
    do {
      at = (at + 1) | 0;
    } while (at < stop && bytes[at] === space);
    if (this.#bounds === noBounds) {
      this.#bounds = new Int32Array(2 * natsHeaderNames.length);
    }
    this.#bounds[header << 1] = at;
    this.#bounds[(header << 1) | 1] = stop;
    this.#present |= 1 << header;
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

/** Most keys share a prefix, so the comparison begins at the end. */
function isAt(bytes: Uint8Array, start: number, wanted: Uint8Array): boolean {
  let at = (wanted.length - 1) | 0;
  while (at >= 0 && bytes[(start + at) | 0] === wanted[at]) {
    at = (at - 1) | 0;
  }
  return at < 0;
}

/** Returns the offset at which the line ends, excluding its CRLF. */
export function lineStop(bytes: Uint8Array, start: number, blockEnd: number): number {
  const end = blockEnd | 0;
  // A CRLF has two bytes, so it is enough to test every other one.
  for (let at = (start + 1) | 0; at < end; at = (at + 2) | 0) {
    const byte = bytes[at];
    if (byte === lineFeed && bytes[at - 1] === carriageReturn) {
      return at - 1;
    }
    if (byte === carriageReturn && at + 1 < end && bytes[at + 1] === lineFeed) {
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
