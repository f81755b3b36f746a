// Remembers the pull requests that this server has forwarded to a stream's leader, so that it can end them if that leader fails.
// It does not see their deliveries, so some of them are already complete. Clients tolerate a status for those.

import type { InternalClient } from "../../broker/internal-client.ts";
import {
  PullRequestReader,
  type PullSpec,
  repeatedPull,
} from "../consumer/receive/pull-request.ts";
import { endOfRequest } from "../consumer/receive/status-headers.ts";
import type { HoldingDeps } from "./holding-deps.ts";

/** Per stream. The oldest requests are forgotten first. */
const maxForwardedPulls = 131_072;
/** The forwarded pull requests of one stream that are ended in one turn. */
const maxExpiredPerTurn = 1024;
/** A client that gives each request its own reply subject under one wildcard has only its latest requests ended. */
const maxPullsPerWildcard = 8;
const minPrunedPulls = 64;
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
      this.#pulls = new Map(this.#waiting(nowMillis));
      this.#pruneAt = Math.max(minPrunedPulls, 2 * this.#pulls.size);
    }
  }

  /** Removes and returns the requests whose reply subjects have subscription interest now. */
  takeReachable(): ForwardedPulls {
    const taken = new ForwardedPulls(this.#client);
    for (const [reply, pull] of this.#pulls) {
      if (this.#client.hasInterest(reply)) {
        this.#pulls.delete(reply);
        taken.#pulls.set(reply, pull);
      }
    }
    return taken;
  }

  /**
   * Ends the requests as if they had expired, after which clients pull again at once. A request for one message is repeated instead, if
   * `unanswered` has its subject under its reply subject.
   */
  expire(
    nowMillis: number,
    { clock, timers, clientOf }: HoldingDeps,
    account: string,
    unanswered: ReadonlyMap<string, string> = new Map(),
  ): void {
    const waiting = this.#waiting(nowMillis);
    this.#pulls = new Map();
    const expireFrom = (first: number): void => {
      const end = first + maxExpiredPerTurn;
      for (const [reply, { wanted, sinceMillis }] of waiting.slice(first, end)) {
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
      }
      if (end < waiting.length) {
        // The account may be closed meanwhile.
        timers.after(0, () => clientOf(account) === this.#client && expireFrom(end));
      }
    };
    expireFrom(0);
  }

  /** The requests that may still wait, oldest first. */
  #waiting(nowMillis: number): readonly (readonly [string, Pull])[] {
    const counts: Map<string, number> = new Map();
    const isLatest = (reply: string): boolean => {
      const inbox = reply.slice(0, reply.lastIndexOf(".") + 1);
      const count = (counts.get(inbox) ?? 0) + 1;
      counts.set(inbox, count);
      return count <= maxPullsPerWildcard;
    };
    const client = this.#client;
    const isWaiting = ([reply, { wanted, sinceMillis }]: readonly [string, Pull]): boolean => {
      const isEndless = wanted.expiresMillis === 0 && !wanted.noWait;
      const isLive = isEndless || nowMillis < sinceMillis + wanted.expiresMillis + graceMillis;
      return (
        isLive && (client.hasListener(reply) || (client.hasInterest(reply) && isLatest(reply)))
      );
    };
    return [...this.#pulls]
      .reverse()
      .filter(isWaiting)
      .slice(0, maxForwardedPulls / 2)
      .reverse();
  }
}
