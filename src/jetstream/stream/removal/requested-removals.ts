// Handles requests to delete one message or to purge a stream. The caller is notified when the
// removal is durable, or with an error if some messages could not be read.

import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { Timers } from "../../../ports/timers.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import { type ApiError, apiErrors, unreadableNow } from "../../api-error.ts";
import { averageRecordCost, endOfRange, maxStepCost } from "../../store/index/search-costs.ts";
import { describeMessage } from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { isLocal } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, UnreadableError } from "../../store/unreadable.ts";
import type { Committer, OnCommitted } from "../committer.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import { stepWith } from "../scans.ts";
import type { OnPurged, OnStreamDone, PurgeRequest } from "../stream-access.ts";
import type { ClearEntry, PurgedEntry, Removed, StreamEntry } from "../stream-entry.ts";
import { type GradualChanges, maxRemovalsPerStep, rangeMessages } from "./gradual-changes.ts";
import { type Cut, cutBehind, firstKept } from "./purge-plan.ts";
import { hasStoredHead, loadRange } from "./range-loads.ts";

export interface RemovalTarget {
  readonly store: MessageStore;
  readonly config: Pick<StreamConfig, "allowMessageTtl" | "storage">;
  readonly committer: Pick<Committer, "inFlight">;
  readonly timers: Timers;
  readonly isAlive: boolean;
  readonly isReplicated: boolean;
  readonly listenerCount: number;
  readonly tiering: {
    whenErased(sequence: number, onDone: (isErased: boolean) => void): void;
  } | null;
  propose(entry: StreamEntry, onCommitted?: OnCommitted): void;
  purgeNow(request: PurgeRequest, onCommitted?: OnCommitted): void;
  whenDurable(onDone: OnStreamDone): void;
}

/**
 * Bounds a window: the part of the stream whose matches are proposed together. A follower applies
 * many windows in one turn.
 */
const maxWindowCost = 512;
/**
 * Applying another entry costs about as much as this scan, plus one unit for each listener of the
 * stream.
 */
const baseEntryCost = 32;
/** The further cost of logging and replicating it. */
const loggingCost = 32;
/**
 * While at least one of this many sequences matches, the leader proposes whole ranges without
 * searching them first. Gaps count, because the store also passes over removed records. The second
 * number applies to a file store's records under 1 KiB.
 */
const denseShare = 16;
const smallDenseShare = 64;
/** A window with fewer matches says little about the rest of the stream. */
const minSampledMatches = 8;
/** Up to this many subjects, the matches are counted first, which takes a few steps at most. */
const maxCountedSubjects = 8192;
/**
 * The same share for ranges with stored heads. Passing this many heads costs as much as reading the
 * block of one match.
 */
const headsShare = 256;

type Propose = (entry: ClearEntry | PurgedEntry, onCommitted?: OnCommitted) => void;

/**
 * As in nats-server, file streams have different errors for sequences before, after and within the
 * stream, and memory streams have one. Tools expect both behaviours.
 */
export function missingMessageError(
  { config, store }: Pick<RemovalTarget, "config" | "store">,
  wanted: number,
): ApiError {
  const { firstSequence, lastSequence } = store.state;
  if (config.storage === "file" && wanted > lastSequence) {
    return apiErrors.streamMsgDeleteFailed("stream store EOF");
  }
  return config.storage === "file" && wanted < firstSequence
    ? apiErrors.streamMsgDeleteFailed("no message found")
    : apiErrors.sequenceNotFound(wanted);
}

/**
 * Returns false if the message does not exist. If an entry in flight removes it first, as the
 * firing of a schedule does, `onDone` gets the error for a missing message.
 */
