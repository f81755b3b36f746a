// Stores the input of a rate-limited client in lanes, so that some kinds of frame can overtake
// others. Each lane is in order of arrival, and the offsets of the spans give the order between
// lanes.

import { required } from "../../base/assert.ts";
import { type FrameKind, type Framing, isForConsumer } from "./framing.ts";

/**
 * A throttled connection is read until its backlog has this size, while all backlogs use less than
 * half of their limit.
 */
export const maxReadAheadBytes: number = 8 * 1024 * 1024;
/**
 * The same above that half, and during an object upload, whose chunks should wait in the client,
 * where they cannot time out.
 */
export const maxShortReadAheadBytes: number = 1024 * 1024;
/**
 * While all backlogs together have this size, a connection is read only up to `minReadAheadBytes`.
 */
export const maxTotalReadAheadBytes: number = 64 * 1024 * 1024;
export const minReadAheadBytes: number = 16 * 1024;
/**
 * Beyond that size, this much is kept for tenants whose backlogs are short, so that another
 * tenant's flood does not affect them.
 */
export const maxReservedReadAheadBytes: number = 32 * 1024 * 1024;
/**
 * A client of a consumer is read this many times as far. Its pulls wait in the additional part, so
 * it receives no new messages, while the acknowledgements of those that it has are still read.
 */
const consumerFactor = 2;
/** The memory that a span needs in addition to its bytes. */
const spanOverheadBytes = 192;

/**
 * The total backlog size of a broker or a tenant. The tenant is the user if that user has a rate
 * limit, and otherwise the account.
 */
export interface BacklogTotal {
  bytes: number;
}

/** Consecutive frames of one kind. */
export interface Span {
  readonly kind: FrameKind;
  bytes: Uint8Array;
  /** The span's position in the connection's input. */
  offset: number;
  /** The number of publishes, and the sum of their sizes. */
  messages: number;
  size: number;
  /** The monotonic time at which its wait began. */
  readonly sinceMillis: number;
  next: Span | null;
}

export class Lane {
  first: Span | null = null;
  last: Span | null = null;

  get offset(): number {
    return this.first?.offset ?? Number.POSITIVE_INFINITY;
  }

  get sinceMillis(): number {
    return this.first?.sinceMillis ?? Number.POSITIVE_INFINITY;
  }
}

