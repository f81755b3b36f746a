// Keeps a replica's copy of the receiver state that the stream's leader reports. The replica
// continues from it if it becomes the leader.

import type { ReplicaGroup } from "../../../../replication/replica-group.ts";
import type { Inheritance, OpenPull, ReceiverState } from "../../../stream/receiver-state.ts";
import { minCheckpointedPullMillis, minPullSettleMillis } from "../../timing.ts";
import { type CopyPart, type CopyRequest, encodeReport, type Report } from "./receiver-report.ts";

/**
 * A copy is "incomplete" until a listing of the whole state begins, and again after a missed
 * report. It is "final" after the last report of a handover, and otherwise "complete", which means
 * that it lacks only what the leader has not reported yet.
 */
type Quality = "incomplete" | "complete" | "final";

export class ReceiverCopy {
  /** By report id, in the order of the leader's queues. */
  readonly #states: Map<number, ReceiverState> = new Map();
  #term = 0;
  #serial = 0;
  #quality: Quality = "incomplete";
  /** False for the copy of another replica, to which late reports cannot be applied. */
  #hasReportIds = true;
  /**
   * The result of `longPulls`, and the highest report id that it has seen. Ids grow within a term.
   */
  #longPulls: readonly OpenPull[] = [];
  #seenId = 0;
  #isReviewDue = false;

  apply({ term, serial, isFirst, isFinal, changes }: Report): void {
    if (term < this.#term || (term === this.#term && serial <= this.#serial)) {
      return;
    }
    if (term === this.#term && !(this.#hasReportIds || isFirst)) {
      return;
    }
    const isNext = term === this.#term && serial === this.#serial + 1;
    this.#hasReportIds = true;
    if (isFirst || !isNext) {
      // A listing replaces all states, and a lost report may have ended any of them.
      this.#states.clear();
    }
    const isComplete = isFirst || (isNext && this.#quality !== "incomplete");
    if (isComplete) {
      this.#quality = isFinal ? "final" : "complete";
    } else {
      this.#quality = "incomplete";
    }
    this.#isReviewDue = true;
    this.#term = term;
    this.#serial = serial;
    for (const { id, state } of changes) {
      if (state === null) {
        this.#states.delete(id);
      } else {
        this.#states.set(id, state);
      }
    }
  }

  get request(): CopyRequest {
    return {
      kind: "copyRequest",
      term: this.#term,
      serial: this.#serial,
      isComplete: this.#quality !== "incomplete",
    };
  }

  /** The response to a new leader's request, in one part. */
  responseTo(request: CopyRequest, leaderTerm: number): CopyPart {
    const { term, serial, isComplete } = this.request;
    const states =
      isComplete && improves({ term, serial }, request) ? [...this.#states.values()] : null;
    const isFinal = this.#quality === "final";
    return {
      kind: "copy",
      term,
      serial,
      isFinal,
      leaderTerm,
      total: states?.length ?? null,
      states: states ?? [],
    };
  }

  /** Takes another replica's whole copy, unless this one has become as good meanwhile. */
  replace({ term, serial, isFinal, states }: CopyPart): void {
    if (improves({ term, serial }, this.request)) {
      this.#states.clear();
      this.restore(states);
      this.#term = term;
      this.#serial = serial;
      this.#quality = isFinal ? "final" : "complete";
      this.#hasReportIds = false;
    }
  }

  /** Adds states from before a crash. The first report replaces them. */
  restore(states: readonly ReceiverState[]): void {
    for (const state of states) {
      // Report ids are positive, so these keys cannot collide with them.
      this.#states.set(-this.#states.size, state);
    }
    this.#isReviewDue = true;
  }

  /**
   * The requests that have no expiry, or that were open at the last call and do not expire soon. A
   * busy consumer's other requests would have ended before they were written. Returns the same
   * array while they are unchanged.
   */
  longPulls(nowMillis: number): readonly OpenPull[] {
    if (!this.#isReviewDue) {
      return this.#longPulls;
    }
    const before = this.#longPulls;
    const seenId = this.#seenId;
    const pulls: OpenPull[] = [];
    this.#seenId = 0;
    for (const [id, state] of this.#states) {
      const minExpiry =
        id <= seenId ? nowMillis + minCheckpointedPullMillis : Number.POSITIVE_INFINITY;
      if (state.kind === "pull" && state.expiresAt >= minExpiry) {
        pulls.push(state);
      }
      this.#seenId = Math.max(this.#seenId, id);
    }
    this.#isReviewDue = this.#seenId > seenId;
    const isSame = pulls.length === before.length && pulls.every((pull, at) => pull === before[at]);
    this.#longPulls = isSame ? before : pulls;
    return this.#longPulls;
  }

  /** The states of a handover after which no leader has reported. */
  get handedOver(): readonly ReceiverState[] {
    return this.#quality === "final" ? [...this.#states.values()] : [];
  }

  /** Call this once a second on a follower. */
  maintain(group: ReplicaGroup): void {
    const { leader, term, peers } = group;
    if ((this.#term === term && this.#quality !== "incomplete") || !peers.includes(leader)) {
      return;
    }
    if (group.isUp(leader)) {
      group.sendToReplica("response", leader, encodeReport({ kind: "incomplete" }, 0));
    } else {
      this.#states.clear();
      this.#isReviewDue = true;
    }
  }

  /** Whether this copy has the final state of the leader just before `term`. */
  isExactIn(term: number): boolean {
    return this.#quality === "final" && term === this.#term + 1;
  }

  /**
   * Call this when the replica becomes the leader. Returns a function that yields each consumer's
   * inherited state once.
   */
  take({ term, paths }: ReplicaGroup): (consumer: string) => Inheritance {
    const isExact = this.isExactIn(term);
    const settleMillis = isExact ? 0 : minPullSettleMillis + 2 * paths.maxAwaitedDelayMillis;
    // A leader that has failed may return with newer requests for a continued reply subject, so
    // only its predecessors stay outdated.
    const all = this.#states
      .values()
      .map((state) =>
        state.kind === "continued" && !isExact
          ? { ...state, outdatedTerm: Math.min(state.outdatedTerm, this.#term - 1) }
          : state,
      );
    const byConsumer = Map.groupBy(all, ({ consumer }) => consumer);
    return (consumer) => {
      const states = byConsumer.get(consumer) ?? [];
      byConsumer.delete(consumer);
      return { states, settleMillis };
    };
  }
}

/** Whether a complete copy that ends with this report is better than the requester's. */
function improves({ term, serial }: Pick<Report, "term" | "serial">, own: CopyRequest): boolean {
  return term > own.term || (term === own.term && (serial > own.serial || !own.isComplete));
}
