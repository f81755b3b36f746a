// Compares a stream replica's message store with its Raft log at startup. Messages are stored only after their entry is durable in the
// log, so a message that no entry accounts for proves that the log lost its end.

import type { CommittedEntry } from "../../replication/replicated-state.ts";
import { ChangesReader, isChanges } from "./changes-reader.ts";
import { readEntry } from "./entry-reader.ts";

/** The highest sequence that these entries assign; 0 if they assign none. */
export function lastSequenceIn(entries: readonly CommittedEntry[]): number {
  for (const { bytes } of entries.toReversed()) {
    const last = isChanges(bytes) ? lastSequenceOfChanges(bytes) : 0;
    if (last > 0) {
      return last;
    }
    const entry = readEntry(bytes);
    switch (entry?.kind) {
      case "append":
        return entry.endSequence;
      case "batch":
        return entry.drafts.at(-1)?.sequence ?? 0;
      case "skip":
        return entry.next - 1;
      default:
    }
  }
  return 0;
}

function lastSequenceOfChanges(entry: Uint8Array): number {
  const reader = new ChangesReader().open(entry);
  let last = 0;
  for (let change = reader.next(); change !== null; change = reader.next()) {
    last = change.kind === "append" ? change.endSequence : last;
  }
  return last;
}
