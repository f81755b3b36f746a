// Finds the first message stored at or after a given time, with nanosecond precision.

import { bigNanosPerMicro } from "../../../base/time-units.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";

/** Returns the last sequence + 1 if there is no such message. */
export function sequenceAtNanos(store: MessageStore, nanos: bigint): number {
  const micros = nanos / bigNanosPerMicro;
  const rest = Number(nanos - micros * bigNanosPerMicro);
  let sequence = store.sequenceAt(Number(micros));
  const message = new MessageView();
  while (
    rest > 0 &&
    store.next(SubjectFilter.all, sequence, message) &&
    message.timeMicros === Number(micros) &&
    message.restNanos < rest
  ) {
    sequence = message.sequence + 1;
  }
  return sequence;
}
