// Builds the pull requests and tallies of one reply subject, for unit tests of failover.

import { utf8Bytes } from "../../../src/base/text.ts";
import { PullRequest } from "../../../src/jetstream/consumer/receive/pull-request.ts";
import type { ResumedTally } from "../../../src/jetstream/failover/pulls/resumed-pull.ts";
import type { PullOrigin } from "../../../src/jetstream/stream/receiver-state.ts";

export const workerInbox = "_INBOX.worker";

export function requestFor(batch: number, maxBytes = 0): PullRequest {
  const wanted = {
    batch,
    maxBytes,
    noWait: false,
    expiresMillis: 0,
    heartbeatMillis: 0,
    priority: null,
  };
  return new PullRequest("C", utf8Bytes(workerInbox), workerInbox, wanted, 0);
}

/** By default, it is the first request, and entered at server B. */
export function copyFor(
  batch: number,
  origin: Partial<PullOrigin> = {},
  maxBytes = 0,
): PullRequest {
  const copy = requestFor(batch, maxBytes);
  copy.becomeCopy();
  copy.origin = { entry: "B", uncounted: 0, uncountedBytes: 0, ordinal: 1, sinceAt: 0, ...origin };
  return copy;
}

/** By default, it is server B's tally of one request, of which the followers have a copy. */
export function tallyOf(messages: number, changes: Partial<ResumedTally> = {}): ResumedTally {
  const owed = { messages, bytes: 0 };
  const spare = { messages: 0, bytes: 0 };
  return {
    entry: "B",
    hasMoved: false,
    owed,
    reported: owed,
    spare,
    count: 1,
    sinceAt: 0,
    ...changes,
  };
}
