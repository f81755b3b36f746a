// Checks tiered storage: ignored settings, failing requests to the bucket, limits on remote bytes,
// late uploads and damaged objects.

import { plural } from "../../base/plural.ts";
import { nanosPerSecond } from "../../base/time-units.ts";
import { friendlyBytes } from "../../config/syntax/quantity.ts";
import { goDuration } from "../../formats/go-time.ts";
import {
  type DeletionStatus,
  ignoredTierReason,
  type MessageStore,
  otherCopyAdvice,
  remoteOnlyCount,
  type StreamConfig,
  type TierStatus,
} from "../../jetstream/public/status.ts";
import type { Finding } from "./diagnostic.ts";
import { about, type StreamName } from "./stream-checks.ts";

/**
 * An upload is late when its oldest message has waited this much longer than `max_upload_delay`.
 */
const lateMillis = 60_000;
const maxNamedObjects = 3;
const bucketAdvice =
  "check the object store, and the endpoint, credentials and permissions in the tiered_storage block";

/** `maxDelayMillis` is the age from which a message should be uploaded. */
export function* checkTier(
  stream: StreamName,
  status: TierStatus,
  maxDelayMillis: number,
): Iterable<Finding> {
  const { problem, reads } = status;
  const waiting = `${plural(status.lagMessages, "message")} (${friendlyBytes(status.lagBytes)}) not uploaded`;
  if (problem !== null) {
    yield {
      ...about(stream),
      check: status.isAtLimit ? "tier_limit" : "tier_unavailable",
      severity: "error",
      problem: `${status.isAtLimit ? "" : "it cannot write to the bucket: "}${problem}; ${waiting}`,
      advice: `${status.isAtLimit ? "raise the limit, or remove messages from tiered streams" : bucketAdvice}; new messages stay on the local disk until it is full`,
    };
  } else if (status.isUploading && status.lagMillis > maxDelayMillis + lateMillis) {
    const age = goDuration(Math.floor(status.lagMillis / 1000) * nanosPerSecond);
    yield {
      ...about(stream),
      check: "tier_lagging",
      severity: "warning",
      problem: `its uploads are ${age} behind; ${waiting}`,
      advice: "check the bandwidth to the object store; a restore would lack these messages",
    };
  }
  if (status.deletionProblem !== null) {
    yield {
      ...about(stream),
      check: "tier_unavailable",
      severity: "warning",
      problem: `the bucket refuses to delete ${plural(status.pendingDeletions, "unused object")}: ${status.deletionProblem}`,
      advice:
        "allow deletions, or wait until the retention lock ends; until then, erased messages stay in the bucket",
    };
  }
  for (const copy of status.otherCopies.slice(0, maxNamedObjects)) {
    yield {
      ...about(stream),
      check: "tier_forked",
      severity: "warning",
      problem: copy.problem,
      advice: otherCopyAdvice,
    };
  }
  if (reads.error !== null) {
    yield {
      ...about(stream),
      check: "tier_unavailable",
      severity: "warning",
      problem: `its latest download failed: ${reads.error}`,
      advice: `${bucketAdvice}; consumers of remote messages wait`,
    };
  }
  if (reads.damaged.length > 0) {
    const named = reads.damaged
      .slice(0, maxNamedObjects)
      .map(
        ({ object, reason }) =>
          `${object.name}, with messages ${object.firstSequence}-${object.lastSequence} (${reason})`,
      );
    yield {
      ...about(stream),
      check: "tier_damaged",
      severity: "error",
      problem: `${plural(reads.damaged.length, "object is", "objects are")} missing or corrupt: ${named.join("; ")}`,
      advice:
        "restore the objects from a version or a copy of the bucket, or purge their messages from the stream",
    };
  }
}

export function* checkTierKey(stream: StreamName, store: MessageStore): Iterable<Finding> {
  const problem = store.tier?.keyProblem ?? null;
  if (problem !== null) {
    const count = remoteOnlyCount(store);
    yield {
      ...about(stream),
      check: "tier_unavailable",
      severity: count > 0 ? "error" : "warning",
      problem: `this server cannot decrypt its objects in the bucket, and has no local copy of ${plural(count, "message")}: ${problem}`,
      advice:
        "restart the server with the missing key as prev_key, or complete the key rotation on all servers",
    };
  }
}

export function* checkTierSettings(stream: StreamName, config: StreamConfig): Iterable<Finding> {
  const reason = ignoredTierReason(config);
  if (reason !== null) {
    yield {
      ...about(stream),
      check: "tier_ignored",
      severity: "warning",
      problem: `its midge.tier metadata has no effect: ${reason}`,
      advice:
        "correct or remove these keys with a stream update; new messages stay on the local disk",
    };
  }
}

export function* checkDeletions(status: DeletionStatus | undefined): Iterable<Finding> {
  if (status !== undefined && status.problem !== null) {
    yield {
      check: "tier_unavailable",
      severity: "warning",
      subject: "tiered storage",
      problem: `the objects of ${plural(status.streams, "deleted stream")} may still be in the bucket: ${status.problem}`,
      advice: bucketAdvice,
    };
  }
}
