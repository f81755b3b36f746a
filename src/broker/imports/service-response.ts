// Tracks requests that await a response from another account: their `_R_` reply subjects, their
// expiry, and whether the requester still has interest. It only looks up where a response belongs;
// the forwarders deliver it.

import type { Account } from "../../accounts/account.ts";
import { assert } from "../../base/assert.ts";
import { base62, newToken } from "../../base/ids.ts";
import { Timer } from "../../base/timer.ts";
import type { Host } from "../../ports/host.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import { serviceReplyPrefix } from "../../subjects/reserved.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import type { Fabric, InterestChange } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { InterestFeed } from "../interest-feed.ts";
import type { Measurement } from "./latency-reporter.ts";

/**
 * The limit per export. The oldest is dropped first, so that a flood of unanswered requests cannot
 * exhaust memory.
 */
export const maxPendingPerExport: number = 1 << 17;
/** The limit for the whole server. */
export const maxPending: number = 1 << 19;
/**
 * With a table larger than this, the scan for responses that lost interest is delayed instead of
 * running at the end of the turn.
 */
const scanLimit = 2048;
const busyScanMillis = 100;

const base = base62.length;
const prefixDigits = 6;
/** A token has four base-62 digits for the table index and four random ones. */
const pairCount = base * base;
export const tokenLength = 8;

/**
 * All two-digit base-62 numbers, so that a token is built from four pieces. Created on first use.
 */
let pairs: readonly string[] | null = null;
const noDigit = 255;
/** Digit values, by character code. */
const digitValues: Uint8Array = new Uint8Array(256).fill(noDigit);
for (let value = 0; value < base; value++) {
  digitValues[base62.charCodeAt(value)] = value;
}

/** Why a pending response was dropped. */
export type DropReason = "answered" | "noDelivery" | "timeout" | "interestLost";

/**
 * Beyond this many lost patterns in one account, patterns are not matched and every reply subject
 * counts as affected.
 */
const maxPatterns = 64;

interface Awaiting {
  /** The number of pending responses destined for this account. */
  count: number;
  readonly feed: Disposable;
}

interface Lost {
  readonly subjects: Set<string>;
  readonly patterns: PatternTrie<true>;
  patternCount: number;
}

/** The pending responses of one export, least recently used first. */
export class ResponseQueue {
  thresholdMillis: number;
  oldest: PendingResponse | null = null;
  newest: PendingResponse | null = null;
  count = 0;
  readonly timer: Timer = new Timer();

  constructor(thresholdMillis: number) {
    this.thresholdMillis = thresholdMillis;
  }
}

export class PendingResponse {
  readonly index: number;
  readonly nonce: number;
  readonly queue: ResponseQueue;
  /** The account in which the `_R_` subject is subscribed. */
  readonly host: Account;
  /** The account to which the response is forwarded, on the subject `reply`. */
  readonly requester: Account;
  readonly reply: string;
  readonly origin: SlotIndex;
  /** The pending response of the previous hop, whose `_R_` subject is this one's `reply`. */
  readonly upstream: PendingResponse | null;
  isSingle: boolean;
  /** Whether an empty message ends the response. */
  endsByEmpty = true;
  /**
   * The responder has finished, and the only further response that is forwarded is the
   * acknowledgement of a stream.
   */
  isAnswered = false;
  hasResponse = false;
  measurement: Measurement | null = null;
  /** For a pull request: the prefix of its `_R_` subject, which has a dedicated subscription. */
  pullPrefix: string | null = null;
  /** For a JetStream API request that was relayed through the system account: its subject. */
  relayedSubject: string | null = null;
  usedAtMillis: number;
  isLive = true;
  /** The number of live responses that have this one as their upstream. */
  downstream = 0;
  older: PendingResponse | null = null;
  newer: PendingResponse | null = null;

  constructor(index: number, nonce: number, request: PendingRequest, usedAtMillis: number) {
    this.index = index;
    this.nonce = nonce;
    this.queue = request.queue;
    this.host = request.host;
    this.requester = request.requester;
    this.reply = request.reply;
    this.origin = request.origin;
    this.upstream = request.upstream;
    this.isSingle = request.isSingle;
    this.usedAtMillis = usedAtMillis;
  }

