// Measures how close a consumer's oldest unfinished message is to its removal by the stream's
// max_age, max_msgs or max_bytes. It runs only for a diagnosis, changes nothing in the consumer,
// and never downloads from the tier.

import type { Gradual } from "../../base/gradual.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import { describedTraitsOf, headerTrait } from "../stream/header-traits.ts";
import type { LimitName } from "../stream/removal/limit-removals.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { OldestMessage } from "./oldest-message.ts";

export interface LimitUse {
  readonly limit: LimitName;
  /** The oldest unfinished message. */
  readonly sequence: number;
  /** The share of the limit that it has used. The message is removed at 1. */
  readonly share: number;
}

/** Returns the limit that is used most, or null if none has reached `minShare`. */
export function* limitUseOf(
  core: ConsumerCore,
  oldest: OldestMessage,
  minShare: number,
): Gradual<LimitUse | null> {
  const { stream } = core.deps;
  const { firstSequence, firstTimeMicros, messages } = stream.store.state;
  if (messages === 0 || mostUsed(stream, firstSequence, firstTimeMicros).share < minShare) {
    return null;
  }
  const sequence = yield* oldest.find();
  if (sequence === null || core.hasEnded) {
    return null;
  }
  const use = mostUsed(stream, sequence, agingTimeOf(stream, sequence));
  return use.share < minShare ? null : use;
}

/** Returns the message's timestamp, or null if it is unreadable or max_age does not apply to it. */
function agingTimeOf({ store, config }: StreamAccess, sequence: number): number | null {
  const message = new MessageView();
  const ages = (): boolean =>
    store.describe(sequence, message) &&
    (describedTraitsOf(store, message) & headerTrait.neverExpires) === 0;
  return config.maxAgeNanos > 0n && attemptRead(ages) === true ? message.timeMicros : null;
}

/**
 * The messages of all subjects push a message out, so all later ones count, whatever the consumer's
 * filter is. Their size is estimated from the stream's average.
 */
function mostUsed(stream: StreamAccess, sequence: number, timeMicros: number | null): LimitUse {
  const { ages, config, store } = stream;
  const { messages, bytes, lastSequence } = store.state;
  const later = config.discard === "old" ? store.index.countBetween(sequence, lastSequence) : 0;
  const ageMicros =
    ages === undefined || timeMicros === null
      ? 0
      : ages.clock.nowMicros() - ages.agesFrom(sequence, timeMicros);
  const use = (limit: LimitName, used: number, max: number): LimitUse => ({
    limit,
    sequence,
    share: max > 0 ? used / max : 0,
  });
  return [
    use("max_age", ageMicros, Number(config.maxAgeNanos / bigNanosPerMicro)),
    use("max_msgs", later, config.maxMessages),
    use("max_bytes", (later * bytes) / Math.max(1, messages), config.maxBytes),
  ].reduce((most, other) => (other.share > most.share ? other : most));
}
