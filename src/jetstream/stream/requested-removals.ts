// Handles requests to delete one message or to purge a stream. The caller is notified when the removal is durable, or with an
// error if some messages could not be read.

import type { Timers } from "../../ports/timers.ts";
import { type ApiError, apiErrors, unreadableNow } from "../api-error.ts";
import { readMessage } from "../store/message-reads.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { OnCommitted } from "./committer.ts";
import type { GradualChanges } from "./gradual-changes.ts";
import type { OnPurged, OnStreamDone, PurgeRequest } from "./stream-access.ts";
import type { Removed, StreamEntry } from "./stream-entry.ts";
import { WidePurge } from "./wide-purge.ts";

export interface RemovalTarget {
  readonly store: MessageStore;
  readonly timers: Timers;
  readonly isAlive: boolean;
  readonly isReplicated: boolean;
  propose(entry: StreamEntry, onCommitted?: OnCommitted): void;
  purgeNow(request: PurgeRequest, onCommitted?: OnCommitted): void;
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
  } else if (isThere && erases && !target.isReplicated) {
    confirmErasure(target, sequence, onDone);
  } else if (isFound) {
    target.whenDurable(onDone);
  } else if (erases && !target.isReplicated) {
    // The client may be repeating a request that a crash interrupted between the removal and the erasure.
    attemptRead(() => store.eraseRemoved?.(sequence));
  }
  return isFound || isUnread;
}

/** An unreplicated stream has no Raft log from which to repeat an erasure after a crash, so the caller waits until it is complete. */
function confirmErasure(target: RemovalTarget, sequence: number, onDone: OnStreamDone): void {
  const conclude = (isErased: boolean): void => {
    const error = apiErrors.streamMsgDeleteFailed("the message was removed but not erased");
    target.whenDurable((failure) => onDone(failure ?? (isErased ? null : error)));
  };
  const { store } = target;
  store.whenErased === undefined ? conclude(true) : store.whenErased(sequence, conclude);
}

/** A large purge is spread over several turns. */
export function purgeRequested(
  target: RemovalTarget,
  changes: GradualChanges,
  request: PurgeRequest,
  onDone: OnPurged,
): void {
  const finish = (removed: Removed, failure: ApiError | null): void =>
    removed === "unavailable"
      ? onDone(failure ?? apiErrors.streamPurgeFailed(unreadableNow), 0)
      : onDone(failure, removed);
  const wide = attemptRead(() => WidePurge.of(request, target.store));
  if (wide === "unavailable") {
    target.whenDurable((failure) => finish(wide, failure));
    return;
  }
  if (wide === null) {
    let removed: Removed = 0;
    const planned = attemptRead(() =>
      target.purgeNow(request, (messages) => {
        removed = messages;
      }),
    );
    target.whenDurable((failure) => finish(planned === "unavailable" ? planned : removed, failure));
    return;
  }
  changes.add(() => {
    const goesOn =
      target.isAlive && wide.step((entry, onCommitted) => target.propose(entry, onCommitted));
    if (!goesOn) {
      const refusal = wide.isDone ? null : apiErrors.streamPurgeFailed("stream closed");
      target.whenDurable((failure) => finish(wide.removed, failure ?? refusal));
    }
    return goesOn;
  });
}
