// Compares log entries with a replica's message store. The store does not record log indexes, so
// after a restart only its contents show which entries it has applied.

import type { CommittedEntry } from "../../../replication/replicated-state.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";
import { ChangesReader, isChanges } from "./changes-reader.ts";
import { readEntry } from "./entry-reader.ts";

/**
 * The highest sequence that these entries assign; 0 if they assign none. Messages are stored only
 * after their entry is durable, so a stored message that no entry accounts for proves that the log
 * lost its end.
 */
export function lastSequenceIn(entries: readonly CommittedEntry[]): number {
  for (const entry of entries.toReversed()) {
    let last = 0;
    for (const change of changesIn([entry])) {
      if (change.kind === "append") {
        last = change.endSequence;
      } else if (change.kind === "skip") {
        last = change.next - 1;
      }
    }
    if (last > 0) {
      return last;
    }
  }
  return 0;
}

/**
 * Whether the store has passed a sequence that neither the log nor the progress file, which ends at
 * `savedSequence`, accounts for.
 */
export function hasUnloggedSequence(
  store: MessageStore,
  entries: readonly CommittedEntry[],
  savedSequence: number,
): boolean {
  const { messages, lastSequence } = store.state;
  const logged = lastSequenceIn(entries);
  if (lastSequence <= Math.max(savedSequence, logged)) {
    return false;
  }
  // An empty stream can also be there because of its `first_seq`, or of a purge beyond its end.
  const isSkipping = (change: StreamEntry): boolean =>
    change.kind === "purge" && change.below > lastSequence;
  return messages > 0 || (logged > 0 && !changesIn(entries).some(isSkipping));
}

/** Whether the store has reached the first message of these entries. */
export function hasMessageOf(store: MessageStore, entries: readonly CommittedEntry[]): boolean {
  const first = changesIn(entries).find((change) => change.kind === "append");
  return first !== undefined && first.sequence <= store.state.lastSequence;
}

/**
 * Whether the first removal of these entries would change nothing. That is also true of one that
 * had nothing to remove.
 */
export function hasRemovalOf(store: MessageStore, entries: readonly CommittedEntry[]): boolean {
  for (const change of changesIn(entries)) {
    switch (change.kind) {
      case "remove":
        return isRemoved(store, "", change.sequence, change.sequence + 1);
      case "purge":
        return isRemoved(store, change.filter, 0, change.below);
      case "clear":
        return isRemoved(store, change.filter, change.from, change.below);
      case "skip":
        return change.next - 1 <= store.state.lastSequence;
      case "append":
        // Later removals cannot have been applied without this message.
        return false;
      default:
    }
  }
  return false;
}

function isRemoved(store: MessageStore, filter: string, from: number, below: number): boolean {
  if (below - 1 > store.state.lastSequence) {
    return false;
  }
  if (filter === "") {
    return store.nextPresent(from) >= below;
  }
  const hasMatch = (): boolean =>
    store.describeNext(new SubjectFilter([filter]), from, new MessageView(), below - 1);
  return attemptRead(hasMatch) === false;
}

/** Each change is valid until the next. A batch appears as its messages. */
function* changesIn(entries: readonly CommittedEntry[]): Generator<StreamEntry> {
  const reader = new ChangesReader();
  for (const { bytes } of entries) {
    if (isChanges(bytes)) {
      reader.open(bytes);
      for (let change = reader.nextOfStream(); change !== null; change = reader.nextOfStream()) {
        yield change;
      }
      continue;
    }
    const entry = readEntry(bytes);
    if (entry?.kind === "batch") {
      yield* entry.drafts;
    } else if (entry !== null && entry.kind !== "consumer") {
      yield entry;
    }
  }
}