export function removeRequested(
  target: RemovalTarget,
  sequence: number,
  erases: boolean,
  onDone: OnStreamDone,
): boolean {
  const { store, timers } = target;
  const { failure } = store;
  // The removal of an absent message is not proposed, because a later replay could delete a message
  // stored since.
  const result = failure === null ? describeMessage(store, sequence, new MessageView()) : "absent";
  const isThere = result === "found";
  const isTooLate =
    isThere && attemptRead(() => target.committer.inFlight?.isPresent(sequence)) === false;
  if (isThere) {
    target.propose({ kind: "remove", sequence, erases, isAcknowledged: false });
  }
  const isFound = failure !== null || isThere;
  const isUnread = result === "unavailable";
  if (isUnread) {
    timers.endOfTurn(() => onDone(apiErrors.streamMsgDeleteFailed(unreadableNow)));
  } else if (isTooLate) {
    target.whenDurable((error) => onDone(error ?? missingMessageError(target, sequence)));
  } else if (isThere && erases && !target.isReplicated) {
    confirmErasure(target, sequence, onDone);
  } else if (isFound) {
    target.whenDurable(onDone);
  } else if (erases && !target.isReplicated) {
    // The client may be repeating a request that a crash interrupted between the removal and the
    // erasure.
    attemptRead(() => store.eraseRemoved?.(sequence));
  }
  return isFound || isUnread;
}

/**
 * An unreplicated stream has no Raft log from which to repeat an erasure after a crash, so the
 * caller waits until it is complete.
 */
function confirmErasure(target: RemovalTarget, sequence: number, onDone: OnStreamDone): void {
  const { store, tiering } = target;
  const finish = (problem: string | null): void => {
    const error = problem === null ? null : apiErrors.streamMsgDeleteFailed(problem);
    target.whenDurable((failure) => onDone(failure ?? error));
  };
  const conclude = (isErased: boolean): void => {
    if (isErased && tiering !== null) {
      tiering.whenErased(sequence, (isGone) =>
        finish(
          isGone
            ? null
            : "the message was removed, and its erasure from the object store is pending",
        ),
      );
    } else {
      finish(isErased ? null : "the message was removed but not erased");
    }
  };
  if (store.whenErased === undefined) {
    conclude(true);
  } else {
    store.whenErased(sequence, conclude);
  }
}

/** A large purge is spread over several turns. */
export function purgeRequested(
  target: RemovalTarget,
  changes: GradualChanges,
  request: PurgeRequest,
  onDone: OnPurged,
): void {
  const finish = (removed: Removed, failure: ApiError | null, restBelow = 0): void =>
    removed === "unavailable"
      ? onDone(failure ?? apiErrors.streamPurgeFailed(unreadableNow), 0)
      : onDone(failure, removed, restBelow);
  const wide = attemptRead(() => WidePurge.of(request, target));
  if (wide === "unavailable") {
    target.whenDurable((failure) => finish(wide, failure));
    return;
  }
  if (wide === null) {
    let removed: Removed = 0;
    const planned = attemptRead(() =>
      target.purgeNow(request, (messages) => {
        removed = messages;
      }),
    );
    target.whenDurable((failure) => finish(planned === "unavailable" ? planned : removed, failure));
    return;
  }
  changes.add((resume) => {
    const isUnfinished =
      target.isAlive &&
      wide.step((entry, onCommitted) => target.propose(entry, onCommitted), changes);
    if (!isUnfinished) {
      wide.cancel();
      const refusal = wide.isDone ? null : apiErrors.streamPurgeFailed("stream closed");
      target.whenDurable((failure) => {
        wide.releaseMatches();
        finish(wide.removed, failure ?? refusal, wide.restBelow);
      });
    }
    return isUnfinished && (wide.awaitsLoad(resume) ? "waiting" : true);
  });
}

/**
 * Splits a purge that is too large for one turn into a series of entries. Messages stored after the
 * purge began are kept.
 */
