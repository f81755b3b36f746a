// Rejects a setting that an older server of the cluster would ignore, because that server could not keep its guarantee.

import type { Result } from "../../base/result.ts";
import { guaranteesLevel } from "../../replication/frame.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { orderKey } from "../consumer/config/key-order-config.ts";
import { readModeOf, readsKey } from "../stream/config/read-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { decodeStreamRequest } from "../stream/config/stream-config-json.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiContext } from "./api-context.ts";

export function unsupportedBy(key: string, older: readonly string[]): string {
  return `${key} is not supported by all JetStream servers; upgrade, start or remove ${older.join(", ")}`;
}

/** Ends the request and returns false unless all JetStream servers support the metadata key. */
export function isSupportedEverywhere(
  call: ApiCall,
  key: string,
  errorOf: (description: string) => ApiError,
): boolean {
  const status = call.context.cluster?.status;
  const older = status ? status.serversBelow(guaranteesLevel) : [];
  if (older === null) {
    call.decline();
  } else if (older.length > 0) {
    call.refuse(errorOf(unsupportedBy(key, older)));
  }
  return older?.length === 0;
}

/** Like `isSupportedEverywhere`, for the settings of a stream. Those that the stream already has are not checked again. */
export function isStreamSupported(call: ApiCall, config: StreamConfig): boolean {
  const isLinearizable = (one: StreamConfig): boolean =>
    one.name === config.name && readModeOf(one) === "linearizable";
  return (
    !isLinearizable(config) ||
    call.context.catalog.configs(call.account.name).some(isLinearizable) ||
    isSupportedEverywhere(call, readsKey, apiErrors.streamInvalidConfig)
  );
}

/** Rejects linearizable reads before the request can reach a meta leader that would ignore the setting. */
export function streamRefusalForOlderServers(context: ApiContext, text: string): ApiError | null {
  return readsRefusalForOlderServers(context, text, () =>
    decodeStreamRequest(text, context.settings),
  );
}

/** Like `streamRefusalForOlderServers`, for any request that contains a stream's configuration. */
export function readsRefusalForOlderServers(
  context: ApiContext,
  text: string,
  decode: () => Result<{ readonly config: StreamConfig }, unknown>,
): ApiError | null {
  const status = text.includes(readsKey) ? context.cluster?.status : undefined;
  const older = status?.serversKnownBelow(guaranteesLevel) ?? [];
  const request = older.length === 0 ? null : decode();
  return request?.ok && readModeOf(request.value.config) === "linearizable"
    ? apiErrors.streamInvalidConfig(unsupportedBy(readsKey, older))
    : null;
}

/** Returns the reason why a consumer from a backup needs newer servers, or null. A restore in progress cannot be declined. */
export function restoredConsumerRefusal(
  context: ApiContext,
  config: ConsumerConfig,
): string | null {
  const status = config.metadata?.[orderKey] === undefined ? undefined : context.cluster?.status;
  const older =
    status?.serversBelow(guaranteesLevel) ?? status?.serversKnownBelow(guaranteesLevel) ?? [];
  return older.length === 0 ? null : unsupportedBy(orderKey, older);
}
