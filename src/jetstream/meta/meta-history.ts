// Reconstructs which servers and streams this server has ever heard of, from its meta snapshot and the log after it. The log need not
// be committed, so the result serves only to identify things, never as an assignment. It is available before there is a meta leader.

import type { PeerId } from "../../replication/replica-id.ts";
import type { CommittedEntry } from "../../replication/replicated-state.ts";
import { readMetaEntry } from "./meta-entry.ts";
import { MetaState, type PlacedStream } from "./meta-state.ts";

export interface MetaHistory {
  readonly serverNames: ReadonlyMap<PeerId, string>;
  /** Includes streams that the log deletes. */
  readonly streams: readonly PlacedStream[];
}

/** `entries` are those that `applied` does not contain yet. */
export function metaHistory(applied: MetaState, entries: readonly CommittedEntry[]): MetaHistory {
  const state = MetaState.decode(applied.encode()) ?? new MetaState();
  const deleted: PlacedStream[] = [];
  for (const { bytes } of entries) {
    const entry = readMetaEntry(bytes);
    const placed = entry?.kind === "streamGone" ? state.streams.get(entry.group) : undefined;
    if (placed !== undefined) {
      deleted.push(placed);
    }
    if (entry !== null) {
      state.apply(entry);
    }
  }
  return {
    serverNames: new Map([...state.servers].map(([peer, { name }]) => [peer, name])),
    streams: [...deleted, ...state.streams.values()],
  };
}
