// Caches the next sequences of a subject, for readers that want a few messages from a large stream. They are found once by
// following the subject's back links, and kept for a bounded number of subjects. The caller must check for messages that were
// removed since.

/** The number of sequences cached per subject. The lowest ones are kept. */
export const maxPositions = 1024;
/** The number of subjects whose sequences are cached. */
const maxSubjects = 256;
/** Following one back link costs as much as scanning this many consecutive messages. */
const hopCost = 5;

interface Known {
  /** `sequences` lists every message that the subject had from this sequence up to the list's last element. */
  readonly from: number;
  /** The sequences, in ascending order. */
  readonly sequences: Float64Array;
}

const nothing: Float64Array = new Float64Array(0);

export class SubjectPositions {
  /** Null until first used, because most streams never need it. */
  #known: Map<string, Known> | null = null;

  /** Returns the subject's first cached sequence at or after `from`, or 0 if the cache does not cover `from`. */
  next(subject: string, from: number): number {
    const known = this.#known?.get(subject);
    if (known === undefined || from < known.from) {
      return 0;
    }
    const { sequences } = known;
    let low = 0;
    let high = sequences.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < from) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return sequences[low] ?? 0;
  }

  /**
   * Whether following all `messages` back links of a subject is cheaper than scanning, if its messages are `gap` sequences apart.
   */
  isWorthIt(messages: number, gap: number): boolean {
    return messages <= maxPositions || (messages / maxPositions) * hopCost < gap;
  }

  /** Caches a subject's sequences and returns the first one. */
  learn(subject: string, from: number, sequences: Float64Array): number {
    this.#known ??= new Map();
    this.#known.delete(subject);
    const [oldest] = this.#known.keys();
    if (oldest !== undefined && this.#known.size >= maxSubjects) {
      this.#known.delete(oldest);
    }
    this.#known.set(subject, { from, sequences });
    return sequences[0] ?? 0;
  }
}

/** Collects sequences in descending order, and keeps the lowest `maxPositions` of them. */
export class PositionRing {
  #ring: Float64Array = nothing;
  #count = 0;

  add(sequence: number): void {
    if (this.#count === this.#ring.length && this.#count < maxPositions) {
      const longer = new Float64Array(Math.max(16, this.#count * 2));
      longer.set(this.#ring);
      this.#ring = longer;
    }
    this.#ring[this.#count % this.#ring.length] = sequence;
    this.#count++;
  }

  /** The kept sequences, in ascending order. */
  get sequences(): Float64Array {
    const { length } = this.#ring;
    const sequences = new Float64Array(Math.min(this.#count, length));
    for (let at = 0; at < sequences.length; at++) {
      sequences[at] = this.#ring[(this.#count - 1 - at) % length] ?? 0;
    }
    return sequences;
  }
}
