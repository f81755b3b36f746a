// Supports consumer resets and filter changes. It validates the new start sequence and releases the messages that the consumer no
// longer needs.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import { unreadableNow } from "../api-error.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { StreamListener } from "../stream/stream-listener.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import { startSequenceOf } from "./cursor.ts";

/** The number of messages checked in one step. That takes a millisecond or two. */
const releaseBatchSize = 500;

/** Returns the start sequence for a reset, or the reason why it is not allowed. Sequence 0 means just after the ack floor. */
export function startOfReset(core: ConsumerCore, sequence: bigint): number | string {
  if (sequence === 0n) {
    return core.ledger.floorStream + 1;
  }
  const { config } = core;
  const { store } = core.deps.stream;
  const wanted = startSequenceOf(sequence);
  switch (config.deliverPolicy) {
    case "all":
      return wanted;
    case "by_start_sequence":
      return sequence < config.optStartSequence ? "below start seq" : wanted;
    case "by_start_time": {
      const micros = Number((config.optStartTimeNanos ?? 0n) / bigNanosPerMicro);
      const first = attemptRead(() => store.sequenceAt(micros));
      if (first === "unavailable") {
        return unreadableNow;
      }
      return wanted < first ? "below start time" : wanted;
    }
    default:
      return "not allowed";
  }
}

/**
 * On an interest stream, releases the messages at or after `from` that the consumer no longer needs. This may take several turns.
 */
export function releaseUnwanted(
  core: ConsumerCore,
  listener: StreamListener,
  from: number,
  isUnwanted: (message: MessageView) => boolean,
): void {
  const { stream, turns } = core.deps;
  if (stream.config.retention !== "interest") {
    return;
  }
  const view = new MessageView();
  const { lastSequence } = stream.store.state;
  let next = from;
  const readNext = (): boolean => stream.store.next(SubjectFilter.all, next, view);
  const step = (): boolean => {
    for (let looked = 0; looked < releaseBatchSize; looked++) {
      const isThere = !core.hasEnded && attemptRead(readNext);
      if (isThere === "unavailable") {
        // The stream retries until it can read the remaining messages.
        stream.reconcile(next);
      }
      if (isThere !== true || view.sequence > lastSequence) {
        return false;
      }
      next = view.sequence + 1;
      if (isUnwanted(view)) {
        stream.acknowledged(listener, view.sequence);
      }
    }
    return true;
  };
  if (step()) {
    turns.add(step);
  }
}