export class InputBacklog {
  readonly ordered: Lane = new Lane();
  readonly requests: Lane = new Lane();
  /** The requests that have waited long enough for the server to find out where they go. */
  readonly examined: Lane = new Lane();
  /** The requests that have waited too long, and cannot be rejected. */
  readonly late: Lane = new Lane();
  readonly uploads: Lane = new Lane();
  readonly controls: Lane = new Lane();
  /**
   * The pulls that arrived while the backlog was long. Other pulls keep their order among the
   * controls.
   */
  readonly pulls: Lane = new Lane();
  readonly commands: Lane = new Lane();
  readonly pings: Lane = new Lane();
  /** The offset of the next span. */
  endOffset = 0;
  bytes = 0;
  messages = 0;
  readonly #lanes: readonly Lane[] = [
    this.ordered,
    this.requests,
    this.examined,
    this.late,
    this.uploads,
    this.controls,
    this.pulls,
    this.commands,
    this.pings,
  ];
  readonly #total: BacklogTotal;
  #tenant: BacklogTotal = { bytes: 0 };
  readonly #framing: Framing;
  /** While the ordered lane has spans before this offset, all input joins that lane. */
  #barrierEnd = 0;
  #usesConsumer = false;
  /**
   * How much of the earlier input must leave the backlog before the lane of pulls may overtake the
   * rest.
   */
  #bytesBeforePulls = 0;

  constructor(total: BacklogTotal, framing: Framing) {
    this.#total = total;
    this.#framing = framing;
  }

  setTenant(tenant: BacklogTotal): void {
    this.#tenant.bytes -= this.bytes;
    this.#tenant = tenant;
    tenant.bytes += this.bytes;
  }

  get isFull(): boolean {
    const factor = this.#usesConsumer && this.uploads.first === null ? consumerFactor : 1;
    return this.bytes >= factor * this.#readAheadBytes;
  }

  get #readAheadBytes(): number {
    const total = this.#total.bytes;
    const reserved = this.#tenant.bytes < maxReadAheadBytes ? maxReservedReadAheadBytes : 0;
    if (total >= maxTotalReadAheadBytes + reserved) {
      return minReadAheadBytes;
    }
    const isShort = this.uploads.first !== null || 2 * total >= maxTotalReadAheadBytes;
    return isShort ? maxShortReadAheadBytes : maxReadAheadBytes;
  }

  /** The lane with the oldest span that may overtake messages at once. */
  get urgent(): Lane {
    const { pulls, controls } = this;
    return this.#bytesBeforePulls <= 0 && pulls.offset < controls.offset ? pulls : controls;
  }

  /** The lane with the oldest span. */
  get oldest(): Lane {
    let oldest = this.ordered;
    for (const lane of this.#lanes) {
      oldest = lane.offset < oldest.offset ? lane : oldest;
    }
    return oldest;
  }

  /** `span.offset` is `endOffset`. */
  add(span: Span): void {
    const isOrdered = span.kind === "barrier" || this.ordered.offset < this.#barrierEnd;
    this.endOffset += span.bytes.length;
    this.#barrierEnd = isOrdered ? this.endOffset : 0;
    this.#usesConsumer ||= isForConsumer(span.kind);
    if (this.pulls.first === null) {
      this.#bytesBeforePulls = this.bytes - this.#readAheadBytes;
    }
    this.append(isOrdered ? this.ordered : this.#laneOf(span.kind), span);
  }

  #laneOf(kind: FrameKind): Lane {
    switch (kind) {
      case "request":
        return this.requests;
      case "upload":
        return this.uploads;
      case "control":
      case "countedControl":
      case "response":
        return this.controls;
      case "pull":
      case "countedPull":
        return this.#bytesBeforePulls > 0 ? this.pulls : this.controls;
      case "command":
        return this.commands;
      case "ping":
        return this.pings;
      default:
        return this.ordered;
    }
  }

  append(lane: Lane, span: Span): void {
    if (lane.last === null) {
      lane.first = span;
    } else {
      lane.last.next = span;
    }
    lane.last = span;
    this.#count(span.bytes.length + spanOverheadBytes, span.messages);
  }

  /**
   * Removes the lane's first span, or as many of its frames as fit these amounts. At least one must
   * fit.
   */
  take(
    lane: Lane,
    maxMessages: number = Number.POSITIVE_INFINITY,
    maxSize: number = Number.POSITIVE_INFINITY,
  ): Span {
    const span = required(lane.first, "the first span of the lane");
    if (span.messages <= maxMessages && span.size <= maxSize) {
      lane.first = span.next;
      lane.last = span.next === null ? null : lane.last;
      span.next = null;
      this.#count(-span.bytes.length - spanOverheadBytes, -span.messages);
      this.#onTaken(span.bytes.length + spanOverheadBytes, span.offset);
      return span;
    }
    const framing = this.#framing;
    let length = 0;
    let messages = 0;
    let size = 0;
    while (
      messages < maxMessages &&
      framing.read(span.bytes, length) &&
      size + framing.size <= maxSize
    ) {
      length += framing.length;
      messages += 1;
      size += framing.size;
    }
    const part = { ...span, bytes: span.bytes.subarray(0, length), messages, size, next: null };
    span.bytes = span.bytes.subarray(length);
    span.offset += length;
    span.messages -= messages;
    span.size -= size;
    this.#count(-length, -messages);
    this.#onTaken(length, part.offset);
    return part;
  }

  #onTaken(bytes: number, offset: number): void {
    this.#bytesBeforePulls -= offset < this.pulls.offset ? bytes : 0;
  }

  clear(): void {
    for (const lane of this.#lanes) {
      lane.first = null;
      lane.last = null;
    }
    this.#count(-this.bytes, -this.messages);
  }

  #count(bytes: number, messages: number): void {
    this.bytes += bytes;
    this.#total.bytes += bytes;
    this.#tenant.bytes += bytes;
    this.messages += messages;
  }
}
