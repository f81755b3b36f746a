// A consumer that starts from elsewhere, or wants other messages than before: where it may start, and which messages it
// lets go of.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamListener } from "../stream/stream-listener.ts";
import type { ConsumerCore } from "./consumer-core.ts";

/** Messages looked at in one step: a millisecond or two. */
const releaseBatchSize = 500;

const highest = BigInt(Number.MAX_SAFE_INTEGER - 1);

/** A text says why it may not; 0 is behind the ack floor. */
export function startOfReset(core: ConsumerCore, sequence: bigint): number | string {
  if (sequence === 0n) {
    return core.ledger.floorStream + 1;
  }
  const { config } = core;
  const { store } = core.deps.stream;
  const wanted = Number(sequence > highest ? highest : sequence);
  switch (config.deliverPolicy) {
    case "all":
      return wanted;
    case "by_start_sequence":
      return sequence < config.optStartSequence ? "below start seq" : wanted;
    case "by_start_time": {
      const first = store.sequenceAt(Number((config.optStartTimeNanos ?? 0n) / bigNanosPerMicro));
      return wanted < first ? "below start time" : wanted;
    }
    default:
      return "not allowed";
  }
}

/** Of an interest stream: messages from `from` on that it does not want, any more. Many are let go over several turns. */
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
  const step = (): boolean => {
    for (let looked = 0; looked < releaseBatchSize; looked++) {
      const isThere = !core.hasEnded && stream.store.next(SubjectFilter.all, next, view);
      if (!isThere || view.sequence > lastSequence) {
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
    turns.addStep(step);
  }
}
