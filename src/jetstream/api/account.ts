// Handles requests about a whole account: reporting its usage and, for the system account, purging
// all of its streams.

import { omitEmpty } from "../../formats/go-json.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { type AccountUsageLimits, standaloneTier, zeroLimits } from "../resources.ts";
import type { ApiCall } from "./api-call.ts";
import type { AccountUsage } from "./api-context.ts";
import { accountMigrationJson } from "./migration-requests.ts";
import { streamDeletion } from "./removals.ts";
import { pathSeparators } from "./streams.ts";

const noUsage: Omit<AccountUsage, "limits"> = {
  memory: 0,
  storage: 0,
  reservedMemory: 0,
  reservedStorage: 0,
  streams: 0,
  consumers: 0,
};

/** `INFO` */
export function accountInfo(call: ApiCall): void {
  const { account, context } = call;
  const usage = context.catalog.usage(account);
  const { total, errors, inflight } = account.counts;
  call.answer({
    ...usageJson(usage),
    domain: omitEmpty(context.settings.domain),
    // This request is excluded, because it is no longer in flight when the client reads the reply.
    api: { level: context.apiLevel, total, errors, inflight: omitEmpty(inflight - 1) },
    tiers: tiersJson(usage),
    midge_migration: accountMigrationJson(call),
  });
}

/** `ACCOUNT.PURGE.<account>`, from the system account: deletes all streams of the account. */
export function purgeAccount(call: ApiCall): void {
  const { catalog } = call.context;
  const name = call.token(2);
  if (pathSeparators.test(name)) {
    call.refuse(apiErrors.streamGeneral("account name can not contain path separators"));
    return;
  }
  const streams = catalog.configs(name);
  const exists = call.context.account(name) !== null || streams.length > 0;
  call.context.log.notice(
    `Purge request for account ${name} (streams: ${streams.length}, hasAccount: ${exists})`,
  );
  let waiting = streams.length + 1;
  let failure: ApiError | null = null;
  const onDone = (error: ApiError | null): void => {
    failure ??= error;
    if (--waiting === 0) {
      if (failure === null) {
        call.answer({ initiated: true });
      } else {
        call.refuse(failure);
      }
    }
  };
  for (const stream of streams) {
    const log = streamDeletion(call, name, stream.name, " in a purge of its account");
    catalog.delete(name, stream.name, (result) => {
      const error = result.kind === "refused" ? result.error : apiErrors.clusterNotAvail;
      if (result.kind === "done") {
        log();
      }
      onDone(result.kind === "done" || error === apiErrors.streamNotFound ? null : error);
    });
  }
  onDone(null);
}

/** Returns undefined if the account's limits are not tiered. */
function tiersJson(usage: AccountUsage): object | undefined {
  const { tiers } = usage.limits;
  if (tiers === undefined) {
    return undefined;
  }
  const { byTier = new Map([[standaloneTier, usage]]) } = usage;
  const configured = Object.entries(tiers).map(([name, limits]) => [
    name,
    usageJson({ ...(byTier.get(name) ?? noUsage), limits }),
  ]);
  // Existing streams remain when a new account JWT removes their tier.
  const removed = [...byTier]
    .filter(([name, { streams }]) => !(name in tiers) && streams > 0)
    .map(([name, used]) => [name, usageJson({ ...used, limits: zeroLimits })]);
  return Object.fromEntries([...configured, ...removed]);
}

function usageJson(usage: AccountUsage): object {
  return {
    memory: usage.memory,
    storage: usage.storage,
    reserved_memory: usage.reservedMemory,
    reserved_storage: usage.reservedStorage,
    streams: usage.streams,
    consumers: usage.consumers,
    limits: limitsJson(usage.limits),
  };
}

function limitsJson(limits: AccountUsageLimits): object {
  return {
    max_memory: limits.maxMemory,
    max_storage: limits.maxStorage,
    max_streams: limits.maxStreams,
    max_consumers: limits.maxConsumers,
    max_ack_pending: limits.maxAckPending,
    memory_max_stream_bytes: limits.memoryMaxStreamBytes,
    storage_max_stream_bytes: limits.storageMaxStreamBytes,
    max_bytes_required: limits.maxBytesRequired,
  };
}
