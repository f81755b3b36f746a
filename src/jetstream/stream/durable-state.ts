// Computes the state of a failed store without the messages that never became durable, and whose
// publishers got an error, and decides which reads of it could be wrong.

import { messageCost } from "../store/message-cost.ts";
import { describeMessage } from "../store/message-reads.ts";
import type { MessageStore, StoreState } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { lacksSpace } from "../store/space-failures.ts";
import type { Storage, StreamConfig } from "./config/stream-config.ts";

/** The work is bounded by the number of publishes that may wait for the disk. */
export function stateUpTo(store: MessageStore, storage: Storage, lastSequence: number): StoreState {
  const { state } = store;
  const view = new MessageView();
  let { messages, bytes } = state;
  for (let at = store.nextPresent(lastSequence + 1); at <= state.lastSequence;) {
    messages--;
    if (describeMessage(store, at, view) === "found") {
      bytes -= messageCost(storage, view.subjectLength, view.headerLength, view.bodyLength);
    }
    at = store.nextPresent(at + 1);
  }
  const hasLast = describeMessage(store, lastSequence, view) === "found";
  const firstSequence = Math.min(state.firstSequence, lastSequence + 1);
  return {
    ...state,
    ...(hasLast && { lastTimeMicros: view.timeMicros, lastRestNanos: view.restNanos }),
    messages,
    bytes,
    firstSequence,
    lastSequence,
    subjects: Math.min(state.subjects, messages),
    deleted: lastSequence + 1 - firstSequence - messages,
  };
}

interface StoredStream {
  readonly store: MessageStore;
  readonly config: StreamConfig;
}

function awaitsSpace({ failure }: MessageStore): boolean {
  return failure !== null && lacksSpace(failure);
}

/** A store that is out of space removes nothing, so a read could return an expired message. */
export function keepsExpired({ store, config }: StoredStream): boolean {
  return awaitsSpace(store) && (config.maxAgeNanos > 0n || store.index.nextExpiryMicros > 0);
}

/**
 * Whether a consumer could get an expired message, or skip one that a rejected publish has
 * displaced.
 */
export function misleadsConsumers(stream: StoredStream): boolean {
  if (!awaitsSpace(stream.store)) {
    return false;
  }
  const { maxMessages, maxBytes, maxMessagesPerSubject, allowRollup } = stream.config;
  return (
    maxMessages > 0 ||
    maxBytes > 0 ||
    maxMessagesPerSubject > 0 ||
    allowRollup ||
    keepsExpired(stream)
  );
}