  /** Stops empty messages from ending the response, at this hop and all previous ones. */
  mayBeEmpty(): void {
    for (let hop: PendingResponse | null = this; hop !== null; hop = hop.upstream) {
      hop.endsByEmpty = false;
    }
  }
}

export interface PendingRequest {
  readonly queue: ResponseQueue;
  readonly host: Account;
  readonly requester: Account;
  readonly reply: string;
  readonly origin: SlotIndex;
  readonly upstream: PendingResponse | null;
  readonly isSingle: boolean;
}

export interface ResponseDeps extends Pick<Host, "clock" | "timers" | "random"> {
  readonly fabric: Fabric;
  readonly interests: InterestFeed;
}

export class PendingResponses {
  readonly #deps: ResponseDeps;
  readonly #onDropped: (response: PendingResponse, reason: DropReason) => void;
  readonly #table: (PendingResponse | null)[] = [];
  readonly #free: number[] = [];
  #count = 0;
  #nonceState: number;
  readonly #closedSlots: Set<SlotIndex> = new Set();
  readonly #lost: LostListeners;
  #isScanWanted = false;
  readonly #scanTimer = new Timer();
  /** The queues whose timer is armed. */
  readonly #armed: Set<ResponseQueue> = new Set();

  constructor(
    deps: ResponseDeps,
    onDropped: (response: PendingResponse, reason: DropReason) => void,
  ) {
    this.#deps = deps;
    this.#onDropped = onDropped;
    this.#nonceState = deps.random.below(0xffffffff) + 1;
    this.#lost = new LostListeners(deps.interests, () => this.#wantScan());
  }

  get count(): number {
    return this.#count;
  }

  /**
   * Whether a request that was made since then has had no response. Pull requests do not count,
   * because they wait by design.
   */
  awaitsFirstResponseSince(sinceMillis: number): boolean {
    for (const { newest } of this.#armed) {
      for (let one = newest; one !== null && one.usedAtMillis >= sinceMillis; one = one.older) {
        if (!one.hasResponse && one.pullPrefix === null) {
          return true;
        }
      }
    }
    return false;
  }

  /** Returns a new prefix for the `_R_` subjects of one account, including the final dot. */
  makePrefix(): string {
    return `${serviceReplyPrefix}${newToken(this.#deps.random, prefixDigits)}.`;
  }

