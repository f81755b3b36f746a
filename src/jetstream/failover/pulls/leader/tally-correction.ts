// Corrects a new leader's copies of one reply subject's pull requests with a tally, which is the
// entry server's count of what the client still expects. The resumed requests normally replace the
// copies. But a tally lacks the requests that took another way, and that much of the copies must
// stay (docs/internals/handover.md#what-a-tally-lacks).

import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import { noEntry, type PullOrigin, unknownEntry } from "../../../stream/receiver-state.ts";
import { maxResumeDelayMillis } from "../../timing.ts";
import type { Owed, ResumedTally } from "../resumed-pull.ts";
import { mayHaveEnteredAt, uncountedOf } from "./inbox-requests.ts";
import { atMost, minus, nothing, owedTo, plus } from "./owed.ts";

export interface TallyEvidence {
  /**
   * Null for a service import. The resumed request then stands for the
   * whole tally.
   */
  readonly tally: ResumedTally | null;
  /** The entry server saw no delivery shortly before the failure. */
  readonly isIdle: boolean;
  /** The time that entry servers have to resume their requests. */
  readonly settleMillis: number;
}

/** The requests that the tally does not count are in neither list, and stay unchanged. */
export interface Correction {
  /** The copies that stay open, reduced to the amount that the tally does not cover. */
  readonly kept: readonly PullRequest[];
  /** The requests that the resumed ones replace. The caller must close them. */
  readonly replaced: readonly PullRequest[];
}

/**
 * `open` lists the leader's requests of the reply subject, oldest first. `resumed` is the request
 * that carried the tally, and may be reduced too. If the amount is uncertain, the larger one wins,
 * because a client that gets too few messages may wait forever.
 */
export function applyTally(
  open: readonly PullRequest[],
  resumed: PullRequest,
  { tally, isIdle, settleMillis }: TallyEvidence,
): Correction {
  const counted = open.filter((request) => isCountedBy(tally, request));
  const newest = counted.at(-1)?.origin;
  if (newest === undefined) {
    return { kept: [], replaced: [] };
  }
  const copied = owedTo(counted);
  const tallied = tally?.owed ?? owedTo([resumed]);

  let lacking = nothing;
  if (tally?.entry === unknownEntry) {
    lacking = lackingBehindGateway(tally, newest, copied, settleMillis);
  } else if (tally !== null) {
    lacking = lackingInCluster(tally, newest, open);
  }
  // The copies of an idle inbox have missed no delivery, so the client expects at least what they
  // request.
  const minMessages = isIdle && tallied.bytes === 0 ? copied.messages - tallied.messages : 0;
  lacking = { ...lacking, messages: Math.max(lacking.messages, minMessages) };

  if (isOnlyRequestOfMovedClient(resumed, tally)) {
    // The copy and the tally describe the same request, and either may have missed deliveries.
    resumed.left = Math.min(resumed.left, copied.messages);
  }
  const kept = shrinkTo(atMost(lacking, copied), counted);
  for (const copy of kept) {
    // The origin of the next request is computed from the newest one, which must therefore outlast
    // its copy.
    copy.origin = newest;
  }
  return { kept, replaced: counted.slice(kept.length) };
}

function isCountedBy(tally: ResumedTally | null, request: PullRequest): boolean {
  if (tally === null) {
    return true;
  }
  if (tally.entry !== unknownEntry) {
    return mayHaveEnteredAt(tally.entry, request);
  }
  // A gateway hides the entry server, so any forwarded request may be from there. The exception is
  // a new one of a client that has left it.
  const isFromNewServer = tally.hasMoved && !request.isCopy;
  return request.origin.entry !== noEntry && !isFromNewServer;
}

/**
 * The previous leader knew the entry server, and recorded in the newest origin how much its tally
 * lacks. Earlier requests of other servers stay anyway, and cover a part of that: if 6 messages are
 * uncounted and such a request still wants 4, then 2 are lacking.
 */
function lackingInCluster(
  tally: ResumedTally,
  newest: PullOrigin,
  open: readonly PullRequest[],
): Owed {
  if (newest.uncounted <= 0) {
    return nothing;
  }
  const earlierOfOthers = open.filter(
    (request) => !isCountedBy(tally, request) && request.origin.ordinal < newest.ordinal,
  );
  const notResumed = plus(uncountedOf(newest), tally.spare);
  return minus(notResumed, owedTo(earlierOfOthers));
}

/**
 * The previous leader could not see whether the client changed servers behind the gateway. It has,
 * if the tally has seen fewer requests than that leader or began later. The tally then replaces
 * only its own requests that were old enough to have a copy.
 */
function lackingBehindGateway(
  tally: ResumedTally,
  newest: PullOrigin,
  copied: Owed,
  settleMillis: number,
): Owed {
  const hasMissedRequests = tally.count < newest.ordinal;
  // The tally's start travels as an age, so it seems later by the time that the resumed request
  // took to arrive.
  const beganLater = tally.sinceAt > newest.sinceAt + maxResumeDelayMillis + settleMillis;
  return hasMissedRequests || beganLater ? minus(copied, tally.reported) : nothing;
}

function isOnlyRequestOfMovedClient(resumed: PullRequest, tally: ResumedTally | null): boolean {
  return tally?.hasMoved === true && tally.count === 1 && tally.owed.messages === resumed.left;
}

/**
 * Returns the oldest requests that add up to the amount, and resizes the last of them to fit. When
 * either the messages or the bytes are used up, that request gets the whole rest of the other.
 */
function shrinkTo(amount: Owed, requests: readonly PullRequest[]): readonly PullRequest[] {
  let { messages, bytes } = amount;
  if (messages <= 0 && bytes <= 0) {
    return [];
  }
  const kept: PullRequest[] = [];
  for (const request of requests) {
    kept.push(request);
    const limitsBytes = request.bytesLeft > 0;
    if (messages <= request.left || (limitsBytes && bytes <= request.bytesLeft)) {
      request.left = Math.max(1, messages);
      // A byte limit must stay above 0, which would mean no limit.
      request.bytesLeft = limitsBytes ? Math.max(1, bytes) : 0;
      break;
    }
    messages -= request.left;
    bytes -= request.bytesLeft;
  }
  return kept;
}
