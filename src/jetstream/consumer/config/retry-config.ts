// Reads and validates the `midge.retry.*` keys of a consumer's metadata.

import { metadataSettings } from "../../../formats/metadata-settings.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { ConsumerConfig } from "./consumer-config.ts";

const isolateKey: string = metadataSettings.retryIsolate.key;
const nakKey: string = metadataSettings.retryNak.key;

/** The number of the delivery that is isolated after a timeout, or 0 if none is. */
export function isolatedDeliveryOf({ metadata, ackPolicy, maxDeliver }: ConsumerConfig): number {
  const isOn = metadata?.[isolateKey] === "true" && ackPolicy === "explicit";
  return isOn && maxDeliver > 1 ? maxDeliver : 0;
}

/** Whether a -NAK without a delay waits for the backoff or the ack wait. */
export function delaysPlainNak({ metadata, ackPolicy }: ConsumerConfig): boolean {
  return metadata?.[nakKey] === "backoff" && ackPolicy === "explicit";
}

/** Both settings let later messages overtake a retry, so each needs its own acknowledgement. */
export function checkRetries({ metadata, ackPolicy }: ConsumerConfig): ApiError | null {
  const isolates = metadata?.[isolateKey] === "true";
  return ackPolicy !== "explicit" && (isolates || metadata?.[nakKey] === "backoff")
    ? apiErrors.consumerInvalidPolicy(
        `${isolates ? isolateKey : nakKey} requires ack policy explicit`,
      )
    : null;
}
