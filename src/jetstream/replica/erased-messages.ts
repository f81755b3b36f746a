// Remembers the most recent erasures (secure deletes) of a replicated stream. An erasure is purged from the Raft log within seconds, so
// a replica that was down receives a snapshot instead of the entry. The snapshot therefore begins with these erasures.

import { VarintWriter } from "../../formats/varint-writer.ts";
import type { SnapshotSource } from "../../replication/replicated-state.ts";
import { entryKind, entryVersion, removeFlag } from "./entry-layout.ts";
import { readEntry } from "./entry-reader.ts";

/** A replica that missed more erasures than this removes the older messages without overwriting them. */
const maxErasures = 10_000;

export function isErasure(entry: Uint8Array): boolean {
  return (
    entry[1] === entryKind.remove &&
    entry[0] === entryVersion &&
    ((entry[2] ?? 0) & removeFlag.erases) !== 0
  );
}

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

  /** The same snapshot with the erasures as its first piece. */
  prependTo(snapshot: SnapshotSource): SnapshotSource {
    const writer = new VarintWriter();
    for (const entry of this.entries) {
      writer.range(entry, 0, entry.length);
    }
    const pieces = writer.length === 0 ? [] : [writer.bytes.slice()];
    return {
      next: () => pieces.pop() ?? snapshot.next(),
      get isBroken() {
        return snapshot.isBroken === true;
      },
      close: () => snapshot.close(),
    };
  }
}
