// Collects the messages that a stream's limits push out, one by one, and expresses them as few changes.

import type { TextBytes } from "../../base/text-bytes.ts";
import { hasWildcardBytes } from "../../subjects/subject.ts";
import type { PurgeEntry, RemoveEntry } from "../stream/stream-entry.ts";

/** This many consecutive evictions on one subject become one purge. Fewer are cheaper as single removals. */
const minPurgedMessages = 8;

export class EvictionEntries {
  #sequences: number[] = [];
  /** Purges of one subject each. They cover evictions that are not in `#sequences`. */
  #purges: { readonly filter: string; below: number }[] = [];
  /** The subject of the last `#streak` evictions. */
  #subject: TextBytes | null = null;
  #version = 0;
  #streak = 0;
  readonly #removal: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: false,
  };

  get isEmpty(): boolean {
    return this.#sequences.length === 0 && this.#purges.length === 0;
  }

  /** The message must be the oldest remaining one of its subject. `subject` is null if it is not known. */
  add(sequence: number, subject: TextBytes | null): void {
    const isSame =
      subject !== null && subject === this.#subject && subject.version === this.#version;
    this.#subject = subject;
    this.#version = subject?.version ?? 0;
    this.#streak = isSame ? this.#streak + 1 : 1;
    const purge = this.#streak > minPurgedMessages ? this.#purges.at(-1) : undefined;
    if (purge !== undefined) {
      purge.below = sequence + 1;
    } else if (subject === null || this.#streak < minPurgedMessages) {
      this.#sequences.push(sequence);
    } else if (hasWildcardBytes(subject)) {
      // A client may publish to a subject with a literal "*", which a purge would take for a pattern.
      this.#sequences.push(sequence);
      this.#streak = 0;
    } else {
      this.#sequences.length -= minPurgedMessages - 1;
      this.#purges.push({ filter: subject.text, below: sequence + 1 });
    }
  }

  /** No message remains below `firstSequence` after these evictions. An entry is valid only during its call of `propose`. */
  take(firstSequence: number, propose: (entry: RemoveEntry | PurgeEntry) => void): void {
    const sequences = this.#sequences;
    const purges = this.#purges;
    this.#sequences = [];
    this.#purges = [];
    this.#subject = null;
    let headCount = 0;
    let headEnd = 0;
    for (const sequence of sequences) {
      if (sequence < firstSequence) {
        headCount++;
        headEnd = Math.max(headEnd, sequence + 1);
      }
    }
    for (const sequence of sequences) {
      if (sequence >= firstSequence || headCount === 1) {
        this.#removal.sequence = sequence;
        propose(this.#removal);
      }
    }
    for (const { filter, below } of purges) {
      propose({ kind: "purge", filter, below, isFew: true, isEviction: true });
    }
    if (headCount > 1) {
      propose({ kind: "purge", filter: "", below: headEnd, isFew: true, isEviction: true });
    }
  }
}
