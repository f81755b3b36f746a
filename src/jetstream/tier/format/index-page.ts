// Encodes the per-message part of an object's index, in pages that can be decoded independently. A
// message is a flag byte followed by the fields that differ from the previous message. A byte with
// the top bit set stands for up to 128 messages that differ in none.

import { wholeNumber } from "../../../base/whole-number.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { MessageView } from "../../store/message-view.ts";

/** The number of messages in every page but the last. */
export const pageMessages = 256;

const changed = {
  /** The signed difference in microseconds from the previous message's time. */
  microsStep: 1,
  /** The signed difference from the previous message's `restNanos`. */
  nanosStep: 2,
  subject: 4,
  headerLength: 8,
  bodyLength: 16,
  back: 32,
  /** The number of skipped sequences before the message, its tags and its lifetime. */
  rest: 64,
} as const;
const repeatFlag = 128;
const maxRepeats = 128;

/** The fields of the previous message. All are 0 at the start of a page. */
class Fields {
  microsStep = 0;
  nanosStep = 0;
  subject = 0;
  headerLength = 0;
  bodyLength = 0;
  back = 0;
  skipped = 0;
  tags = 0;
  /**
   * 0 without a TTL. Otherwise the expiry time minus the message's time, plus one unless that is
   * negative.
   */
  lifetime = 0;

  read(reader: VarintReader, flags: number): void {
    this.microsStep = flags & changed.microsStep ? reader.signed() : this.microsStep;
    this.nanosStep = flags & changed.nanosStep ? reader.signed() : this.nanosStep;
    this.subject = flags & changed.subject ? reader.size() : this.subject;
    this.headerLength = flags & changed.headerLength ? reader.size() : this.headerLength;
    this.bodyLength = flags & changed.bodyLength ? reader.size() : this.bodyLength;
    this.back = flags & changed.back ? reader.number() : this.back;
    if (flags & changed.rest) {
      this.skipped = reader.number();
      this.tags = reader.byte();
      this.lifetime = reader.signed();
    }
  }

  write(out: VarintWriter, flags: number): void {
    out.byte(flags);
    if (flags & changed.microsStep) {
      out.signed(this.microsStep);
    }
    if (flags & changed.nanosStep) {
      out.signed(this.nanosStep);
    }
    if (flags & changed.subject) {
      out.number(this.subject);
    }
    if (flags & changed.headerLength) {
      out.number(this.headerLength);
    }
    if (flags & changed.bodyLength) {
      out.number(this.bodyLength);
    }
    if (flags & changed.back) {
      out.number(this.back);
    }
    if (flags & changed.rest) {
      out.number(this.skipped);
      out.byte(this.tags);
      out.signed(this.lifetime);
    }
  }

  differencesFrom(other: Fields): number {
    const isRestSame =
      this.skipped === other.skipped &&
      this.tags === other.tags &&
      this.lifetime === other.lifetime;
    return (
      (this.microsStep === other.microsStep ? 0 : changed.microsStep) |
      (this.nanosStep === other.nanosStep ? 0 : changed.nanosStep) |
      (this.subject === other.subject ? 0 : changed.subject) |
      (this.headerLength === other.headerLength ? 0 : changed.headerLength) |
      (this.bodyLength === other.bodyLength ? 0 : changed.bodyLength) |
      (this.back === other.back ? 0 : changed.back) |
      (isRestSame ? 0 : changed.rest)
    );
  }
}

/** One decoded page, with an array for each field. */
export class IndexPage {
  readonly sequences: Float64Array = new Float64Array(pageMessages);
  readonly times: Float64Array = new Float64Array(pageMessages);
  readonly restNanos: Uint16Array = new Uint16Array(pageMessages);
  readonly subjects: Int32Array = new Int32Array(pageMessages);
  readonly headerLengths: Int32Array = new Int32Array(pageMessages);
  readonly bodyLengths: Int32Array = new Int32Array(pageMessages);
  readonly backs: Uint32Array = new Uint32Array(pageMessages);
  readonly tags: Uint8Array = new Uint8Array(pageMessages);
  /** True if the page was malformed. Its fields are then arbitrary. */
  isBroken = false;
  readonly #lifetimes: Float64Array = new Float64Array(pageMessages);
  #count = 0;

