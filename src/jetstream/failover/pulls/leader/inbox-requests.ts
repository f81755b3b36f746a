// Indexes a leader's pull requests by reply subject, and gives each its origin: its entry server,
// and how much the client expects beyond that server's tally. If a client still expects 6 messages
// when it moves to another server and requests 10 more, that server counts 10 and 6 are uncounted.
// After a failure, tally-correction.ts adds them again.

import type { Clock } from "../../../../ports/clock.ts";
import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import {
  noEntry,
  ownEntry,
  type PullOrigin,
  type Reporter,
  unknownEntry,
} from "../../../stream/receiver-state.ts";
import type { Owed } from "../resumed-pull.ts";
import { atLeast, atMost, nothing, owedTo } from "./owed.ts";

/**
 * A new request is compared with this many earlier ones of its reply subject. An entry server
 * remembers no more.
 */
const maxComparedPulls = 512;
const minSweptPulls = 4;

export interface InboxRequestsDeps {
  readonly clock: Pick<Clock, "monotonicMillis">;
  readonly reporter?: Pick<Reporter, "changed"> | undefined;
}

/** Whether this entry server's tally is taken to count the request. */
export function mayHaveEnteredAt(entry: string, { origin }: PullRequest): boolean {
  return origin.entry === entry || origin.entry === unknownEntry;
}

export function uncountedOf({ uncounted, uncountedBytes }: PullOrigin): Owed {
  return { messages: uncounted, bytes: uncountedBytes };
}

/**
 * The requests of one reply subject form a chain through `PullRequest.older`. A request is *live*
 * while its client expects messages for it. The others are unlinked when the chain is next read, so
 * that ending a request costs nothing here.
 */
export class InboxRequests {
  readonly #deps: InboxRequestsDeps;
  /** The start of each reply subject's chain, which need not be live. */
  readonly #lastAdded: Map<string, PullRequest> = new Map();
  /** The number of requests that the last sweep left, plus those added since. */
  #size = 0;
  #sweepAt = minSweptPulls;

  constructor(deps: InboxRequestsDeps) {
    this.#deps = deps;
  }

  /** Returns the reply subject's open requests, oldest first. */
  openOf(reply: string): readonly PullRequest[] {
    const open = liveChainOf(this.#lastAdded.get(reply)).filter(({ isOpen }) => isOpen);
    // Copies were added in the order of the previous leader's queue, which is not that of their
    // arrival.
    return open.reverse().sort((one, other) => one.origin.ordinal - other.origin.ordinal);
  }

  /**
   * Adds a request that a client has sent or its entry server has resumed, and computes its origin.
   * See `PullOrigin.entry`.
   */
  add(request: PullRequest, entry: string): void {
    const lastAdded = this.#lastAdded.get(request.reply);
    const previous = firstLive(lastAdded);
    if (lastAdded === undefined || previous === null) {
      const sinceAt = this.#deps.clock.monotonicMillis();
      this.adopt(request, { entry, uncounted: 0, uncountedBytes: 0, ordinal: 1, sinceAt });
      return;
    }
    let uncounted = nothing;
    if (mayLackEarlierRequests(entry, previous)) {
      const earlier = liveChainOf(previous, maxComparedPulls);
      this.#markOthersAsMixed(entry, earlier);
      uncounted = uncountedBy(entry, earlier);
    }
    const newest = this.#newestOrigin(lastAdded);
    this.adopt(request, {
      entry,
      uncounted: uncounted.messages,
      uncountedBytes: uncounted.bytes,
      ordinal: newest.ordinal + 1,
      sinceAt: newest.sinceAt,
    });
    if (uncounted.messages > 0) {
      request.becomeMixed();
    }
    // Report even a short request, because the next leader cannot derive its origin from the
    // earlier requests.
    this.#deps.reporter?.changed(request, true);
  }

  /** Adds a request whose origin is known. */
  adopt(request: PullRequest, origin: PullOrigin): void {
    request.origin = origin;
    const older = firstLive(this.#lastAdded.get(request.reply));
    if (older !== null) {
      request.follow(older);
    }
    this.#lastAdded.set(request.reply, request);
    this.#size++;
    if (this.#size >= this.#sweepAt) {
      this.#sweep();
    }
  }

  /** The request that was added last is the newest, unless it is a copy. */
  #newestOrigin(lastAdded: PullRequest): PullOrigin {
    if (!lastAdded.isCopy) {
      return lastAdded.origin;
    }
    return (this.openOf(lastAdded.reply).at(-1) ?? lastAdded).origin;
  }

  /**
   * The client has left the other entry servers, whose tallies now miss deliveries. The followers
   * need exact copies of their requests.
   */
  #markOthersAsMixed(entry: string, earlier: readonly PullRequest[]): void {
    for (const request of earlier) {
      if (!mayHaveEnteredAt(entry, request) && request.inboxOrigins === "single") {
        request.becomeMixed();
        this.#deps.reporter?.changed(request, true);
      }
    }
  }