class WidePurge {
  /** "unavailable" once a step has failed to read a message. */
  removed: Removed = 0;
  isDone = false;
  /** See `OnPurged`. */
  restBelow = 0;
  readonly #store: MessageStore;
  readonly #isReplicated: boolean;
  readonly #filter: string;
  readonly #wanted: SubjectFilter;
  readonly #request: PurgeRequest;
  readonly #target: RemovalTarget;
  readonly #entryCost: number;
  /** Whether the request has a sequence, so that a count of all matches says little. */
  readonly #hasBoundary: boolean;
  /**
   * Whether many of the last range's messages have matched, or stored heads make that irrelevant.
   */
  #isDense = false;
  #usesHeads = false;
  /** The share of the next messages that is expected to match. */
  #matchShare = 1;
  #cachedMatches: Disposable | null = null;
  #steps: Gradual<void> | null = null;
  #hasProposed = false;
  /** Whether the last step has ended at a cold record. */
  #isCold = false;
  /** A cold step without a load to wait for is repeated with blocking reads. */
  #mayWait = true;

  private constructor(target: RemovalTarget, request: PurgeRequest, wanted: SubjectFilter) {
    const { store, isReplicated, listenerCount } = target;
    const { sequence } = request;
    const below = sequence > 0 ? sequence : store.state.lastSequence + 1;
    this.#store = store;
    this.#isReplicated = isReplicated;
    this.#filter = wanted.isAll ? "" : request.filter;
    this.#wanted = wanted;
    this.#target = target;
    this.#entryCost = baseEntryCost + listenerCount;
    this.#hasBoundary = sequence > 0;
    this.#request = { ...request, sequence: below };
  }

  /** Returns null if the purge is fast enough as a single entry. Throws UnreadableError. */
  static of(request: PurgeRequest, target: RemovalTarget): WidePurge | null {
    const { store } = target;
    const { filter, sequence, keep } = request;
    const { messages, lastSequence } = store.state;
    const wanted = new SubjectFilter(filter === "" ? [] : [filter]);
    const isWhole = wanted.isAll && keep === 0 && (sequence === 0 || sequence > lastSequence);
    if (messages <= maxRemovalsPerStep || isWhole || sequence === 1) {
      return null;
    }
    // The messages to keep are found by a scan, unless they have one subject.
    const mayScanFar = keep > 0 && wanted.literal === null && messages > maxStepCost;
    const isShort = wanted.isAll
      ? messages - keep <= maxRemovalsPerStep
      : !mayScanFar && fewSubjects(store, wanted) !== null;
    return isShort ? null : new WidePurge(target, request, wanted);
  }

  /**
   * Searches for the next messages, or proposes their removal. Returns whether there is more to do.
   */
  step(propose: Propose, changes: GradualChanges): boolean {
    const steps = this.#steps ?? this.#plan(propose, changes);
    this.#steps = steps;
    this.#isCold = false;
    const isOver = attemptRead(() => steps.next().done === true);
    if (isOver === false) {
      return true;
    }
    this.removed = isOver === "unavailable" ? isOver : this.removed;
    if (this.#hasProposed) {
      propose({ kind: "purged", filter: this.#filter });
    }
    this.isDone = true;
    return false;
  }

  /**
   * Must directly follow a step. Returns true if that needs a load, at whose end `onLoaded` is
   * called.
   */
  awaitsLoad(onLoaded: () => void): boolean {
    const isWaiting = this.#isCold && this.#store.whenReadable(onLoaded) !== null;
    this.#mayWait = isWaiting || !this.#isCold;
    return isWaiting;
  }

  cancel(): void {
    this.#steps?.return();
  }

  /**
   * The cached matches outlast the last step, because they also spare the leader the scans when it
   * applies the entries.
   */
  releaseMatches(): void {
    this.#cachedMatches?.[Symbol.dispose]();
  }

  readonly #onCleared = (removed: Removed): void => {
    const sum = this.removed;
    this.removed =
      sum === "unavailable" || removed === "unavailable" ? "unavailable" : sum + removed;
  };

  /** Runs a search whose steps end at cold records. */
  *#search<Result>(work: Gradual<Result>): Gradual<Result> {
    const view = this.#store.search.stepView;
    try {
      for (;;) {
        const part = stepWith(work, view, this.#mayWait);
        if (part === "unavailable") {
          throw new UnreadableError("the messages to purge could not be searched");
        }
        if (part.done === true) {
          return part.value;
        }
        this.#isCold = view.isCold;
        yield;
      }
    } finally {
      (work as Gradual<unknown>).return(undefined);
    }
  }

  /**
   * The purge also works without the cache, so a leader that wants to step down does not wait for
   * it.
   */
  *#cacheMatches(): Gradual<void> {
    const { sequence, shouldYield } = this.#request;
    const listing = this.#store.search.cacheMatches(this.#wanted, sequence - 1);
    while (shouldYield?.() !== true) {
      const part = listing.next();
      if (part.done === true) {
        this.#cachedMatches = part.value;
        return;
      }
      yield;
    }
  }

