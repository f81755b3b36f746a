// Begins the loads for the removals of a committed log entry, so that a replica can wait for the
// disk before it applies the entry. Also estimates how long those removals take.

import { hasWildcard } from "../../../subjects/subject.ts";
import type { RemovalLoads } from "../../store/removal-loads.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import { probePurge } from "../../stream/removal/requested-removals.ts";
import type { Stream } from "../../stream/stream.ts";
import { ChangesReader, isChanges } from "./changes-reader.ts";
import { entryKind, isPurgeStep } from "./entry-layout.ts";
import { readEntry } from "./entry-reader.ts";

/** All replicas share these, because each is only used within a call. */
const reader: ChangesReader = new ChangesReader();
const draft: MessageDraft = new MessageDraft();
const noEntry: Uint8Array = new Uint8Array(0);

/**
 * This many entries of a purge that each read one record take as long as one that scans a range.
 */
const singleClearsPerSlice = 16;

/**
 * Returns the fraction of a slice of applied entries that this one takes, or 0 if only its length
 * counts.
 */
export function sliceShareOf(entry: Uint8Array): number {
  if (!isPurgeStep(entry)) {
    return 0;
  }
  return singleClearOf(entry) > 0 ? 1 / singleClearsPerSlice : 1;
}

/**
 * Returns the sequence if the entry is a step of a wildcard purge that covers only one, and
 * otherwise 0.
 */
function singleClearOf(entry: Uint8Array): number {
  const step = readEntry(entry);
  return step?.kind === "clear" && step.below === step.from + 1 && hasWildcard(step.filter)
    ? step.from
    : 0;
}

/**
 * Returns true if the entry removes cold messages. `onLoaded` is then called once, in a later turn.
 */
export function loadForEntry(stream: Stream, entry: Uint8Array, onLoaded: () => void): boolean {
  const loads = stream.store.removalLoads;
  const { maxMessagesPerSubject, retention } = stream.config;
  const removesOften = maxMessagesPerSubject > 0 || retention !== "limits";
  const isPurge = entry[1] === entryKind.purge;
  if (
    loads === undefined ||
    !(removesOften || isPurge || isPurgeStep(entry)) ||
    stream.failure !== null ||
    !loads.takeProbe()
  ) {
    return false;
  }
  if (isChanges(entry)) {
    reader.open(entry);
    while (probe(loads, reader.nextOfStream()) && loads.takeProbe()) {
      // The loop condition probes one change per iteration.
    }
    // The reader must not keep the entry in memory.
    reader.open(noEntry);
  } else if (isPurgeStep(entry)) {
    loads.probeMessage(singleClearOf(entry));
  } else if (isPurge) {
    const purge = readEntry(entry, draft);
    probePurge(stream.store, purge?.kind === "purge" ? purge.filter : "");
  } else if (entry[1] === entryKind.messages || entry[1] === entryKind.remove) {
    probe(loads, readEntry(entry, draft));
  }
  draft.release();
  const pending = loads.takePending();
  if (pending !== null) {
    pending.onLoaded = onLoaded;
  }
  return pending !== null;
}

/** Returns false if there is no change. */
function probe(loads: RemovalLoads, change: ReturnType<typeof readEntry>): boolean {
  if (change?.kind === "remove") {
    loads.probeMessage(change.sequence);
  } else if (change?.kind === "append" && (change.replaces || change.rollup === "sub")) {
    for (const group = change.groups(); group.next() && (group.first === 0 || loads.takeProbe());) {
      loads.probeSubject(group.subject, 1);
    }
  }
  return change !== null;
}
