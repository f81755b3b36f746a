// Rebuilds a stream's duplicate window and schedules from its stored messages after a restart, and finds the rollups that a crash
// left unfinished.

import type { Log } from "../../ports/log.ts";
import { type MessageStore, messageTag } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import { IdHash } from "./publish/id-hash.ts";
import { NatsHeaders, natsHeader } from "./publish/nats-headers.ts";
import type { RemovedId } from "./publish/removed-ids.ts";
import { mayRollUp } from "./publish/rules/headers.ts";
import type { ScheduleTable } from "./schedule/schedule-table.ts";
import type { StoredView } from "./stored-view.ts";
import type { PurgeEntry } from "./stream-entry.ts";

/** After a crash, removed IDs and unfinished rollups are searched for among this many of the newest sequences, in this many bytes. */
const maxSearchedSequences = 65_536;
const maxSearchedBytes = 32 * 1024 * 1024;
/** Only the last write can be incomplete. Its messages are assumed to be at most this much older than the stream's last one. */
const maxLastWriteMicros = 60_000_000;

export function recoverInto(
  store: MessageStore,
  view: StoredView,
  schedules: ScheduleTable | null,
  log: Log,
): void {
  const { name } = view.config;
  const gone = view.gone?.takeRecovered(store.tier?.uploadedSequence) ?? [];
  if (view.config.duplicateWindowNanos > 0n && !recoverIds(store, view, gone)) {
    log.error(
      `JetStream stream '${name}': some message IDs cannot be read: duplicates may be stored`,
    );
  }
  if (schedules !== null) {
    store.index.eachTagged(messageTag.schedule, 1, (sequence) => {
      schedules.recovered(sequence);
      return true;
    });
  }
}

/**
 * Returns the purges that finish the rollups of an unreplicated stream. Tombstones are written after the messages of their batch, so a
 * crash can keep a rollup without them. Sourced messages are skipped: they keep the header even if it was ignored.
 */
export function unfinishedRollups(store: MessageStore, config: StreamConfig): PurgeEntry[] {
  const { state } = store;
  const first = Math.max(
    store.firstRemovedAfterCrash ?? Number.POSITIVE_INFINITY,
    store.tier?.archive ? store.tier.firstLocalSequence : 0,
    state.firstSequence + 1,
    state.lastSequence - maxSearchedSequences + 1,
  );
  const purges: PurgeEntry[] = [];
  const [message, headers] = [new MessageView(), new NatsHeaders()];
  let bytesLeft = mayRollUp(config) ? maxSearchedBytes : 0;
  for (let below = state.lastSequence; below >= first && bytesLeft > 0; below--) {
    const isRead = attemptRead(() => store.read(below, message));
    if (isRead === false) {
      continue;
    }
    if (
      isRead === "unavailable" ||
      message.timeMicros < state.lastTimeMicros - maxLastWriteMicros
    ) {
      break;
    }
    bytesLeft -= message.headerLength + message.bodyLength;
    headers.read(message.bytes, message.headerStart, message.headerLength);
    const rollup = headers.has(natsHeader.streamSource)
      ? ""
      : headers.text(natsHeader.rollup).toLowerCase();
    if (rollup === "all") {
      purges.push({ kind: "purge", filter: "", below, isFew: false });
      break;
    }
    if (rollup === "sub") {
      purges.push({ kind: "purge", filter: message.subject, below, isFew: false });
    }
  }
  return purges;
}

/** Returns false if a disk read failed. */
function recoverIds(
  store: MessageStore,
  view: StoredView,
  journaled: readonly RemovedId[],
): boolean {
  const headers = new NatsHeaders();
  const since = view.windowStartMicros;
  const { lastSequence } = store.state;
  const hash = new IdHash();
  const gone = journaled.filter(({ timeMicros }) => timeMicros >= since);
  const unjournaled: RemovedId[] = [];
  const searched = attemptRead(() => findUnjournaled(store, gone, since, unjournaled));
  for (const id of unjournaled) {
    gone.push(id);
  }
  gone.sort((one, other) => one.sequence - other.sequence);
  let next = 0;
  /** Adds the journaled IDs of removed messages below `sequence`, so that the window stays in sequence order. */
  const addRemovedBelow = (sequence: number): void => {
    for (let id = gone[next]; id !== undefined && id.sequence < sequence; id = gone[next]) {
      hash.set(id.one, id.two, id.three);
      view.duplicates.addHashed(hash, id.sequence, id.timeMicros);
      next++;
    }
  };
  const message = new MessageView();
  const addStored = (sequence: number): boolean => {
    if (!store.read(sequence, message)) {
      return true;
    }
    addRemovedBelow(message.sequence);
    if (gone[next]?.sequence === message.sequence) {
      next++;
    }
    const id = idOf(message, headers);
    if (message.timeMicros >= since && id !== "") {
      view.duplicates.add(id, message.sequence, message.timeMicros);
    }
    if (message.sequence === lastSequence) {
      view.lastId.set(id);
    }
    return true;
  };
  const start = attemptRead(() => store.sequenceAt(since));
  // The last message is read regardless of its age, because publishers may name its ID in Nats-Expected-Last-Msg-Id.
  const from = start === "unavailable" ? 1 : Math.min(start, lastSequence);
  // The journal has the IDs of the messages that exist only in the object store.
  const firstLocal = store.tier?.archive ? store.tier.firstLocalSequence : 0;
  const result = attemptRead(() =>
    store.index.eachTagged(messageTag.messageId, Math.max(from, firstLocal), addStored),
  );
  if (lastSequence < firstLocal && store.isPresent(lastSequence)) {
    view.lastId.set(view.gone?.uploadedIdOf(lastSequence) ?? "");
  }
  addRemovedBelow(lastSequence + 1);
  if (next < gone.length || unjournaled.length > 0) {
    // The journal lacks IDs, or has those of messages lost in a crash, whose sequences will be reused.
    view.gone?.removedMany();
  }
  return result !== "unavailable" && searched !== "unavailable";
}

/**
 * The journal is synced up to a second after a removal, so a power failure can keep the removal and lose the ID. The record of the
 * removed message is usually still stored, and has the ID.
 */
function findUnjournaled(
  store: MessageStore,
  journaled: readonly RemovedId[],
  since: number,
  found: RemovedId[],
): void {
  const { lastSequence } = store.state;
  const first = Math.max(
    store.firstRemovedAfterCrash ?? Number.POSITIVE_INFINITY,
    lastSequence - maxSearchedSequences + 1,
  );
  const [message, headers, hash] = [new MessageView(), new NatsHeaders(), new IdHash()];
  let known = journaled.length - 1;
  let bytesLeft = maxSearchedBytes;
  for (let sequence = lastSequence; sequence >= first && bytesLeft > 0; sequence--) {
    while ((journaled[known]?.sequence ?? 0) > sequence) {
      known--;
    }
    if (
      journaled[known]?.sequence === sequence ||
      store.readRemoved?.(sequence, message) !== true
    ) {
      continue;
    }
    const { timeMicros } = message;
    if (timeMicros < since) {
      return;
    }
    bytesLeft -= message.headerLength + message.bodyLength;
    const id = idOf(message, headers);
    if (id !== "") {
      hash.ofText(id);
      found.push({ one: hash.one, two: hash.two, three: hash.three, sequence, timeMicros });
    }
  }
}

function idOf(message: MessageView, headers: NatsHeaders): string {
  headers.read(message.bytes, message.headerStart, message.headerLength);
  return headers.text(natsHeader.messageId);
}