  /** Passing the stream's heads or records may cost less than listing and reading the matches. */
  *#chooseSearch(): Gradual<void> {
    const [store, wanted] = [this.#store, this.#wanted];
    if (wanted.isAll) {
      return;
    }
    const { firstSequence, lastSequence, messages, subjects } = store.state;
    const hasHeads = yield* hasStoredHead(store, Math.floor((firstSequence + lastSequence) / 2));
    const isCountCheap = isLocal(store, firstSequence) && subjects <= maxCountedSubjects;
    if (hasHeads || (!this.#hasBoundary && isCountCheap)) {
      const matches = yield* store.search.count(wanted, 1);
      this.#expectMatches(matches, messages, lastSequence + 1 - firstSequence);
      this.#usesHeads = hasHeads && matches * headsShare >= messages;
    }
    if (!(this.#usesHeads || this.#isDense) || this.#request.keep > 0) {
      yield* this.#cacheMatches();
    }
  }

  /** Takes a part of the stream with these numbers as a sample of the next one. */
  #expectMatches(matches: number, messages: number, sequences: number): void {
    const { removeMatching, state } = this.#store;
    const isPassCheap = removeMatching !== undefined && averageRecordCost(state) === 1;
    const share = isPassCheap ? smallDenseShare : denseShare;
    this.#isDense = matches >= minSampledMatches && matches * share >= sequences;
    this.#matchShare = Math.min(1, matches / Math.max(1, messages));
  }

  /** Returns the next match, or the next message if the ranges need no search. */
  *#nextStart(from: number, limit: number): Gradual<number> {
    this.#isDense ||= this.#usesHeads;
    return this.#usesHeads || (this.#isDense && this.#hasProposed)
      ? this.#store.nextPresent(from)
      : yield* this.#store.search.seekNext(this.#wanted, from, limit - 1);
  }

  *#plan(propose: Propose, changes: GradualChanges): Gradual<void> {
    const [store, wanted] = [this.#store, this.#wanted];
    const { keep, sequence, shouldYield } = this.#request;
    yield* this.#search(this.#chooseSearch());
    // The boundary is a sequence and not a count, because limits and acknowledgements keep removing
    // messages.
    const limit = yield* this.#search(firstKept(store, wanted, keep, sequence));
    let removalsLeft = maxRemovalsPerStep;
    let costBefore = store.search.cost;
    let followerCost = 0;
    for (let next = 1; next < limit;) {
      if (shouldYield?.() === true) {
        this.restBelow = limit;
        return;
      }
      const from = yield* this.#search(this.#nextStart(next, limit));
      if (from >= limit) {
        return;
      }
      if (wanted.isAll || this.#isDense) {
        const messages = this.#rangeMessages;
        next = yield* this.#proposeRange(propose, from, messages, limit);
        changes.countRange(messages);
        yield;
        [removalsLeft, costBefore, followerCost] = [maxRemovalsPerStep, store.search.cost, 0];
        continue;
      }
      const span = Math.ceil(maxWindowCost / averageRecordCost(store.state));
      const end = endOfRange(store, from, span, limit);
      const cut = yield* this.#search(
        cutBehind(store, wanted, from, removalsLeft, end, this.#maxSkipped),
      );
      removalsLeft -= cut.messages;
      next = removalsLeft === 0 ? cut.below : end;
      this.#expectMatches(cut.messages, store.index.countBetween(from, next - 1), next - from);
      followerCost += this.#proposeCut(propose, cut);
      // Each further step would cost another sync.
      let isSpent = removalsLeft === 0 || store.search.cost - costBefore >= maxWindowCost;
      if (!isSpent && this.#isReplicated && followerCost >= maxWindowCost) {
        followerCost -= maxWindowCost;
        isSpent = !changes.extendStep();
      }
      if (isSpent || store.failure !== null) {
        yield;
        removalsLeft = maxRemovalsPerStep;
        costBefore = store.search.cost;
        followerCost = 0;
      }
    }
  }

