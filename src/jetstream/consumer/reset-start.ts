// Validates the start sequence of a consumer reset against the deliver policy.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import { unreadableNow } from "../api-error.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import { startSequenceOf } from "./cursor.ts";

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
