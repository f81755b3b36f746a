// Remembers the pull requests that this server has forwarded to a stream's leader, so that it can end them if that leader fails.
// It does not see their deliveries, so some of them are already complete. Clients tolerate a status for those.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import {
  PullRequestReader,
  type PullSpec,
  repeatedPull,
} from "../consumer/receive/pull-request.ts";
import { endOfRequest } from "../consumer/receive/status-headers.ts";
import type { HoldingDeps } from "./holding-deps.ts";

/** Per stream. A sweep begins at this size at the latest, and keeps at most the newer half. */
const maxForwardedPulls = 131_072;
/** The forwarded pull requests of one stream that are checked, and that are ended, in one turn. */
const maxExpiredPerTurn = 1024;
/** A client that gives each request its own reply subject under one wildcard has only its latest requests ended. */
const maxPullsPerWildcard = 8;
const minPrunedPulls = 64;
/** While a sweep runs, each new request checks this many. */
const sweptPerPull = 4;
/** A request may have waited this long before it reached the leader. */
const graceMillis = 1000;

const reader: PullRequestReader = new PullRequestReader();

interface Pull {
  readonly wanted: PullSpec;
  readonly sinceMillis: number;
}

export class ForwardedPulls {
  readonly #client: InternalClient;
  /** By reply subject, oldest first. */
  #pulls: Map<string, Pull> = new Map();
  #pruneAt = minPrunedPulls;
  #sweeping: Gradual<void> | null = null;
  /** True while `expireReachable` is looking for the requests to end. */
  #isSorting = false;

  constructor(client: InternalClient) {
    this.#client = client;
  }

  /** The request's body is the given range of `bytes`. */
  add(reply: string, bytes: Uint8Array, start: number, length: number, nowMillis: number): void {
    const parsed = reader.read(bytes, start, length);
    if (reply === "" || !parsed.ok) {
      return;
    }
    this.#pulls.delete(reply);
    this.#pulls.set(reply, { wanted: parsed.value, sinceMillis: nowMillis });
    if (this.#pulls.size >= this.#pruneAt) {
      this.#sweeping ??= this.#sweep(this.#pulls, nowMillis, sweptPerPull);
    }
    if (this.#sweeping?.next().done === true) {
      this.#sweeping = null;
      this.#pruneAt = Math.max(minPrunedPulls, 2 * this.#pulls.size);
    }
  }

  /** Like `expire`, but keeps the requests whose reply subjects have no subscription interest yet. */
  expireReachable(nowMillis: number, deps: HoldingDeps, account: string): void {
    if (!this.#isSorting) {
      this.#run(this.#expireReachable(nowMillis, deps.clock), deps, account);
    }
  }

  *#expireReachable(nowMillis: number, clock: HoldingDeps["clock"]): Gradual<void> {
    const taken = new Map<string, Pull>();
    const pulls = this.#pulls;
    this.#isSorting = true;
    yield* forEachInBatches(pulls, maxExpiredPerTurn, ([reply, pull]) => {
      if (this.#client.hasInterest(reply)) {
        pulls.delete(reply);
        taken.set(reply, pull);
      }
    });
    this.#isSorting = false;
    yield* this.#expire(taken, nowMillis, clock, new Map());
  }

  /**
   * Ends the requests as if they had expired, after which clients pull again at once. A request for one message is repeated instead, if
   * `unanswered` has its subject under its reply subject.
   */
  expire(
    nowMillis: number,
    deps: HoldingDeps,
    account: string,
    unanswered: ReadonlyMap<string, string> = new Map(),
  ): void {
    const steps = this.#expire(this.#pulls, nowMillis, deps.clock, unanswered);
    this.#pulls = new Map();
    this.#sweeping = null;
    this.#run(steps, deps, account);
  }

  #run(steps: Gradual<void>, { timers, clientOf }: HoldingDeps, account: string): void {
    const step = (): void => {
      if (steps.next().done !== true) {
        // The account may be closed meanwhile.
        timers.after(0, () => clientOf(account) === this.#client && step());
      }
    };
    step();
  }

  *#expire(
    pulls: Map<string, Pull>,
    nowMillis: number,
    clock: HoldingDeps["clock"],
    unanswered: ReadonlyMap<string, string>,
  ): Gradual<void> {
    yield* this.#sweep(pulls, nowMillis, maxExpiredPerTurn);
    let ended = 0;
    for (const [reply, { wanted, sinceMillis }] of pulls) {
      const subject = unanswered.get(reply);
      const body = repeatedPull(
        wanted,
        sinceMillis + wanted.expiresMillis - clock.monotonicMillis(),
      );
      if (
        subject === undefined ||
        body === null ||
        this.#client.publish(subject, body, { reply }) === 0
      ) {
        const headers = endOfRequest("408 Request Timeout", wanted.batch, wanted.maxBytes);
        this.#client.publish(reply, "", { headers });
      }
      if (++ended % maxExpiredPerTurn === 0) {
        yield;
      }
    }
  }

  /** Deletes the requests that no longer wait. Requests may be added and removed between its steps. */
  *#sweep(pulls: Map<string, Pull>, nowMillis: number, perStep: number): Gradual<void> {
    const latest: Map<string, [string, Pull][]> = new Map();
    let checked = 0;
    for (const entry of pulls) {
      const [reply, { wanted, sinceMillis }] = entry;
      const isEndless = wanted.expiresMillis === 0 && !wanted.noWait;
      const isLive = isEndless || nowMillis < sinceMillis + wanted.expiresMillis + graceMillis;
      const hasListener = isLive && this.#client.hasListener(reply);
      if (!isLive || !(hasListener || this.#client.hasInterest(reply))) {
        pulls.delete(reply);
      } else if (!hasListener) {
        keepLatest(pulls, latest, entry);
      }
      if (++checked % perStep === 0) {
        yield;
      }
    }
    for (const reply of pulls.keys()) {
      if (pulls.size <= maxForwardedPulls / 2) {
        return;
      }
      pulls.delete(reply);
      if (++checked % perStep === 0) {
        yield;
      }
    }
  }
}

/** Adds a request to the latest ones of its wildcard, and deletes the one that it displaces unless that was renewed meanwhile. */
function keepLatest(
  pulls: Map<string, Pull>,
  latest: Map<string, [string, Pull][]>,
  entry: [string, Pull],
): void {
  const inbox = entry[0].slice(0, entry[0].lastIndexOf(".") + 1);
  const kept = (latest.get(inbox) ?? []).filter(([reply, pull]) => pulls.get(reply) === pull);
  latest.set(inbox, kept);
  const displaced = kept.push(entry) > maxPullsPerWildcard ? kept.shift() : undefined;
  if (displaced !== undefined) {
    pulls.delete(displaced[0]);
  }
}
