// Handles requests to delete one message or to purge a stream. The caller is notified when the removal is durable, or with an
// error if some messages could not be read.

import type { Timers } from "../../ports/timers.ts";
import { type ApiError, apiErrors, unreadableNow } from "../api-error.ts";
import { readMessage } from "../store/message-reads.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import type { OnCommitted } from "./committer.ts";
import type { GradualChanges } from "./gradual-changes.ts";
import type { OnPurged, OnStreamDone, PurgeRequest } from "./stream-access.ts";
import type { StreamEntry } from "./stream-entry.ts";
import { WidePurge } from "./wide-purge.ts";

export interface RemovalTarget {
  readonly store: MessageStore;
  readonly timers: Timers;
  readonly isAlive: boolean;
  propose(entry: StreamEntry, onCommitted?: OnCommitted): number;
  purgeNow(request: PurgeRequest, onCommitted?: OnCommitted): number;
  whenDurable(onDone: OnStreamDone): void;
}

/** Returns false if the message does not exist. */
export function removeRequested(
  target: RemovalTarget,
  sequence: number,
  erases: boolean,
  onDone: OnStreamDone,
): boolean {
  const { store, timers } = target;
  const { failure } = store;
  // The removal of an absent message is not proposed, because a later replay could delete a message stored since.
  const result = failure === null ? readMessage(store, sequence, new MessageView()) : "absent";
  const isThere = result === "found";
  if (isThere) {
    target.propose({ kind: "remove", sequence, erases, isAcknowledged: false });
  }
  const isFound = failure !== null || isThere;
  const isUnread = result === "unavailable";
  if (isUnread) {
    timers.endOfTurn(() => onDone(apiErrors.streamMsgDeleteFailed(unreadableNow)));
  } else if (isFound) {
    target.whenDurable(onDone);
  }
  return isFound || isUnread;
}

/** A large purge is spread over several turns. */
export function purgeRequested(
  target: RemovalTarget,
  changes: GradualChanges,
  request: PurgeRequest,
  onDone: OnPurged,
): void {
  const { store } = target;
  const { failedReads } = store;
  const unread = (): ApiError | null =>
    store.failedReads === failedReads ? null : apiErrors.streamPurgeFailed(unreadableNow);
  const wide = WidePurge.of(request, store);
  if (wide === null) {
    let removed = 0;
    target.purgeNow(request, (messages) => {
      removed = messages;
    });
    target.whenDurable((failure) => onDone(failure ?? unread(), removed));
    return;
  }
  changes.add(() => {
    const goesOn =
      target.isAlive && wide.step((entry, onCommitted) => target.propose(entry, onCommitted));
    if (!goesOn) {
      const refusal = wide.isDone ? unread() : apiErrors.streamPurgeFailed("stream closed");
      target.whenDurable((failure) => onDone(failure ?? refusal, wide.removed));
    }
    return goesOn;
  });
}
