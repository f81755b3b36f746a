// Keeps the pull requests that cannot be served yet after a server has failed or begun to stop:
// their entry server may still correct them, or their client is reconnecting or still connected to
// a silent server. A request returns to the queue when its time has come and its reply subject has
// a subscriber.

import { assert } from "../../../../base/assert.ts";
import { backoffMillis } from "../../../../base/backoff.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import { OneShotTimer } from "../../../consumer/one-shot-timer.ts";
import type { PullRequest } from "../../../consumer/receive/pull-request.ts";
import {
  maxOrphanMillis,
  maxParkedPollMillis,
  maxReconnectMillis,
  minParkedPollMillis,
} from "../../timing.ts";

/** An "answered" request has got a status at its return address. */
export type ParkOutcome = "reachable" | "answered" | "abandoned";

export interface ParkListener {
  /** The request is no longer parked. The listener must queue or close it. */
  onUnparked(request: PullRequest, outcome: ParkOutcome): void;
}

interface Parked {
  readonly requests: PullRequest[];
  readonly wakeAt: number;
  abandonAt: number;
}

export class ParkedPulls {
  size = 0;
  /** When a request last had a subscriber behind a quiet link. That keeps its consumer active. */
  subscribedAt: number = Number.NEGATIVE_INFINITY;
  readonly #core: ConsumerCore;
  readonly #listener: ParkListener;
  readonly #timer: OneShotTimer;
  readonly #byReply: Map<string, Parked> = new Map();

  constructor(core: ConsumerCore, listener: ParkListener) {
    this.#core = core;
    this.#listener = listener;
    this.#timer = new OneShotTimer(core.deps);
  }

  get all(): Iterable<PullRequest> {
    return this.#byReply.values().flatMap(({ requests }) => requests);
  }

  add(request: PullRequest, waitMillis: number): void {
    const wakeAt = this.#core.now + waitMillis;
    const abandonAt = wakeAt + maxReconnectMillis;
    const parked = this.#byReply.get(request.reply) ?? { requests: [], wakeAt, abandonAt };
    request.enter("parked");
    parked.requests.push(request);
    this.#byReply.set(request.reply, parked);
    this.size++;
    if (wakeAt < this.#timer.due) {
      this.#timer.at(wakeAt, () => this.#poll(0));
    }
  }

  /** Whether a delivery would reach the reply subject's subscriber now. */
  isReachable(reply: string): boolean {
    const client = this.#core.accountClient;
    return (
      client.hasInterest(reply) &&
      !client.isOnStandby?.(reply) &&
      !client.isBehindQuietLink?.(reply)
    );
  }

  find(reply: string): readonly PullRequest[] | undefined {
    return this.#byReply.get(reply)?.requests;
  }

  remove(request: PullRequest): void {
    const requests = this.#byReply.get(request.reply)?.requests ?? [];
    const at = requests.lastIndexOf(request);
    assert(at !== -1, "a parked pull request is listed under its reply subject");
    request.leave("parked");
    requests.splice(at, 1);
    this.size--;
    if (requests.length === 0) {
      this.#byReply.delete(request.reply);
    }
  }

  take(reply: string): readonly PullRequest[] {
    const requests = this.#byReply.get(reply)?.requests ?? [];
    this.#byReply.delete(reply);
    this.size -= requests.length;
    for (const request of requests) {
      request.leave("parked");
    }
    return requests;
  }

  takeAll(): readonly PullRequest[] {
    return [...this.#byReply.keys()].flatMap((reply) => this.take(reply));
  }

  #poll(attempt: number): void {
    for (const [reply, parked] of this.#byReply) {
      const outcome = this.#settle(reply, parked);
      if (outcome !== null) {
        for (const request of this.take(reply)) {
          this.#listener.onUnparked(request, outcome);
        }
      }
    }
    assert(this.size >= this.#byReply.size, "every parked reply subject has a request");
    if (this.size > 0) {
      const waitMillis = backoffMillis(minParkedPollMillis, maxParkedPollMillis, attempt);
      this.#timer.at(this.#core.now + waitMillis, () => this.#poll(attempt + 1));
    }
  }

  /** Returns null if the requests stay parked. */
  #settle(reply: string, parked: Parked): ParkOutcome | null {
    const { accountClient, now, deps } = this.#core;
    const { account, pullCluster } = deps.stream;
    const { wakeAt, requests } = parked;
    if (now < wakeAt) {
      return null;
    }
    if (accountClient.isBehindQuietLink?.(reply)) {
      // Deliveries to a dead host would keep jobs from the other workers. Its clients need minutes
      // to notice and reconnect.
      const expiresAt = requests.reduce((max, one) => Math.max(max, one.expiresAt), wakeAt);
      parked.abandonAt = Math.min(expiresAt + maxReconnectMillis, wakeAt + maxOrphanMillis);
      this.subscribedAt = now;
    } else if (this.isReachable(reply)) {
      return "reachable";
    } else if (requests[0] && pullCluster?.endAtReturnAddress(account, requests[0].state)) {
      return "answered";
    }
    return now >= parked.abandonAt ? "abandoned" : null;
  }

  stop(): void {
    this.#timer.stop();
  }
}
