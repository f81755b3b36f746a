// Validates an update of a stream's configuration. It returns the configuration to store or the reason for rejecting it.

import { accepted, type Result, refused } from "../../../base/result.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamSourceConfig } from "./source-config.ts";
import { sourceKind } from "./source-config-json.ts";
import { invalid, type StreamCheckContext } from "./stream-check.ts";
import type { StreamConfig } from "./stream-config.ts";
import { checkStreamConfig } from "./stream-config-check.ts";

const notUpdatable = "stream configuration update can not";

/** The caller checks the account and server limits. */
export function checkStreamUpdate(
  former: StreamConfig,
  asked: StreamConfig,
  context: StreamCheckContext,
): Result<StreamConfig, ApiError> {
  const checked = checkStreamConfig(asked, context);
  if (!checked.ok) {
    return checked;
  }
  const config = checked.value;
  const refusal =
    kindRefusal(former, config, context.isClustered === true) ??
    permissionRefusal(former, config) ??
    featureRefusal(former, config);
  if (refusal !== null) {
    return refused(refusal);
  }
  return accepted(config.sealed ? sealedConfig(config) : config);
}

function kindRefusal(
  former: StreamConfig,
  config: StreamConfig,
  isClustered: boolean,
): ApiError | null {
  if (config.name !== former.name) {
    return invalid("stream configuration name must match original");
  }
  if (config.replicas > 1 && !isClustered) {
    return apiErrors.streamReplicasNotSupported;
  }
  if (config.storage !== former.storage) {
    return invalid(`${notUpdatable} change storage type`);
  }
  const isOfQueue = former.retention === "workqueue" || config.retention === "workqueue";
  return config.retention !== former.retention && isOfQueue
    ? invalid(`${notUpdatable} change retention policy to/from workqueue`)
    : null;
}

/** `sealed`, `deny_delete` and `deny_purge` cannot be turned off again. */
function permissionRefusal(former: StreamConfig, config: StreamConfig): ApiError | null {
  if (former.sealed && !config.sealed) {
    return invalid(`${notUpdatable} unseal a sealed stream`);
  }
  if (former.denyDelete && !config.denyDelete) {
    return invalid(`${notUpdatable} cancel deny message deletes`);
  }
  return former.denyPurge && !config.denyPurge
    ? invalid(`${notUpdatable} cancel deny purge`)
    : null;
}

function featureRefusal(former: StreamConfig, config: StreamConfig): ApiError | null {
  // Removing the mirror setting promotes the stream to an ordinary one, but a mirror cannot be changed or added.
  if (config.mirror !== null && !sameOrigin(config.mirror, former.mirror)) {
    return apiErrors.streamMirrorNotUpdatable;
  }
  if (former.allowMessageTtl && !config.allowMessageTtl) {
    return invalid("message TTL status can not be disabled");
  }
  if (former.allowCounter !== config.allowCounter) {
    return invalid(`${notUpdatable} change message counter setting`);
  }
  if (former.allowSchedules && !config.allowSchedules) {
    return invalid("message schedules can not be disabled");
  }
  return former.persistMode === config.persistMode
    ? null
    : invalid(`${notUpdatable} change persist mode`);
}

function sameOrigin(one: StreamSourceConfig, other: StreamSourceConfig | null): boolean {
  const textOf = (origin: StreamSourceConfig): string => JSON.stringify(sourceKind.write(origin));
  return other !== null && textOf(one) === textOf(other);
}

/** Overrides the settings that could remove messages from a sealed stream. */
function sealedConfig(config: StreamConfig): StreamConfig {
  return {
    ...config,
    maxAgeNanos: 0n,
    discard: "new",
    denyDelete: true,
    denyPurge: true,
    allowRollup: false,
  };
}
