// Checks that the servers can run a tiered stream: all of them need the same bucket and key.

import { apiErrors } from "../api-error.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { tierConfigOf } from "../stream/config/tier-config.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiContext } from "./api-context.ts";

/**
 * Ends the request and returns false if the stream would begin to use a bucket that some server
 * lacks. A stream that is tiered already is not checked again.
 */
export function checkBucket(call: ApiCall, config: StreamConfig): boolean {
  const { context, account } = call;
  const isTiered = (one: StreamConfig): boolean =>
    one.name === config.name && tierConfigOf(one) !== null;
  if (!isTiered(config) || context.catalog.configs(account.name).some(isTiered)) {
    return true;
  }
  const problem = bucketProblem(context);
  return call.check(problem === null, apiErrors.streamInvalidConfig(problem ?? ""));
}

const sharedSettings = [
  ["bucket", "tiered_storage url"],
  ["key", "encryption key"],
] as const;

/** Returns why the cluster cannot have tiered streams now, or null. */
export function bucketProblem({ tieredStorage, cluster, serverName }: ApiContext): string | null {
  if (!tieredStorage) {
    const server = cluster ? `server ${serverName}` : "this server";
    return `tiered storage is not configured: ${server} has no tiered_storage block`;
  }
  for (const [setting, name] of sharedSettings) {
    const others = cluster?.status.serversWithAnother(setting) ?? [];
    if (others.length > 0) {
      return `tiered storage needs the same ${name} on all JetStream servers; compared with ${serverName}, it is missing or different on ${others.join(", ")}`;
    }
  }
  return null;
}
