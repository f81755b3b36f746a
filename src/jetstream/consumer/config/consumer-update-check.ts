// Checks which configuration changes are allowed for an existing consumer, and whether two configurations are equal.

import { goJson } from "../../../formats/go-json.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { ConsumerConfig } from "./consumer-config.ts";
import { checkBackoffLength } from "./consumer-config-check.ts";
import { consumerConfigJson } from "./consumer-config-json.ts";
import { checkKeyOrderUpdate } from "./key-order-config.ts";

/** Returns null if the update is allowed. `isBound` means that the current deliver subject has subscribers. */
export function checkConsumerUpdate(
  old: ConsumerConfig,
  next: ConsumerConfig,
  isBound: boolean,
): ApiError | null {
  if (sameConsumerConfig(old, next)) {
    return null;
  }
  for (const [field, what] of fixedFields) {
    if (old[field] !== next[field]) {
      return apiErrors.consumerCreate(`${what} can not be updated`);
    }
  }
  if (old.deliverSubject !== next.deliverSubject) {
    if (old.deliverSubject === "") {
      return apiErrors.consumerCreate("can not update pull consumer to push based");
    }
    if (next.deliverSubject === "") {
      return apiErrors.consumerCreate("can not update push consumer to pull based");
    }
    if (isBound) {
      return apiErrors.consumerNameExist;
    }
  }
  if (old.maxWaiting !== next.maxWaiting) {
    return apiErrors.consumerCreate("max waiting can not be updated");
  }
  return checkKeyOrderUpdate(old, next) ?? checkBackoffLength(next);
}

/** The fields that cannot be updated, in the order in which they are checked. */
const fixedFields: readonly (readonly [field: keyof ConsumerConfig, what: string])[] = [
  ["deliverPolicy", "deliver policy"],
  ["memoryStorage", "storage type"],
  ["direct", "direct"],
  ["sourcing", "sourcing"],
  ["optStartSequence", "start sequence"],
  ["optStartTimeNanos", "start time"],
  ["ackPolicy", "ack policy"],
  ["replay", "replay policy"],
  ["idleHeartbeatNanos", "heart beats"],
  ["flowControl", "flow control"],
];

/** Whether the existing configuration already satisfies a create request for `next`. */
export function sameConsumerConfig(old: ConsumerConfig, next: ConsumerConfig): boolean {
  return goJson(consumerConfigJson(old)) === goJson(consumerConfigJson(next));
}