  open(request: PendingRequest): PendingResponse {
    const { queue } = request;
    if (
      queue.oldest !== null &&
      (queue.count >= maxPendingPerExport || this.#count >= maxPending)
    ) {
      this.drop(queue.oldest, "timeout");
    }
    const index = this.#free.pop() ?? this.#table.length;
    const now = this.#deps.clock.monotonicMillis();
    const response = new PendingResponse(index, this.#nextNonce(), request, now);
    this.#table[index] = response;
    this.#count += 1;
    append(queue, response);
    if (!queue.timer.isRunning) {
      this.#arm(queue, queue.thresholdMillis);
    }
    if (request.upstream === null) {
      this.#lost.enter(request.requester);
    } else {
      request.upstream.downstream += 1;
    }
    return response;
  }

  /** The last token of the response's `_R_` subject. */
  token({ index, nonce }: PendingResponse): string {
    return pair(index, pairCount) + pair(index, 1) + pair(nonce, pairCount) + pair(nonce, 1);
  }

  /** Returns a random token that is very unlikely to match any pending response. */
  unusedToken(): string {
    return newToken(this.#deps.random, tokenLength);
  }

  /** Returns the pending response for the token of `length` bytes at `start`, or null. */
  find(bytes: Uint8Array, start: number, length: number): PendingResponse | null {
    if (length !== tokenLength) {
      return null;
    }
    const index = numberAt(bytes, start);
    const response = index < 0 ? null : (this.#table[index] ?? null);
    return response !== null && response.nonce === numberAt(bytes, start + tokenLength / 2)
      ? response
      : null;
  }

  /** Restarts the expiry of a response that was used and stays pending. */
  touch(response: PendingResponse): void {
    if (response.isLive) {
      response.hasResponse = true;
      response.usedAtMillis = this.#deps.clock.monotonicMillis();
      detach(response);
      append(response.queue, response);
    }
  }

  /** Does nothing if the response was already dropped. */
  drop(response: PendingResponse, reason: DropReason): void {
    if (!response.isLive) {
      return;
    }
    response.isLive = false;
    detach(response);
    this.#table[response.index] = null;
    this.#free.push(response.index);
    this.#count -= 1;
    if (this.#count === 0) {
      // Shrink the table, so that scans are short again after a flood.
      this.#table.length = 0;
      this.#free.length = 0;
    }
    if (response.upstream === null) {
      this.#lost.leave(response.requester);
    } else {
      response.upstream.downstream -= 1;
    }
    if (response.downstream > 0) {
      this.#wantScan();
    }
    this.#onDropped(response, reason);
  }

  /** Drops all responses that are awaited in, or destined for, an account that is being removed. */
  dropAccount(account: Account): void {
    for (const response of this.#table) {
      if (response !== null && (response.host === account || response.requester === account)) {
        this.drop(response, "interestLost");
      }
    }
  }

  /**
   * Schedules a check of this connection's requests, which may lose interest when it closes before
   * the end of the turn.
   */
  onSlotClosing(slot: SlotIndex): void {
    if (this.#count > 0) {
      this.#closedSlots.add(slot);
      this.#wantScan();
    }
  }

  /** Schedules a scan for responses that lost interest. */
  #wantScan(): void {
    if (this.#isScanWanted) {
      return;
    }
    this.#isScanWanted = true;
    const { timers } = this.#deps;
    if (this.#table.length > scanLimit) {
      this.#scanTimer.start(timers, busyScanMillis, () => this.#scan());
    } else {
      timers.endOfTurn(() => this.#scan());
    }
  }

  #scan(): void {
    this.#isScanWanted = false;
    for (const response of this.#table) {
      if (response !== null && this.#mayBeUnwanted(response) && !this.#isWanted(response)) {
        this.drop(response, "interestLost");
      }
    }
    this.#closedSlots.clear();
    this.#lost.clear();
  }

  /**
   * A requester that has not subscribed yet may still do so. Only interest that was lost is a
   * reason to check.
   */
  #mayBeUnwanted({ upstream, origin, requester, reply }: PendingResponse): boolean {
    return upstream !== null || this.#closedSlots.has(origin) || this.#lost.has(requester, reply);
  }

  /**
   * If the account maps the reply subject, the interest is on another subject, so such responses
   * stay until they expire.
   */
  #isWanted({ upstream, requester, reply }: PendingResponse): boolean {
    if (upstream !== null) {
      return upstream.isLive;
    }
    return requester.mappings.maps(reply) || this.#deps.fabric.hasInterest(requester.index, reply);
  }

  /** Cancels all timers. Responses that are still pending are not reported as dropped. */
  stop(): void {
    for (const queue of this.#armed) {
      queue.timer.stop();
    }
    this.#armed.clear();
    this.#scanTimer.stop();
  }

  #arm(queue: ResponseQueue, millis: number): void {
    queue.timer.start(this.#deps.timers, millis, () => this.#expire(queue));
    this.#armed.add(queue);
  }

  #expire(queue: ResponseQueue): void {
    this.#armed.delete(queue);
    const now = this.#deps.clock.monotonicMillis();
    while (queue.oldest !== null) {
      const left = queue.oldest.usedAtMillis + queue.thresholdMillis - now;
      if (left > 0) {
        this.#arm(queue, left);
        return;
      }
      this.drop(queue.oldest, "timeout");
    }
  }

  /**
   * Returns a four-digit xorshift random number. Reply subjects need not be secret, only unlikely
   * to collide.
   */
  #nextNonce(): number {
    let state = this.#nonceState;
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    this.#nonceState = state;
    return (state >>> 0) % (pairCount * pairCount);
  }
}

