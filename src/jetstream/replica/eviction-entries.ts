// Collects the messages that a stream's limits push out, one by one, and expresses them as few log entries as possible.

import { hasWildcard } from "../../subjects/subject.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";

export class EvictionEntries {
  #sequences: number[] = [];
  #subjects: string[] = [];

  get isEmpty(): boolean {
    return this.#sequences.length === 0;
  }

  /** The message must be the oldest remaining one of its subject. `subject` is "" if it is not known. */
  add(sequence: number, subject: string): void {
    this.#sequences.push(sequence);
    this.#subjects.push(subject);
  }

  /** No message remains below `firstSequence` after these evictions. */
  take(firstSequence: number): readonly StreamEntry[] {
    /** Sequences by the filter of the purge that removes them all. */
    const groups: Map<string, number[]> = new Map();
    const entries: StreamEntry[] = [];
    for (let at = 0; at < this.#sequences.length; at++) {
      const sequence = this.#sequences[at] ?? 0;
      const isAtHead = sequence < firstSequence;
      const filter = isAtHead ? "" : (this.#subjects[at] ?? "");
      if (!isAtHead && (filter === "" || hasWildcard(filter))) {
        // A client may publish to a subject with a literal "*", which a purge would take for a pattern.
        entries.push(removalOf(sequence));
      } else if (groups.get(filter)?.push(sequence) === undefined) {
        groups.set(filter, [sequence]);
      }
    }
    for (const [filter, sequences] of groups) {
      const last = sequences.reduce((one, other) => Math.max(one, other));
      entries.push(
        sequences.length === 1
          ? removalOf(last)
          : { kind: "purge", filter, below: last + 1, isFew: true, isEviction: true },
      );
    }
    this.#sequences = [];
    this.#subjects = [];
    return entries;
  }
}

function removalOf(sequence: number): StreamEntry {
  return { kind: "remove", sequence, erases: false, isAcknowledged: false };
}
