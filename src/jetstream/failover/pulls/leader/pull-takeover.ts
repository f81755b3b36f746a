// Continues a consumer's pull requests on a new leader. Up to three servers send their view of the
// same request, in any order, and this file merges them by reply subject so that the request is
// served once.

import { unreachable } from "../../../../base/assert.ts";
import { utf8Bytes } from "../../../../base/text.ts";
import { hasReturnAddress } from "../../../../broker/imports/return-address.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { WaitingPulls } from "../../../consumer/failover-hooks.ts";
import { PullRequest } from "../../../consumer/receive/pull-request.ts";
import {
  noEntry,
  type OpenPull,
  ownEntry,
  type PullOrigin,
  unknownEntry,
  unknownOrigin,
} from "../../../stream/receiver-state.ts";
import {
  farPullSettleMillis,
  maxLateStatusMillis,
  maxOrphanMillis,
  resumeBurstMillis,
} from "../../timing.ts";
import type { ResumedTally, Resumption } from "../resumed-pull.ts";
import { ContinuedReplies } from "./continued-replies.ts";
import type { InboxRequests } from "./inbox-requests.ts";
import type { ParkedPulls } from "./parked-pulls.ts";
import { applyTally } from "./tally-correction.ts";

export interface PullTakeoverDeps {
  readonly core: ConsumerCore;
  readonly receiver: Pick<WaitingPulls, "enqueue" | "dequeue" | "close">;
  /**
   * `parked` and `inboxes` are created on first use, because a leader may take over very many idle
   * consumers.
   */
  readonly parked: () => ParkedPulls;
  readonly inboxes: () => InboxRequests;
  /**
   * How long a copy is parked so that a better view can replace it. It is 0 after a handover, whose
   * copies are exact.
   */
  readonly settleMillis: number;
}

/**
 * The views of a request, best first:
 *
 * - The entry server ("entry") knows what the client has received. Its requests replace those that
 *   its tally counts, and are served at once.
 * - The former leader ("leader") knows what it has sent. Its requests replace the parked ones, and
 *   are served after `settleMillis`.
 * - This replica (`inherit`) knows the last report. Its requests replace nothing, and are served
 *   after `settleMillis`.
 *
 * A "late" request was never reported or tallied, so it replaces nothing and is served at once.
 *
 * For a request from another server, call `isOutdated`, `replaceOlder` and `resume` in that order.
 */
export class PullTakeover {
  readonly continued: ContinuedReplies;
  readonly #deps: PullTakeoverDeps;

  constructor(deps: PullTakeoverDeps) {
    this.#deps = deps;
    this.continued = new ContinuedReplies(deps.core);
  }

  /**
   * Continues a request from this replica's copy. One that has just expired is continued too, so
   * that its client gets a status.
   */
  inherit(pull: OpenPull): void {
    const { core, settleMillis } = this.#deps;
    const { now } = core;
    if (now >= pull.expiresAt + maxLateStatusMillis) {
      return;
    }
    const request = requestFrom(pull, now);
    this.#addCopy(request, pull.origin);
    const isFar =
      settleMillis > 0 && core.accountClient.locateInbox?.(pull.reply).includes("gateway");
    this.#place(request, settleMillis + (isFar ? farPullSettleMillis : 0));
  }

  /** Whether this leader has a better view of the request, or has already begun to serve it. */
  isOutdated(reply: string, { source, term, isRepeated }: Resumption): boolean {
    switch (source) {
      case "entry":
        return false;
      case "leader": {
        const parked = this.#deps.parked().find(reply) ?? [];
        return (
          parked.some(({ history }) => history === "resumed") ||
          this.continued.isOutdated(reply, term)
        );
      }
      case "late":
        // The former leader has passed on the original of a request that its sender has repeated.
        return !isRepeated && this.continued.wasRepeated(reply);
      default:
        return unreachable(source);
    }
  }

  /** Removes the worse views of the request. */
  replaceOlder(request: PullRequest, resumption: Resumption): void {
    const { source, isFirst, isRepeated } = resumption;
    if (source === "entry") {
      this.#replaceTallied(request, resumption);
    } else if (source === "leader" && isFirst) {
      this.#replaceParked(request);
    } else if (source === "late" && isRepeated) {
      this.continued.addRepeated(request.reply);
    }
  }

  /** Whether `resume` would park the request instead of queueing it. */
  wouldPark(reply: string, { source }: Resumption): boolean {
    return source === "leader" || !this.#deps.parked().isReachable(reply);
  }