function makePairs(): readonly string[] {
  return Array.from(
    { length: pairCount },
    (_, number) => base62.charAt(Math.floor(number / base)) + base62.charAt(number % base),
  );
}

/**
 * Returns two digits of a number: the low ones if `by` is 1, the high ones if it is `pairCount`.
 */
function pair(number: number, by: number): string {
  pairs ??= makePairs();
  const text = pairs[Math.floor(number / by) % pairCount];
  assert(text !== undefined, "the digit pair table has no entry for this remainder");
  return text;
}

/** Parses four base-62 digits. Returns -1 if one is invalid. */
function numberAt(bytes: Uint8Array, start: number): number {
  let number = 0;
  for (let at = start; at < start + tokenLength / 2; at++) {
    const value = digitValues[bytes[at] ?? 0] ?? noDigit;
    if (value === noDigit) {
      return -1;
    }
    number = number * base + value;
  }
  return number;
}

function append(queue: ResponseQueue, response: PendingResponse): void {
  response.older = queue.newest;
  response.newer = null;
  if (queue.newest === null) {
    queue.oldest = response;
  } else {
    queue.newest.newer = response;
  }
  queue.newest = response;
  queue.count += 1;
}

function detach(response: PendingResponse): void {
  const { queue, older, newer } = response;
  if (older === null) {
    queue.oldest = newer;
  } else {
    older.newer = newer;
  }
  if (newer === null) {
    queue.newest = older;
  } else {
    newer.older = older;
  }
  // Clear the links, or one old response that is still referenced would keep all later ones in
  // memory.
  response.older = null;
  response.newer = null;
  queue.count -= 1;
}

/**
 * Tracks, per account, the reply subjects that recently lost a subscriber. It watches the interest
 * feed only for accounts with pending responses.
 */
class LostListeners {
  readonly #feed: InterestFeed;
  readonly #onLost: () => void;
  readonly #awaiting: Map<Account, Awaiting> = new Map();
  readonly #lost: Map<Account, Lost> = new Map();
  #isAnywhere = false;

  /** `onLost` is called whenever interest is lost. */
  constructor(feed: InterestFeed, onLost: () => void) {
    this.#feed = feed;
    this.#onLost = onLost;
  }

  /** Counts one more pending response destined for the account. */
  enter(account: Account): void {
    const awaiting = this.#awaiting.get(account);
    if (awaiting !== undefined) {
      awaiting.count += 1;
      return;
    }
    const feed = this.#feed.watch(account.index, (change) => this.#changed(account, change));
    this.#awaiting.set(account, { count: 1, feed });
  }

  leave(account: Account): void {
    const awaiting = this.#awaiting.get(account);
    if (awaiting !== undefined) {
      awaiting.count -= 1;
      if (awaiting.count === 0) {
        awaiting.feed[Symbol.dispose]();
        this.#awaiting.delete(account);
      }
    }
  }

  /** Whether a subscription that matched this reply subject was removed. Others may remain. */
  has(account: Account, reply: string): boolean {
    const lost = this.#lost.get(account);
    return (
      this.#isAnywhere ||
      (lost !== undefined &&
        (lost.subjects.has(reply) ||
          lost.patternCount > maxPatterns ||
          (lost.patternCount > 0 && lost.patterns.match(reply).length > 0)))
    );
  }

  clear(): void {
    this.#lost.clear();
    this.#isAnywhere = false;
  }

  #changed(account: Account, { subject, weight, isIncomplete }: InterestChange): void {
    if (isIncomplete) {
      this.#isAnywhere = true;
    } else if (weight > 0) {
      return;
    } else {
      this.#add(account, subject);
    }
    this.#onLost();
  }

  #add(account: Account, subject: string): void {
    const lost = this.#lost.get(account) ?? {
      subjects: new Set(),
      patterns: new PatternTrie(),
      patternCount: 0,
    };
    this.#lost.set(account, lost);
    if (!hasWildcard(subject)) {
      lost.subjects.add(subject);
    } else if (++lost.patternCount <= maxPatterns) {
      lost.patterns.add(subject, true);
    }
  }
}
