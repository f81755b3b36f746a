// Continues a consumer's pull requests on a new leader. It merges the copies that it has from the previous leader with the requests that
// other servers resume, so that each is served once.

import { byteTextBytes } from "../../../../base/byte-text.ts";
import { hasReturnAddress } from "../../../../broker/imports/return-address.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import { ownEntry, PullRequest } from "../../../consumer/receive/pull-queue.ts";
import {
  anyTerm,
  type ContinuedReply,
  noEntry,
  type OpenPull,
  type PullOrigin,
  type Reportable,
  unknownEntry,
  unknownOrigin,
} from "../../../stream/receiver-state.ts";
import {
  farPullSettleMillis,
  maxLateStatusMillis,
  maxOrphanMillis,
  resumeBurstMillis,
} from "../../timing.ts";
import type { Resumption } from "../resumed-pull.ts";
import type { InboxRequests } from "./inbox-requests.ts";
import type { ParkedPulls } from "./parked-pulls.ts";
import { applyTally } from "./tally-correction.ts";

/** A consumer remembers this many continued reply subjects for each of its `max_waiting`, and then forgets the oldest. */
const maxContinuedPerWaiting = 2;

interface Continued extends Reportable {
  hasState: boolean;
  state: ContinuedReply;
  /** The requests that waited in a link to the former leader were repeated to this one. */
  isRepeated?: boolean;
}

export interface TakeoverTarget {
  readonly parked: ParkedPulls;
  readonly inboxes: InboxRequests;
  enqueue(request: PullRequest): void;
  /** Removes the request from the queue or from the parked ones. */
  dequeue(request: PullRequest): void;
  /** Ends the request without a status. */
  close(request: PullRequest): void;
}