  /** Queues or parks a request that the consumer has admitted. */
  resume(request: PullRequest, { source, origin, tally, leftMillis }: Resumption): void {
    // The body may state a later expiry, because a valid request must last for two heartbeats.
    request.expiresAt = Math.min(request.expiresAt, this.#deps.core.now + leftMillis);
    if (source === "entry") {
      this.#addResumed(request, tally);
    } else {
      this.#addCopy(request, origin ?? unknownOrigin);
    }
    this.#place(request, source === "leader" ? this.#correctionMillis : 0);
  }

  /**
   * Records that this leader has begun to serve the reply subject. Its successors need to know that
   * only after a failure.
   */
  onContinued(reply: string): void {
    this.continued.add(reply, this.#deps.settleMillis > 0 ? maxOrphanMillis : 0);
  }

  /**
   * A stopping entry server has sent the final status of a request that came through a service
   * import.
   */
  onEndedByEntry(reply: string): void {
    // The reply subject of an import belongs to one request, which must not get a second status.
    if (hasReturnAddress(reply)) {
      for (const request of this.#deps.inboxes().openOf(reply)) {
        this.#deps.receiver.close(request);
      }
    }
  }

  #replaceParked(request: PullRequest): void {
    const parked = this.#deps.parked().take(request.reply);
    takeOverPin(request, parked);
    for (const copy of parked) {
      this.#deps.receiver.close(copy);
    }
  }

  /** Replaces the requests that an entry server has counted, apart from what its tally lacks. */
  #replaceTallied(request: PullRequest, resumption: Resumption): void {
    const { receiver, settleMillis } = this.#deps;
    const { tally, isIdle } = resumption;
    const { kept, replaced } = applyTally(this.#replaceableBy(request.reply, resumption), request, {
      tally: tally && { ...tally, entry: this.#localNameOf(tally.entry) },
      isIdle,
      settleMillis,
    });
    takeOverPin(request, [...kept, ...replaced]);
    for (const copy of replaced) {
      receiver.close(copy);
    }
    for (const copy of kept) {
      receiver.dequeue(copy);
      copy.becomeCopy();
      this.#place(copy, this.#correctionMillis);
    }
  }

  /**
   * A tally describes all resumed requests of its reply subject, so the first of them makes the
   * whole correction.
   */
  #replaceableBy(reply: string, { isFirst, isIdle, tally }: Resumption): readonly PullRequest[] {
    const inboxes = this.#deps.inboxes();
    if (isFirst) {
      return inboxes.openOf(reply);
    }
    // Without a tally, each request of an idle inbox replaces its own share of the copies.
    if (tally === null && isIdle) {
      return inboxes.openOf(reply).filter(({ isCopy }) => isCopy);
    }
    return [];
  }

  #addResumed(request: PullRequest, tally: ResumedTally | null): void {
    const inboxes = this.#deps.inboxes();
    request.becomeResumed();
    if (tally === null) {
      inboxes.add(request, unknownEntry);
    } else if (tally.hasMoved) {
      // The entry server drops this tally. After the next failure, the earlier `sinceAt` shows that
      // the tally of the client's new server is incomplete.
      inboxes.add(request, noEntry);
      request.origin = {
        ...request.origin,
        sinceAt: Math.min(request.origin.sinceAt, tally.sinceAt),
      };
    } else {
      inboxes.add(request, this.#localNameOf(tally.entry));
    }
  }

  #addCopy(request: PullRequest, origin: PullOrigin): void {
    request.becomeCopy();
    this.#deps.inboxes().adopt(request, { ...origin, entry: this.#localNameOf(origin.entry) });
  }

  /** Queues the request, or parks it for `waitMillis` and then until its client is reachable. */
  #place(request: PullRequest, waitMillis: number): void {
    const { core, receiver, parked } = this.#deps;
    core.deps.reporter?.changed(request, true);
    if (waitMillis === 0 && parked().isReachable(request.reply)) {
      this.onContinued(request.reply);
      receiver.enqueue(request);
    } else {
      parked().add(request, waitMillis);
    }
  }

  /** Even after a handover, a copy waits for the other requests that the same server is sending. */
  get #correctionMillis(): number {
    return Math.max(this.#deps.settleMillis, resumeBurstMillis);
  }

  /** Returns `ownEntry` if this leader is itself the entry server, and otherwise `entry`. */
  #localNameOf(entry: string): string {
    return entry === this.#deps.core.deps.stream.pullCluster?.serverId ? ownEntry : entry;
  }
}

function requestFrom(pull: OpenPull, now: number): PullRequest {
  const { consumer, reply } = pull;
  const request = new PullRequest(
    consumer,
    utf8Bytes(reply),
    reply,
    { ...pull, expiresMillis: 0 },
    now,
  );
  request.expiresAt = pull.expiresAt;
  request.heartbeatAt = pull.heartbeatAt;
  request.delivered = pull.delivered;
  return request;
}

/**
 * Copies the pin ID from an older view, because the server that resumed the request may not know
 * it.
 */
function takeOverPin(request: PullRequest, older: readonly PullRequest[]): void {
  if (request.pinId === "") {
    request.pinId = older.find(({ pinId }) => pinId !== "")?.pinId ?? "";
  }
}
