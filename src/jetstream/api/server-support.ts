// Rejects a setting that an older server of the cluster would ignore, because that server could not keep its guarantee.

import { guaranteesLevel } from "../../replication/frame.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { readModeOf, readsKey } from "../stream/config/read-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { ApiCall } from "./api-call.ts";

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