export class PullTakeover {
  readonly #core: ConsumerCore;
  readonly #target: TakeoverTarget;
  readonly #settleMillis: number;
  /** The reply subjects whose requests have continued on this leader, or on an earlier one. Oldest first. */
  readonly #continued: Map<string, Continued> = new Map();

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
      this.#adopt(request, pull.origin);
      const isFar =
        this.#settleMillis > 0 &&
        this.#core.accountClient.locateInbox?.(pull.reply).includes("gateway");
      this.#add(request, this.#settleMillis + (isFar ? farPullSettleMillis : 0));
    }
  }

  /** Removes the requests that a resumed one replaces. Returns false if that one is outdated itself. */
  prepare(request: PullRequest, resumption: Resumption): boolean {
    const { source, isFirst, leftMillis, term } = resumption;
    const { reply } = request;
    request.expiresAt = Math.min(request.expiresAt, this.#core.now + leftMillis);
    if (source === "entry") {
      this.#correct(request, resumption);
    } else if (source === "leader") {
      const isResumed = this.#target.parked
        .find(reply)
        ?.some((one) => one.isInherited && !one.isCopy);
      if (isResumed || term <= (this.#continued.get(reply)?.state.outdatedTerm ?? -1)) {
        return false;
      }
      for (const copy of isFirst ? this.#target.parked.take(reply) : []) {
        request.pinId ||= copy.pinId;
        this.#target.close(copy);
      }
    } else if (resumption.isRepeated) {
      this.#remember(this.#stateOf(reply, 0, 0)).isRepeated = true;
    } else {
      return !this.#continued.get(reply)?.isRepeated;
    }
    return true;
  }

  /** Replaces the requests that an entry server has counted, apart from what its tally lacks. */
  #correct(request: PullRequest, { isFirst, isIdle, tally }: Resumption): void {
    // Without a tally, each request of an idle inbox replaces its own share.
    if (!isFirst && (tally !== null || !isIdle)) {
      return;
    }
    const open = this.#target.inboxes
      .openOf(request.reply)
      .filter(({ isCopy }) => isFirst || isCopy);
    const { kept, replaced } = applyTally(
      open,
      request,
      tally && { ...tally, entry: this.#entryOf(tally.entry) },
      isIdle,
      this.#settleMillis,
    );
    for (const copy of [...kept, ...replaced]) {
      // The entry server does not know that the request was pinned.
      request.pinId ||= copy.pinId;
    }
    for (const copy of replaced) {
      this.#target.close(copy);
    }
    for (const copy of kept) {
      copy.isCopy = true;
      copy.isForwarded = false;
      this.#target.dequeue(copy);
      this.#add(copy, Math.max(this.#settleMillis, resumeBurstMillis));
    }
  }

  #entryOf(entry: string): string {
    return entry === this.#core.deps.stream.pullCluster?.serverId ? ownEntry : entry;
  }

  resume(request: PullRequest, { source, origin, tally }: Resumption): void {
    if (source === "entry") {
      const entry = tally?.hasMoved ? noEntry : this.#entryOf(tally?.entry ?? unknownEntry);
      this.#target.inboxes.add(request, entry);
      if (tally?.hasMoved && tally.sinceAt < request.origin.sinceAt) {
        // After the next failure, this shows that the tally of the client's new server is incomplete.
        request.origin = { ...request.origin, sinceAt: tally.sinceAt };
      }
    } else {
      this.#adopt(request, origin ?? unknownOrigin);
    }
    this.#add(request, source === "leader" ? Math.max(this.#settleMillis, resumeBurstMillis) : 0);
  }

  #adopt(request: PullRequest, origin: PullOrigin): void {
    request.isCopy = true;
    this.#target.inboxes.adopt(request, { ...origin, entry: this.#entryOf(origin.entry) });
  }

  /** The client did not return in time. It may be connected to a former leader that is still cut off. */
  onAbandoned({ reply }: PullRequest): void {
    this.#forget(reply);
  }

  onContinued({ reply }: PullRequest): void {
    this.#remember(this.#stateOf(reply, anyTerm, this.#settleMillis > 0 ? maxOrphanMillis : 0));
  }

  #stateOf(reply: string, outdatedTerm: number, millis: number): ContinuedReply {
    const { deps, now } = this.#core;
    return {
      kind: "continued",
      consumer: deps.name,
      reply,
      outdatedTerm,
      untilMillis: now + millis,
    };
  }

  inheritContinued(state: ContinuedReply): void {
    if (this.#core.now < state.untilMillis) {
      this.#remember(state);
    }
  }

  get reportables(): Iterable<Reportable> {
    return this.#continued.values();
  }

  /** The reply subjects for which a successor that knows no terms may ignore all former leaders. */
  get continued(): readonly ContinuedReply[] {
    const { now } = this.#core;
    return Array.from(this.#continued.values(), ({ state }) => state).filter(
      ({ outdatedTerm, untilMillis }) => outdatedTerm === anyTerm && now < untilMillis,
    );
  }

  clear(): void {
    for (const reply of this.#continued.keys()) {
      this.#forget(reply);
    }
  }

  onEndedByEntry(reply: string): void {
    // Such a subject belongs to one request, which must not get a second status.
    if (hasReturnAddress(reply)) {
      for (const request of this.#target.inboxes.openOf(reply)) {
        this.#target.close(request);
      }
    }
  }

  #remember(state: ContinuedReply): Continued {
    const { config, deps, now } = this.#core;
    const item = this.#continued.get(state.reply) ?? { reportId: 0, hasState: false, state };
    const outdatedTerm = Math.max(item.state.outdatedTerm, state.outdatedTerm);
    const untilMillis = Math.max(item.state.untilMillis, state.untilMillis);
    item.state = { ...state, outdatedTerm, untilMillis };
    item.hasState = now < untilMillis;
    deps.reporter?.changed(item, true);
    this.#continued.delete(state.reply);
    this.#continued.set(state.reply, item);
    if (this.#continued.size > maxContinuedPerWaiting * config.maxWaiting) {
      const [oldest = ""] = this.#continued.keys();
      this.#forget(oldest);
    }
    return item;
  }

  #forget(reply: string): void {
    const item = this.#continued.get(reply);
    if (item !== undefined) {
      this.#continued.delete(reply);
      item.hasState = false;
      this.#core.deps.reporter?.changed(item, true);
    }
  }

  #add(request: PullRequest, waitMillis: number): void {
    const { deps } = this.#core;
    request.isInherited = true;
    request.isCarriedOver = true;
    deps.reporter?.changed(request, true);
    if (waitMillis === 0 && this.#target.parked.isReachable(request.reply)) {
      this.onContinued(request);
      this.#target.enqueue(request);
    } else {
      this.#target.parked.add(request, waitMillis);
    }
  }
}
