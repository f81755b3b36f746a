// Remembers the most recent erasures (secure deletes) of a replicated stream. An erasure is purged
// from the Raft log within seconds, so a replica that was down receives a snapshot instead of the
// entry. The snapshot therefore begins with these erasures.

import { readEntry } from "./log/entry-reader.ts";

/**
 * A replica that missed more erasures than this removes the older messages without overwriting
 * them.
 */
const maxErasures = 10_000;

export class ErasedMessages {
  /** The remove entries by sequence, oldest first. */
  readonly #entries: Map<number, Uint8Array> = new Map();

  get entries(): Iterable<Uint8Array> {
    return this.#entries.values();
  }

  add(erasure: Uint8Array): void {
    const entry = readEntry(erasure);
    if (entry?.kind === "remove") {
      this.#entries.set(entry.sequence, erasure.slice());
    }
    if (this.#entries.size > maxErasures) {
      const [oldest = 0] = this.#entries.keys();
      this.#entries.delete(oldest);
    }
  }
}