  /** Proposes the removal of the matches among one step's worth of messages. Returns their end. */
  *#proposeRange(propose: Propose, from: number, max: number, limit: number): Gradual<number> {
    const store = this.#store;
    const end = Math.min(limit, store.state.lastSequence + 1);
    const below = endOfRange(store, from, max, end);
    const messages = store.index.countBetween(from, below - 1);
    yield* this.#search(loadRange(store, from, below));
    this.#hasProposed = true;
    propose({ kind: "clear", filter: this.#filter, from, below }, (removed) => {
      this.#expectMatches(removed === "unavailable" ? 0 : removed, messages, below - from);
      this.#onCleared(removed);
    });
    return below;
  }

  get #rangeMessages(): number {
    const { store, config, listenerCount } = this.#target;
    const { isAll } = this.#wanted;
    return rangeMessages(store.state, config, listenerCount, isAll, isAll ? 1 : this.#matchShare);
  }

  /**
   * Every replica scans the range of an entry with a wildcard, so the entry ends where scanning on
   * would cost more than another one. If this replica has lost a message, that may be a match,
   * which the others find only by scanning.
   */
  get #maxSkipped(): number {
    return hasWildcard(this.#filter) && this.#store.lost === null
      ? (this.#entryCost + loggingCost) / averageRecordCost(this.#store.state)
      : Number.POSITIVE_INFINITY;
  }

  /** Returns the estimated cost of applying the entries on a follower. */
  #proposeCut(propose: Propose, { ranges }: Cut): number {
    const { index, state } = this.#store;
    const filter = this.#filter;
    let cost = 0;
    for (const { from, below } of ranges) {
      cost += this.#entryCost + index.countBetween(from, below - 1) * averageRecordCost(state);
      this.#hasProposed = true;
      propose({ kind: "clear", filter, from, below }, this.#onCleared);
    }
    return hasWildcard(filter) ? Math.min(cost, maxWindowCost) : maxWindowCost;
  }
}

/** Begins the loads for a purge that is a single entry. `RemovalLoads.takePending` must follow. */
export function probePurge(store: MessageStore, filter: string): void {
  const wanted = new SubjectFilter(filter === "" ? [] : [filter]);
  const subjects = wanted.isAll ? null : attemptRead(() => fewSubjects(store, wanted));
  for (const subject of subjects === "unavailable" ? [] : (subjects ?? [])) {
    store.removalLoads?.probeSubject(new TextBytes().set(subject), 1, maxRemovalsPerStep);
  }
}

/**
 * Returns the matching subjects, if one step of a walk finds them all and one step can remove their
 * messages.
 */
function fewSubjects(store: MessageStore, wanted: SubjectFilter): string[] | null {
  const subjects: string[] = [];
  const position = new WalkPosition().allow(maxStepCost);
  let found = 0;
  const visit = (subject: string, { messages }: { readonly messages: number }): boolean => {
    found += messages;
    subjects.push(subject);
    return found <= maxRemovalsPerStep;
  };
  store.eachSubject(wanted, visit, position);
  return position.isComplete && found <= maxRemovalsPerStep ? subjects : null;
}
