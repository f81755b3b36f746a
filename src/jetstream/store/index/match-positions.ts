// Caches the next matching sequences of a few filters, for readers that want a few messages from a
// large stream. They are found once: from back links, the subject tree or the scan of a count.

import { countBelow } from "../../../base/lists.ts";
/** A back link whose result is cached is worth a scan of this many messages. */
export const hopCost = 5;
/** The number of sequences cached from back links or a count. The lowest ones are kept. */
export const maxPositions = 1024;
/** The number of filters whose sequences are cached. */
const maxCachedFilters = 256;
/** The number of sequences that are cached for all filters together. */
export const maxCachedPositions = 524_288;

/** The cached sequences of one filter. */
interface Known {
  /**
   * `sequences` lists every match that existed from this sequence up to the list's last element.
   */
  readonly from: number;
  /** The sequences, in ascending order. */
  readonly sequences: Float64Array;
  /** The index of the last result. A reader usually asks for that sequence or the next one. */
  cursor: number;
}

const nothing: Float64Array = new Float64Array(0);

/**
 * A filter is identified by its key. The caller must check for messages that were removed since.
 */
export class MatchPositions {
  /** Null until first used, because most streams never need it. */
  #known: Map<string, Known> | null = null;
  #total = 0;

  clear(): void {
    this.#known = null;
    this.#total = 0;
  }

  /** Does nothing if other sequences have replaced these. */
  forget(key: string, sequences: Float64Array): void {
    if (this.#known?.get(key)?.sequences === sequences) {
      this.#delete(key);
    }
  }

  #delete(key: string): void {
    this.#total -= this.#known?.get(key)?.sequences.length ?? 0;
    this.#known?.delete(key);
  }

  /**
   * Returns the filter's last cached sequence at or before `upTo`, or `upTo` itself if that is not
   * between two of them.
   */
  previous(key: string, upTo: number): number {
    const sequences = this.#known?.get(key)?.sequences ?? nothing;
    const count = countBelow(sequences, upTo + 1);
    return count > 0 && count < sequences.length ? (sequences[count - 1] ?? upTo) : upTo;
  }

  /**
   * Returns the filter's first cached sequence at or after `from`, or 0 if the cache does not cover
   * `from`.
   */
  next(key: string, from: number): number {
    const known = this.#known?.get(key);
    if (known === undefined || from < known.from) {
      return 0;
    }
    const { sequences, cursor } = known;
    const current = sequences[cursor] ?? 0;
    if (from !== current || current === 0) {
      known.cursor = current > 0 && from === current + 1 ? cursor + 1 : countBelow(sequences, from);
    }
    return sequences[known.cursor] ?? 0;
  }

  /**
   * Whether following all `messages` back links of a subject is cheaper than scanning, if its
   * messages are `gap` sequences apart.
   */
  isWorthIt(messages: number, gap: number): boolean {
    return messages <= maxPositions || (messages / maxPositions) * hopCost < gap;
  }

  /** Caches a filter's sequences and returns the first one. */
  learn(key: string, from: number, sequences: Float64Array): number {
    this.#known ??= new Map();
    this.#delete(key);
    this.#total += sequences.length;
    for (const oldest of this.#known.keys()) {
      if (this.#known.size < maxCachedFilters && this.#total <= maxCachedPositions) {
        break;
      }
      this.#delete(oldest);
    }
    this.#known.set(key, { from, sequences, cursor: 0 });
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
