// Divides a store's sequences into spans in which timestamps never decrease, so that a search by
// time is exact although clocks step and leaders change. A store whose clock was always right has
// one span.

/**
 * Above this number, the two shortest neighbouring spans are merged into one that has to be
 * scanned.
 */
export const maxTimeSpans = 256;

/**
 * "unknown" is for the messages of a checkpoint that an earlier release wrote, until they are
 * surveyed.
 */
const orders = ["ascending", "mixed", "unknown"] as const;
type Order = (typeof orders)[number];

/** A span ends where the next one begins. */
interface Span {
  first: number;
  /** No message of the span has a later timestamp. */
  maxMicros: number;
  order: Order;
}

export interface SearchedSpan {
  readonly from: number;
  readonly below: number;
  readonly isMixed: boolean;
}

const spanNumbers = 3;

export class TimeSpans {
  #spans: Span[] = [];

  /** The first sequence whose order is unknown, or Infinity. */
  get firstUnknown(): number {
    return this.#spans.find(isUnknown)?.first ?? Number.POSITIVE_INFINITY;
  }

  /** An upper bound for the known timestamps from `from` on. */
  newestFrom(from: number): number {
    const spans = this.#spans.slice(Math.max(0, this.#indexOf(from)));
    return spans.reduce((max, span) => (isUnknown(span) ? max : Math.max(max, span.maxMicros)), 0);
  }

  /** The first sequence of the next span after `sequence`, or Infinity. */
  firstAfter(sequence: number): number {
    return this.#spans[this.#indexOf(sequence) + 1]?.first ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the spans from `from` up to `below` that may have a message stored at or after
   * `timeMicros`, in order.
   */
  candidates(timeMicros: number, from: number, below: number): SearchedSpan[] {
    const found: SearchedSpan[] = [];
    for (const [at, span] of this.#spans.entries()) {
      const end = Math.min(this.#spans[at + 1]?.first ?? below, below);
      const start = Math.max(span.first, from);
      if (start < end && (isUnknown(span) || span.maxMicros >= timeMicros)) {
        found.push({ from: start, below: end, isMixed: span.order === "mixed" });
      }
    }
    return found;
  }

  /**
   * Adds messages at the end of the store. Their timestamps ascend from `firstMicros` to
   * `lastMicros`.
   */
  added(sequence: number, firstMicros: number, lastMicros: number): void {
    this.#extend(this.#spans.length, sequence, firstMicros, lastMicros);
  }

  /**
   * Adds a message between others. Its neighbours are not read, so it is separated from the later
   * ones.
   */
  restored(sequence: number, timeMicros: number): void {
    const at = this.#indexOf(sequence);
    const span = this.#spans[at];
    if (span !== undefined && isUnknown(span)) {
      return;
    }
    const rest = span !== undefined && this.firstAfter(sequence) > sequence + 1 ? [span] : [];
    const isReplaced = span?.first === sequence;
    const next = isReplaced ? at : at + 1;
    const copies = rest.map((copied) => ({ ...copied, first: sequence + 1 }));
    this.#spans.splice(next, isReplaced ? 1 : 0, ...copies);
    this.#extend(next, sequence, timeMicros, timeMicros);
    this.#limit();
  }

  /**
   * Records the first message at or after `firstUnknown`. A `sequence` beyond the unknown span ends
   * the survey.
   */
  surveyed(sequence: number, timeMicros: number): void {
    const at = this.#spans.findIndex(isUnknown);
    const span = this.#spans[at];
    if (span === undefined) {
      return;
    }
    const below = this.#spans[at + 1]?.first ?? Number.POSITIVE_INFINITY;
    span.first = sequence + 1;
    if (span.first >= below) {
      this.#spans.splice(at, 1);
    }
    if (sequence < below) {
      this.#extend(at, sequence, timeMicros, timeMicros);
    }
  }

  /** Drops the spans that end before `sequence`. */
  removeBelow(sequence: number): void {
    while (this.#spans.length > 1 && (this.#spans[1]?.first ?? 0) <= sequence) {
      this.#spans.shift();
    }
  }

  clear(): void {
    this.#spans.length = 0;
  }

  /** Replaces the spans with an unknown one for the messages from `first` to `last`. */
  setUnknown(first: number, last: number): void {
    this.#spans = first > last ? [] : [{ first, maxMicros: 0, order: "unknown" }];
  }

  dump(): Uint8Array {
    const rows = this.#spans.map((span) => [
      span.first,
      span.maxMicros,
      orders.indexOf(span.order),
    ]);
    return new Uint8Array(Float64Array.from(rows.flat()).buffer);
  }

  /** Returns false if the bytes are invalid. */
  load(bytes: Uint8Array): boolean {
    if (bytes.length % (spanNumbers * 8) !== 0) {
      return false;
    }
    const numbers = new Float64Array(bytes.slice().buffer);
    this.clear();
    for (let at = 0; at < numbers.length; at += spanNumbers) {
      const [first = 0, maxMicros = 0, code = -1] = numbers.subarray(at, at + spanNumbers);
      const order = orders[code];
      if (order === undefined) {
        return false;
      }
      this.#spans.push({ first, maxMicros, order });
    }
    return true;
  }

  /**
   * Adds messages to the span before position `at` if it stays in order, and otherwise inserts a
   * span there.
   */
  #extend(at: number, first: number, firstMicros: number, lastMicros: number): void {
    const before = at > 0 ? this.#spans[at - 1] : undefined;
    if (before?.order === "ascending" && firstMicros >= before.maxMicros) {
      before.maxMicros = lastMicros;
    } else {
      this.#spans.splice(at, 0, { first, maxMicros: lastMicros, order: "ascending" });
      this.#limit();
    }
  }

  #limit(): void {
    const spans = this.#spans;
    while (spans.length > maxTimeSpans) {
      let [best, shortest] = [0, Number.POSITIVE_INFINITY];
      for (let at = 0; at + 2 < spans.length; at++) {
        const [one, two, after] = [spans[at], spans[at + 1], spans[at + 2]] as [Span, Span, Span];
        if (after.first - one.first < shortest && !isUnknown(one) && !isUnknown(two)) {
          [best, shortest] = [at, after.first - one.first];
        }
      }
      const [one, two] = spans.slice(best, best + 2) as [Span, Span];
      const maxMicros = Math.max(one.maxMicros, two.maxMicros);
      spans.splice(best, 2, { first: one.first, maxMicros, order: "mixed" });
    }
  }

  /** Returns -1 if the sequence is before the first span. */
  #indexOf(sequence: number): number {
    return this.#spans.findLastIndex(({ first }) => first <= sequence);
  }
}

function isUnknown({ order }: Span): boolean {
  return order === "unknown";
}
