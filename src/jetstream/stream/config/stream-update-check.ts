// Validates an update of a stream's configuration. It returns the configuration to store or the reason for rejecting it.

import { accepted, type Result, refused } from "../../../base/result.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamSourceConfig } from "./source-config.ts";
import { sourceKind } from "./source-config-json.ts";
import { firstBroken, invalid, type StreamCheckContext } from "./stream-check.ts";
import type { StreamConfig } from "./stream-config.ts";
import { checkStreamConfig } from "./stream-config-check.ts";

/** The caller checks the account and server limits. */
export function checkStreamUpdate(
  former: StreamConfig,
  requested: StreamConfig,
  context: StreamCheckContext,
): Result<StreamConfig, ApiError> {
  const checked = checkStreamConfig(requested, context);
  if (!checked.ok) {
    return checked;
  }
  const config = checked.value;
  const refusal = changeRefusal(former, config, context.isClustered === true);
  if (refusal !== null) {
    return refused(refusal);
  }
  return accepted(config.sealed ? sealedConfig(config) : config);
}

function changeRefusal(
  former: StreamConfig,
  config: StreamConfig,
  isClustered: boolean,
): ApiError | null {
  const changes = (key: keyof StreamConfig): boolean => former[key] !== config[key];
  const disables = (key: keyof StreamConfig): boolean => former[key] === true && changes(key);
  const cannot = (what: string): ApiError => invalid(`stream configuration update can not ${what}`);
  const isOfQueue = former.retention === "workqueue" || config.retention === "workqueue";
  // Removing the mirror setting promotes the stream to an ordinary one, but a mirror cannot be changed or added.
  const changesMirror = config.mirror !== null && !sameOrigin(config.mirror, former.mirror);
  return firstBroken([
    [changes("name"), invalid("stream configuration name must match original")],
    [config.replicas > 1 && !isClustered, apiErrors.streamReplicasNotSupported],
    [changes("storage"), cannot("change storage type")],
    [changes("retention") && isOfQueue, cannot("change retention policy to/from workqueue")],
    [disables("sealed"), cannot("unseal a sealed stream")],
    [disables("denyDelete"), cannot("cancel deny message deletes")],
    [disables("denyPurge"), cannot("cancel deny purge")],
    [changesMirror, apiErrors.streamMirrorNotUpdatable],
    [disables("allowMessageTtl"), invalid("message TTL status can not be disabled")],
    [changes("allowCounter"), cannot("change message counter setting")],
    [disables("allowSchedules"), invalid("message schedules can not be disabled")],
    [changes("persistMode"), cannot("change persist mode")],
  ]);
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