  decode(bytes: Uint8Array, firstSequence: number, count: number): void {
    const reader = new VarintReader(bytes);
    const fields = new Fields();
    let sequence = firstSequence - 1;
    let micros = 0;
    let nanos = 0;
    let repeats = 0;
    for (let at = 0; at < count; at++) {
      if (repeats > 0) {
        repeats--;
      } else {
        const flags = reader.byte();
        repeats = flags & repeatFlag ? flags - repeatFlag : 0;
        fields.read(reader, flags & repeatFlag ? 0 : flags);
      }
      sequence += 1 + fields.skipped;
      micros += fields.microsStep;
      nanos += fields.nanosStep;
      reader.isBroken ||= micros < 0 || nanos < 0 || nanos > 999;
      this.sequences[at] = sequence;
      this.times[at] = micros;
      this.restNanos[at] = nanos;
      this.subjects[at] = fields.subject;
      this.headerLengths[at] = fields.headerLength;
      this.bodyLengths[at] = fields.bodyLength;
      this.backs[at] = fields.back;
      this.tags[at] = fields.tags;
      this.#lifetimes[at] = fields.lifetime;
    }
    this.#count = count;
    const isExact = reader.bytesLeft === 0 && repeats === 0 && this.sequences[0] === firstSequence;
    this.isBroken = reader.isBroken || !isExact || !Number.isSafeInteger(sequence);
  }

  sequenceOf(at: number): number {
    return wholeNumber(this.sequences[at] ?? 0);
  }

  expiryOf(at: number): number {
    const lifetime = this.#lifetimes[at] ?? 0;
    return lifetime === 0 ? 0 : (this.times[at] ?? 0) + lifetime - (lifetime > 0 ? 1 : 0);
  }

  /**
   * Returns the place of the first message at or after `sequence`, or the number of messages if
   * there is none.
   */
  findFrom(sequence: number): number {
    const { sequences } = this;
    // A message is never further from the start than its sequence is, and without gaps it is
    // exactly that far.
    let high = Math.max(0, Math.min(this.#count, sequence - (sequences[0] ?? 0))) | 0;
    let low = high > 0 && (sequences[high - 1] ?? 0) < sequence ? high : 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
}

/** Writes all pages of an index, and the table that locates them. */
export class PageWriter {
  readonly #table: VarintWriter = new VarintWriter();
  readonly #out: VarintWriter = new VarintWriter();
  #previous: Fields = new Fields();
  #spare: Fields = new Fields();
  /** The number of messages in the current page. */
  #count = 0;
  #repeats = 0;
  #pageStart = 0;
  #pageSequence = 0;
  #sequence = 0;
  #micros = 0;
  #nanos = 0;

  get size(): number {
    return this.#table.length + this.#out.length;
  }

  add(message: MessageView, subject: number, tags: number, back: number): void {
    const { sequence, timeMicros, restNanos, expiresMicros } = message;
    if (this.#count === 0) {
      this.#beginPage(sequence);
    }
    const fields = this.#spare;
    const lifetime = Math.min(expiresMicros - timeMicros, Number.MAX_SAFE_INTEGER - 1);
    fields.microsStep = timeMicros - this.#micros;
    fields.nanosStep = restNanos - this.#nanos;
    fields.subject = subject;
    fields.headerLength = message.headerLength;
    fields.bodyLength = message.bodyLength;
    fields.back = back;
    fields.skipped = sequence - this.#sequence - 1;
    fields.tags = tags;
    fields.lifetime = expiresMicros === 0 ? 0 : lifetime + (lifetime < 0 ? 0 : 1);
    const flags = fields.differencesFrom(this.#previous);
    if (flags !== 0) {
      this.#endRepeats();
      fields.write(this.#out, flags);
    } else if (++this.#repeats === maxRepeats) {
      this.#endRepeats();
    }
    this.#spare = this.#previous;
    this.#previous = fields;
    this.#sequence = sequence;
    this.#micros = timeMicros;
    this.#nanos = restNanos;
    if (++this.#count === pageMessages) {
      this.#endPage();
    }
  }

  /** Returns the page table and the pages. */
  finish(): readonly [Uint8Array, Uint8Array] {
    if (this.#count > 0) {
      this.#endPage();
    }
    return [this.#table.bytes, this.#out.bytes];
  }

  #beginPage(sequence: number): void {
    this.#table.number(sequence - this.#pageSequence);
    this.#pageSequence = sequence;
    this.#pageStart = this.#out.length;
    this.#previous = new Fields();
    this.#sequence = sequence - 1;
    this.#micros = 0;
    this.#nanos = 0;
  }

  #endPage(): void {
    this.#endRepeats();
    this.#table.number(this.#out.length - this.#pageStart);
    this.#count = 0;
  }

  #endRepeats(): void {
    if (this.#repeats > 0) {
      this.#out.byte(repeatFlag + this.#repeats - 1);
      this.#repeats = 0;
    }
  }
}
