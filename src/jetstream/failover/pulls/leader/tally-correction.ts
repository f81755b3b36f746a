// Decides which of a reply subject's open pull requests an entry server's resumed ones replace, and how much of them must stay because
// its tally lacks it. In doubt a client gets too much, because it may wait forever for too little.

import type { PullRequest } from "../../../consumer/receive/pull-queue.ts";
import { noEntry, type PullOrigin, unknownEntry } from "../../../stream/receiver-state.ts";
import { maxResumeDelayMillis } from "../../timing.ts";
import type { Owed, ResumedTally } from "../resumed-pull.ts";
import { mayHaveEnteredAt, owedTo } from "./inbox-requests.ts";

const nothing: Owed = { messages: 0, bytes: 0 };

/** The requests that the tally does not count are in neither list. */
export interface Correction {
  /** These have been reduced to what the tally lacks. */
  readonly kept: readonly PullRequest[];
  readonly replaced: readonly PullRequest[];
}

/** `open` is oldest first, and `first` is the first resumed request. See `Resumption.isIdle`. */
export function applyTally(
  open: readonly PullRequest[],
  first: PullRequest,
  tally: ResumedTally | null,
  isIdle: boolean,
  settleMillis: number,
): Correction {
  const counted = open.filter((one) => isCounted(one, tally));
  const newest = counted.at(-1)?.origin;
  if (newest === undefined) {
    return { kept: [], replaced: [] };
  }
  const copied = owedTo(counted);
  const owed = tally?.owed ?? owedTo([first]);
  if (tally?.hasMoved && tally.count === 1 && owed.messages === first.left) {
    // The copy is that of the tally's only request, and either of them may lack deliveries.
    first.left = Math.min(first.left, copied.messages);
  }
  let lacking = nothing;
  if (tally?.entry === unknownEntry) {
    lacking = beganAfter(tally, newest, settleMillis) ? minus(copied, tally.reported) : nothing;
  } else if (tally !== null && newest.uncounted > 0) {
    // The earlier requests of other servers stay, and cover a part of that.
    const covered = owedTo(
      open.filter((one) => !isCounted(one, tally) && one.origin.ordinal < newest.ordinal),
    );
    const { messages, bytes } = tally.spare;
    lacking = minus(
      { messages: newest.uncounted + messages, bytes: newest.uncountedBytes + bytes },
      covered,
    );
  }
  // The copies of an idle inbox are exact, apart from the requests that they lack.
  const ifIdle = isIdle && owed.bytes === 0 ? copied.messages - owed.messages : 0;
  const count = shrink(
    counted,
    Math.min(copied.messages, Math.max(lacking.messages, ifIdle)),
    Math.min(copied.bytes, lacking.bytes),
  );
  const kept = counted.slice(0, count);
  for (const copy of kept) {
    copy.origin = newest;
  }
  return { kept, replaced: counted.slice(count) };
}

function isCounted(request: PullRequest, tally: ResumedTally | null): boolean {
  if (tally?.entry === unknownEntry) {
    // A newer request of a client that has moved came from its new server.
    return request.origin.entry !== noEntry && (request.isCopy || !tally.hasMoved);
  }
  return tally === null || mayHaveEnteredAt(tally.entry, request);
}

/** A gateway hides the entry server, but a tally that is younger than the copies cannot cover them all. */
function beganAfter(tally: ResumedTally, newest: PullOrigin, settleMillis: number): boolean {
  return (
    newest.ordinal > tally.count ||
    tally.sinceAt > newest.sinceAt + maxResumeDelayMillis + settleMillis
  );
}

function minus(one: Owed, other: Owed): Owed {
  return { messages: one.messages - other.messages, bytes: one.bytes - other.bytes };
}

/** Limits the first requests to this amount, and returns their number. When one limit is used up, the last request gets the rest of the other. */
function shrink(requests: readonly PullRequest[], maxMessages: number, maxBytes: number): number {
  let [messages, bytes] = [maxMessages, maxBytes];
  if (messages <= 0 && bytes <= 0) {
    return 0;
  }
  for (const [at, request] of requests.entries()) {
    const limitsBytes = request.bytesLeft > 0;
    if (messages <= request.left || (limitsBytes && bytes <= request.bytesLeft)) {
      request.left = Math.max(1, messages);
      request.bytesLeft = limitsBytes ? Math.max(1, bytes) : 0;
      return at + 1;
    }
    messages -= request.left;
    bytes -= request.bytesLeft;
  }
  return requests.length;
}
