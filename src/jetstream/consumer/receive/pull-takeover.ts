// Continues a consumer's pull requests on a new leader. It merges the copies that it has from the previous leader with the requests that
// other servers resume, so that each is served once.

import { byteTextBytes } from "../../../base/byte-text.ts";
import { hasReturnAddress } from "../../../broker/imports/return-address.ts";
import {
  type ContinuedReply,
  maxOrphanMillis,
  type OpenPull,
} from "../../stream/receiver-state.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import type { ParkedPulls } from "./parked-pulls.ts";
import { PullRequest } from "./pull-queue.ts";
import type { Resumption } from "./resumed-pull.ts";

/** A new leader sends the status of an inherited pull request that expired up to this long ago. Its client has given up after that. */
export const maxLateStatusMillis = 5000;
/** The requests that one server resumes arrive within this time. */
const burstMillis = 20;

export interface TakeoverTarget {
  readonly parked: ParkedPulls;
  readonly queued: Iterable<PullRequest>;
  enqueue(request: PullRequest): void;
  /** Ends the request without a status. */
  close(request: PullRequest): void;
}

export class PullTakeover {
  readonly #core: ConsumerCore;
  readonly #target: TakeoverTarget;
  readonly #settleMillis: number;
  /** The reply subjects whose requests have continued on this leader, or on one that handed over to it. A former leader's knowledge of them is outdated. */
  readonly #continued: Map<string, ContinuedReply> = new Map();
  /** The queue by reply subject, for one burst of resumed requests. */
  #index: Map<string, PullRequest[]> | null = null;

  constructor(core: ConsumerCore, target: TakeoverTarget, settleMillis: number) {
    this.#core = core;
    this.#target = target;
    this.#settleMillis = settleMillis;
  }

  inherit(pull: OpenPull): void {
    const { now } = this.#core;
    if (now < pull.expiresAt + maxLateStatusMillis) {
      const wanted = { ...pull, expiresMillis: 0 };
      const request = new PullRequest(
        pull.consumer,
        byteTextBytes(pull.reply),
        pull.reply,
        wanted,
        now,
      );
      request.expiresAt = pull.expiresAt;
      request.heartbeatAt = pull.heartbeatAt;
      request.delivered = pull.delivered;
      this.#add(request, this.#settleMillis);
    }
  }

  /** Removes the requests that a resumed one replaces. Returns false if that one is outdated itself. */
  prepare(request: PullRequest, { source, isFirst, leftMillis }: Resumption): boolean {
    const { reply } = request;
    if (source === "leader" && this.#continued.has(reply)) {
      return false;
    }
    request.expiresAt = Math.min(request.expiresAt, this.#core.now + leftMillis);
    if (isFirst) {
      const queued = source === "entry" ? this.#queuedFor(reply) : [];
      for (const replaced of [...this.#target.parked.take(reply), ...queued]) {
        // The entry server does not know that the request was pinned.
        request.pinId ||= replaced.pinId;
        this.#target.close(replaced);
      }
    }
    return true;
  }

  resume(request: PullRequest, { source }: Resumption): void {
    this.#add(request, source === "leader" ? Math.max(this.#settleMillis, burstMillis) : 0);
  }

  /** The client did not return in time. It may be connected to a former leader that is still cut off. */
  onAbandoned({ reply }: PullRequest): void {
    this.#continued.delete(reply);
  }

  onContinued({ reply }: PullRequest): void {
    const leftMillis = this.#settleMillis > 0 ? maxOrphanMillis : 0;
    if (!this.#continued.has(reply)) {
      this.noteContinued({ reply, untilMillis: this.#core.now + leftMillis });
    }
  }

  noteContinued(one: ContinuedReply): void {
    if (this.#continued.size < this.#core.config.maxWaiting || this.#continued.has(one.reply)) {
      this.#continued.set(one.reply, one);
    }
  }

  /** The reply subjects that the next leader must also know. */
  get continued(): readonly ContinuedReply[] {
    const { now } = this.#core;
    return [...this.#continued.values()].filter(({ untilMillis }) => now < untilMillis);
  }

  onEndedByEntry(reply: string): void {
    // Such a subject belongs to one request, which must not get a second status.
    if (hasReturnAddress(reply)) {
      for (const request of [...this.#target.parked.take(reply), ...this.#queuedFor(reply)]) {
        this.#target.close(request);
      }
    }
  }

  #add(request: PullRequest, waitMillis: number): void {
    const { accountClient, deps } = this.#core;
    request.isInherited = true;
    deps.reporter?.changed(request, true);
    if (waitMillis === 0 && accountClient.hasInterest(request.reply)) {
      this.onContinued(request);
      this.#target.enqueue(request);
    } else {
      this.#target.parked.add(request, waitMillis);
    }
  }

  #queuedFor(reply: string): readonly PullRequest[] {
    if (this.#index === null) {
      this.#index = Map.groupBy(this.#target.queued, (request) => request.reply);
      new OneShotTimer(this.#core.deps).after(burstMillis, () => {
        this.#index = null;
      });
    }
    return this.#index.get(reply)?.filter(({ isQueued }) => isQueued) ?? [];
  }
}
