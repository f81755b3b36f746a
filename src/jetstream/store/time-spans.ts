// Divides a store's sequences into spans in which timestamps never decrease, so that a search by
// time is exact although clocks step and leaders change. A store whose clock was always right has
// one span.

/**
 * Above this number, the two shortest neighbouring spans are merged into one that has to be
 * scanned.
 */
export const maxTimeSpans = 256;

const orders = ["ascending", "mixed"] as const;
/** Releases up to 1.11 stored this code for a span whose timestamps they had not read yet. */
const unknownOrder = 2;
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
  /** The loaded checkpoint lacks the order of some timestamps, so recovery must scan the log. */
  isPartial = false;
  readonly #spans: Span[] = [];

  /** An upper bound for the timestamps from `from` on. */
  newestFrom(from: number): number {
    const spans = this.#spans.slice(Math.max(0, this.#indexOf(from)));
    return spans.reduce((max, span) => Math.max(max, span.maxMicros), 0);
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
      if (start < end && span.maxMicros >= timeMicros) {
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
    const rest = span !== undefined && this.firstAfter(sequence) > sequence + 1 ? [span] : [];
    const isReplaced = span?.first === sequence;
    const next = isReplaced ? at : at + 1;
    const copies = rest.map((copied) => ({ ...copied, first: sequence + 1 }));
    this.#spans.splice(next, isReplaced ? 1 : 0, ...copies);
    this.#extend(next, sequence, timeMicros, timeMicros);
    this.#limit();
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
      if (order !== undefined) {
        this.#spans.push({ first, maxMicros, order });
      } else if (code === unknownOrder) {
        this.isPartial = true;
      } else {
        return false;
      }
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
        const [one, after] = [spans[at], spans[at + 2]] as [Span, Span];
        if (after.first - one.first < shortest) {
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