  /**
   * Drops the requests that are no longer live. It runs when the size has doubled, so its cost per
   * request is constant.
   */
  #sweep(): void {
    this.#size = 0;
    for (const [reply, lastAdded] of this.#lastAdded) {
      if (firstLive(lastAdded) === null) {
        this.#lastAdded.delete(reply);
        continue;
      }
      for (let one: PullRequest | null = lastAdded; one !== null; one = nextLive(one)) {
        this.#size++;
      }
    }
    this.#sweepAt = 2 * this.#size + minSweptPulls;
  }
}

/**
 * Whether the entry server's tally may omit earlier requests of the reply subject. False in the
 * ordinary case of a client that stays on one server, and behind a gateway, where the leader cannot
 * tell.
 */
function mayLackEarlierRequests(entry: string, previous: PullRequest): boolean {
  const continuesExactTally = mayHaveEnteredAt(entry, previous) && previous.origin.uncounted === 0;
  return entry !== unknownEntry && !continuesExactTally;
}

/** How much the client expects for the earlier requests beyond this entry server's tally. */
function uncountedBy(entry: string, earlier: readonly PullRequest[]): Owed {
  if (entry === noEntry || entry === ownEntry) {
    // No server keeps a tally of the new request.
    return nothing;
  }
  const owed = owedTo(earlier);
  const [newestCounted] = earlier
    .filter((request) => mayHaveEnteredAt(entry, request))
    .sort((one, other) => other.origin.ordinal - one.origin.ordinal);
  if (newestCounted === undefined) {
    // The tally begins with the new request.
    return owed;
  }
  const before = uncountedOf(newestCounted.origin);
  if (before.messages >= owed.messages) {
    // The tally has subtracted every delivery and stopped at zero, where it also forgets its bytes.
    return owed;
  }
  // A delivery reduces the tally and what the client expects alike, so the difference stays.
  // Requests through other servers can raise it.
  const ofOthers = owedTo(earlier.filter((request) => !mayHaveEnteredAt(entry, request)));
  return atLeast(atMost(before, owed), ofOthers);
}

/** The live requests from this one on, last added first. */
function liveChainOf(
  start: PullRequest | undefined,
  maxLength = Number.POSITIVE_INFINITY,
): readonly PullRequest[] {
  const chain: PullRequest[] = [];
  for (let one = firstLive(start); one !== null && chain.length < maxLength; one = nextLive(one)) {
    chain.push(one);
  }
  return chain;
}

/** The request itself if it is live, and otherwise the next older one that is. */
function firstLive(request: PullRequest | null = null): PullRequest | null {
  let one = request;
  while (one !== null && !one.hasState) {
    one = one.older;
  }
  return one;
}

/** Returns the next older live request, and unlinks those in between. */
function nextLive(request: PullRequest): PullRequest | null {
  request.older = firstLive(request.older);
  return request.older;
}
