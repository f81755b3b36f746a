// Implements the Raft leader: replicates the log, tracks each follower's progress and advances the
// commit index. An instance is created on election and dropped when the leadership ends, so no
// leader state outlives its term.

import { assert } from "../base/assert.ts";
import { type Entry, encodeMembers, entryKind, maxMembers, noBytes, sizeOf } from "./entry.ts";
import type { RaftLog } from "./log.ts";
import type { MemberStore } from "./member-store.ts";
import {
  allOf,
  countedMembers,
  isQuorum,
  type MemberId,
  type Members,
  noMember,
  noMembers,
  quorumIndex,
} from "./members.ts";
import type { Appended } from "./message.ts";
import type { Outbox } from "./outbox.ts";
import { minDelayingHandicap, type Paths } from "./paths.ts";
import { Progress } from "./progress.ts";
import { spareAppends } from "./spare-messages.ts";

/** Limits the entry bytes in one message. A single entry may exceed it. */
const maxMessageBytes = 256 * 1024;
/** New proposals are rejected while more than this many proposed bytes are not yet applied. */
const maxProposedBytes = 64 * 1024 * 1024;
/**
 * A follower outside the quorum gets its entries once there are this many, even if they do not fill
 * a message.
 */
const maxDeferredEntries = 64;
/**
 * While messages are below `maxQuietBytes`, a follower learns of commits in steps of this many, and
 * so applies them together.
 */
const commitStepEntries = 16;
const maxQuietBytes = 4 * 1024;
/**
 * With more uncommitted entries than this, the followers that form the quorum are too slow, and no
 * other is deferred.
 */
const maxDeferredUncommitted = 4;
/** A learner can be promoted to voter if it keeps pace or is at most this many entries behind. */
const maxLag = 1000;
/**
 * The committed entries that it lacks must also fit in two windows of its path, or in this size.
 */
const maxLagBytes = 1024 * 1024;
/**
 * A leadership transfer, during which proposals are rejected, times out after this many ticks and
 * three round trips.
 */
const maxTransferTicks = 10;
/** Transferees whose distances differ by less than this are equally near. */
const nearTicks = 0.2;

export type ProposalRefusal = "notLeading" | "transferring" | "full";
export type MembersRefusal = "notLeading" | "inFlight" | "notCaughtUp" | "noVoters" | "tooMany";

export interface LeaderDeps {
  readonly self: MemberId;
  readonly store: MemberStore;
  readonly outbox: Outbox;
  readonly paths: Paths;
  /** Members whose servers have missed their heartbeats. */
  readonly silent: ReadonlySet<MemberId>;
}

interface EntryRange {
  readonly first: number;
  last: number;
}

const none: readonly number[] = [];

export class Leadership {
  readonly term: number;
  /**
   * True once the leader has applied the first entry of its term, and therefore all entries that
   * were committed earlier.
   */
  isServing = false;
  /** True once a membership change that removes the leader from the voters is committed. */
  isOver = false;
  /** True if the last `replicate` left entries unsent that the quorum does not need. */
  isDeferring = false;
  /**
   * Set while the leader hands over because of its disk. It then sends entries, and if possible
   * applies them, without waiting for that disk.
   */
  bypassesDisk = false;
  /** The commit index at the last tick. */
  #tickCommitted = 0;
  readonly #firstIndex: number;
  readonly #self: MemberId;
  readonly #store: MemberStore;
  readonly #outbox: Outbox;
  readonly #paths: Paths;
  readonly #silent: ReadonlySet<MemberId>;
  #followers: readonly Progress[] = [];
  /** Counts the responses that advanced a follower's match index. */
  #advances = 0;
  /** The total size of this leadership's proposals. */
  #appendedBytes = 0;
  readonly #matchOf = (id: MemberId): number => this.matchOf(id);
  readonly #reads: Reads = new Reads();
  #proposedBytes = 0;
  /** Unapplied ranges of entries that are committed and applied in one step, in log order. */
  readonly #groups: EntryRange[] = [];
  /** The target of a leadership transfer, or `noMember` if none is in progress. */
  #transferee: MemberId = noMember;
  /** The ticks until the transfer times out. */
  #transferTicks = 0;
  #hasAskedTransferee = false;

  constructor({ self, store, outbox, silent, paths }: LeaderDeps) {
    this.#paths = paths;
    this.#self = self;
    this.#store = store;
    this.#outbox = outbox;
    this.#silent = silent;
    this.term = store.state.term;
    this.#firstIndex = store.log.lastIndex + 1;
    this.#follow(store.log.members);
    this.#append(entryKind.first, noBytes);
  }

  /** The highest index up to which the member's durable or cached log matches the leader's. */
  matchOf(id: MemberId): number {
    if (id !== this.#self) {
      return this.#progressOf(id)?.match ?? 0;
    }
    return this.#store.isCaching ? this.#store.log.lastIndex : this.#store.storedIndex;
  }

  /**
   * Whether the follower has all committed entries, apart from deferred ones: a message in flight
   * and the one being collected.
   */
  isCurrent(id: MemberId): boolean {
    const progress = this.#progressOf(id);
    const allowed = progress?.isDeferred === true ? 2 * maxDeferredEntries : 0;
    return this.#store.committed - (progress?.match ?? 0) <= allowed;
  }

  /**
   * The reachable followers that are not stalled need the entries after this index. Infinity if
   * there are none.
   */
  get neededIndex(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { id, neededIndex, stalledTicks } of this.#followers) {
      index = this.#silent.has(id) || stalledTicks > 0 ? index : Math.min(index, neededIndex);
    }
    return index;
  }

  /** The number of committed entries that the follower lacks, as far as its responses show. */
  lagOf(id: MemberId): number {
    return Math.max(0, this.#store.committed - (this.#progressOf(id)?.lag.estimatedIndex ?? 0));
  }

  lateTicksOf(id: MemberId): number {
    return this.#progressOf(id)?.lag.lateTicks ?? 0;
  }

  keepsPace(id: MemberId): boolean {
    return this.#progressOf(id)?.lag.keepsPace ?? false;
  }

  stalledTicksOf(id: MemberId): number {
    return this.#progressOf(id)?.stalledTicks ?? 0;
  }

  /** Reports that the follower was sent another part of the snapshot at this index. */
  snapshotAdvanced(id: MemberId, index: number): void {
    this.#progressOf(id)?.snapshotAdvanced(index);
  }

  /** Reports that the follower has received this share of what it still lacked of the snapshot. */
  snapshotConfirmed(id: MemberId, index: number, share: number): void {
    this.#progressOf(id)?.lag.snapshotConfirmed(index, share);
  }

  /** Whether every reachable and fit follower has applied the log up to `index`. */
  isAppliedByAll(index: number): boolean {
    return this.#followers.every(
      ({ id, applied }) =>
        applied >= index ||
        this.#silent.has(id) ||
        this.#paths.handicapOf(id) >= minDelayingHandicap,
    );
  }

  /**
   * True while the leader waits for a leadership transfer, a read, or a response from a reachable
   * follower.
   */
  get isBusy(): boolean {
    if (this.#transferee !== noMember || this.#reads.areWaiting) {
      return true;
    }
    for (const progress of this.#followers) {
      if (this.#isUnfinished(progress)) {
        return true;
      }
    }
    return false;
  }

  tick(): void {
    this.#tickCommitted = this.#store.committed;
    for (const progress of this.#followers) {
      if (this.#isUnfinished(progress)) {
        progress.tick();
        progress.lag.timeAgainst(this.#store.committed, 1);
      }
    }
    const isLost = this.#silent.has(this.#transferee) && !this.transferLeadership(noMember);
    if (isLost || (!this.#awaitsDisk && --this.#transferTicks <= 0)) {
      this.#transferee = noMember;
    }
  }

  /** Probes a member, because messages to it may have been lost or it may not know the leader. */
  probe(id: MemberId): void {
    this.#progressOf(id)?.probe();
  }

  // --- requests

  /** The reason why proposals are currently rejected, or null. */
  get refusal(): ProposalRefusal | null {
    if (!this.isServing) {
      return "notLeading";
    }
    if (this.#transferee !== noMember || this.isOver) {
      return "transferring";
    }
    return this.#proposedBytes > maxProposedBytes ? "full" : null;
  }

  propose(bytes: Uint8Array): number {
    this.#proposedBytes += bytes.length;
    this.#appendedBytes += bytes.length;
    return this.#append(entryKind.data, bytes);
  }

  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    const { log, committed } = this.#store;
    if (!this.isServing || this.#transferee !== noMember || this.isOver) {
      return "notLeading";
    }
    if (log.membersIndex > committed || log.members.leaving.length > 0) {
      return "inFlight";
    }
    if (voters.length === 0) {
      return "noVoters";
    }
    if (voters.length + learners.length > maxMembers) {
      return "tooMany";
    }
    const old = log.members.voters;
    const added = voters.filter((id) => !old.includes(id));
    const isNear = (id: MemberId): boolean =>
      !this.#silent.has(id) &&
      (this.keepsPace(id) || this.matchOf(id) >= Math.max(1, log.lastIndex - maxLag));
    const counted = countedMembers({ ...noMembers, voters }, log.deadMembers);
    if (
      !added.every((id) => isNear(id) && this.#lacksLittle(id)) ||
      !isQuorum(counted, isNear, log.loweredQuorum)
    ) {
      return "notCaughtUp";
    }
    const isSame = added.length === 0 && voters.length === old.length;
    const others = learners.filter((id) => !voters.includes(id));
    this.#appendMembers({ voters, leaving: isSame ? [] : old, learners: others });
    return null;
  }

  /**
   * Picks the transferee: `to`, or the most up-to-date voter if `to` is `noMember`. Returns
   * `noMember` if that member cannot lead.
   */
  transfereeOf(to: MemberId = noMember): MemberId {
    const transferee = to === noMember ? this.#bestTransferee() : to;
    const isAble =
      this.#store.log.members.voters.includes(transferee) && !this.#silent.has(transferee);
    return isAble && transferee !== this.#self ? transferee : noMember;
  }

  /** Returns false if there is no eligible transferee. */
  transferLeadership(to: MemberId): boolean {
    const transferee = this.transfereeOf(to);
    if (transferee !== noMember) {
      this.#transferee = transferee;
      const delayTicks = Math.max(this.#paths.delayTicks(transferee), this.#commitDelayTicks);
      this.#transferTicks = maxTransferTicks + Math.floor(3 * delayTicks);
      this.#hasAskedTransferee = false;
    }
    return transferee !== noMember;
  }

  /**
   * The round trip to the nearest quorum, which a transfer also waits for. An unfit leader may not
   * count towards that quorum.
   */
  get #commitDelayTicks(): number {
    const { voters } = this.#store.log.members;
    const needed = (voters.length >> 1) + (this.#paths.handicapOf(this.#self) > 0 ? 1 : 0);
    const delays = voters
      .filter((id) => id !== this.#self && !this.#silent.has(id))
      .map((id) => this.#paths.delayTicks(id))
      .sort((one, other) => one - other);
    return delays.slice(0, needed).at(-1) ?? 0;
  }

  read(): number | null {
    return this.isServing ? this.#reads.add(this.#store.committed) : null;
  }

  // --- outgoing messages

  /**
   * Sends entries up to `maxSendableIndex` before they are locally durable, so that followers write
   * in parallel with the leader. A new commit index is piggybacked on the next append, and is sent
   * immediately only if the whole log is committed and `delaysCommit` is false. If the call sets
   * `isDeferring`, the caller must soon call again without `mayDefer`.
   */
  replicate(maxSendableIndex: number, delaysCommit: boolean, mayDefer: boolean): void {
    const { log, committed } = this.#store;
    this.#reads.beginRound();
    const last = Math.min(log.lastIndex, maxSendableIndex);
    const sent = committed === log.lastIndex && !delaysCommit ? committed : this.#tickCommitted;
    const isSteady = mayDefer && this.#isSteady;
    this.isDeferring = false;
    for (const progress of this.#followers) {
      progress.assertWithin(log.lastIndex);
      if (this.#silent.has(progress.id)) {
        continue;
      }
      const isDeferred = isSteady && this.#mayWait(progress) && this.#isOutsideQuorum(progress);
      this.isDeferring ||= isDeferred;
      progress.isDeferred = isDeferred || (progress.isDeferred && progress.match < log.lastIndex);
      this.#sendDue(progress, isDeferred ? 0 : last, sent, isSteady ? sent : committed);
    }
    // Wait until all earlier proposals are committed, so that their proposers get the result from
    // this leader.
    const isTransfereeReady =
      committed === log.lastIndex && this.#progressOf(this.#transferee)?.match === committed;
    if (isTransfereeReady && !this.#awaitsDisk && !this.#hasAskedTransferee) {
      this.#hasAskedTransferee = true;
      const after = this.bypassesDisk ? 0 : this.#store.wantedChange;
      this.#outbox.send(this.#transferee, { kind: "timeoutNow", term: this.term }, after);
    }
  }

  /**
   * Some entries cannot be applied ahead of the disk. The transfer waits for them without a
   * timeout; the caller may resign instead.
   */
  get #awaitsDisk(): boolean {
    return this.bypassesDisk && this.#store.cache.applied < this.#store.committed;
  }

  /** Whether the followers that form the quorum keep up, and the membership is not changing. */
  get #isSteady(): boolean {
    const { log, committed } = this.#store;
    const { leaving, learners } = log.members;
    return (
      log.lastIndex - committed <= maxDeferredUncommitted &&
      log.membersIndex <= committed &&
      leaving.length + learners.length === 0
    );
  }

  /**
   * Whether the leader forms a quorum with followers that are ahead of this one, or reached the
   * same index earlier. It then gets several entries in one message, which saves socket writes and
   * syncs.
   */
  #isOutsideQuorum({ match, advancedAt }: Progress): boolean {
    let ahead = 0;
    for (const other of this.#followers) {
      const isAhead =
        other.match > match || (other.match === match && other.advancedAt < advancedAt);
      ahead += isAhead && other.mode === "replicating" && !this.#silent.has(other.id) ? 1 : 0;
    }
    return ahead > 0 && ahead >= this.#store.log.members.voters.length >> 1;
  }

  /** Whether the follower has unsent entries that do not fill a message yet. */
  #mayWait({ mode, next, sentUpToBytes }: Progress): boolean {
    const unsent = this.#store.log.lastIndex + 1 - next;
    return (
      mode === "replicating" &&
      unsent > 0 &&
      unsent < maxDeferredEntries &&
      this.#appendedBytes - sentUpToBytes < maxMessageBytes
    );
  }

  #sendDue(progress: Progress, last: number, dueCommitted: number, minCommitted: number): void {
    const { round } = this.#reads;
    let bytes = 0;
    while (
      progress.isDue(last, dueCommitted, round) &&
      bytes < this.#paths.freeBytes(progress.id)
    ) {
      bytes += this.#sendNext(progress, round, minCommitted);
    }
  }

  /**
   * The message carries a commit index of at least `minCommitted`. Returns the size of its entries.
   */
  #sendNext(progress: Progress, round: number, minCommitted: number): number {
    const { id: to, sentCommitted } = progress;
    const { log } = this.#store;
    const { term } = this;
    const previousIndex = progress.next - 1;
    const previousTerm = log.termAt(previousIndex);
    if (previousTerm < 0) {
      assert(
        previousIndex < log.snapshotPoint.index,
        "a snapshot is sent for an entry that is not compacted",
      );
      this.#outbox.send(to, { kind: "installSnapshot", term, snapshotPoint: log.snapshotPoint });
      progress.snapshotSent();
      return 0;
    }
    // On a thin line, smaller messages let the first entries commit while the later ones are being
    // sent.
    const maxBytes = Math.min(maxMessageBytes, this.#paths.windowBytes(to));
    const message = spareAppends.take();
    const { entries } = message;
    if (progress.hasRoom) {
      log.from(progress.next, maxBytes, entries);
    }
    const bytes = sizeOf(entries);
    const isStepDue =
      progress.mode !== "replicating" ||
      bytes >= maxQuietBytes ||
      this.#store.committed - sentCommitted >= commitStepEntries;
    const committed = isStepDue ? this.#store.committed : Math.max(sentCommitted, minCommitted);
    message.term = term;
    message.previousIndex = previousIndex;
    message.previousTerm = previousTerm;
    message.committed = committed;
    message.round = round;
    this.#outbox.send(to, message);
    progress.appendSent(previousIndex + entries.length, bytes, committed, round);
    if (progress.next > log.lastIndex) {
      progress.sentUpToBytes = this.#appendedBytes;
    }
    return bytes;
  }

  // --- responses

  answered(from: MemberId, message: Appended): void {
    const { log } = this.#store;
    const progress = this.#progressOf(from);
    // Ignore responses from members that have left the group.
    if (progress === undefined || message.index > log.lastIndex) {
      return;
    }
    if (message.isAccepted && message.index > progress.match) {
      progress.advancedAt = ++this.#advances;
    }
    progress.answered(message);
    progress.lag.timeAgainst(this.#store.committed, 0);
    if (message.isAccepted) {
      this.commitAgreed();
      return;
    }
    let common = Math.min(message.hintIndex, log.lastIndex);
    while (common > log.snapshotPoint.index && log.termAt(common) > message.hintTerm) {
      common--;
    }
    progress.refused(message.index, common);
  }

  /**
   * Advances the commit index. The leader counts towards the quorum only for its durable or cached
   * entries. Only an entry of the current term is committed by counting replicas; earlier entries
   * are committed with it.
   */
  commitAgreed(): void {
    const { log, committed } = this.#store;
    const ofQuorum = quorumIndex(log.quorumMembers, this.#matchOf, log.loweredQuorum);
    // A leader that removes itself waits for its own disk, so that it applies the earlier proposals
    // and answers their proposers.
    const isRemoving = log.members.leaving.length > 0 && !log.members.voters.includes(this.#self);
    const agreed = this.#withoutPartialGroup(
      isRemoving ? Math.min(ofQuorum, this.#store.storedIndex) : ofQuorum,
    );
    if (agreed <= committed || log.termAt(agreed) !== this.term) {
      return;
    }
    assert(this.#store.state.term === this.term, "a deposed leader advances the commit index");
    assert(agreed <= ofQuorum, "an entry is committed before a quorum has it");
    this.#store.commit(agreed);
    const { voters, leaving, learners } = log.members;
    if (log.membersIndex > agreed) {
      return;
    }
    if (leaving.length > 0) {
      this.#appendMembers({ voters, leaving: [], learners });
    } else if (!voters.includes(this.#self) && !this.isOver) {
      this.#outbox.sendStored(this.#bestTransferee(), { kind: "timeoutNow", term: this.term });
      this.isOver = true;
    }
  }

  /** The commit index never stops between these two entries. Ranges are given in log order. */
  commitTogether(first: number, last: number): void {
    if (first <= this.#store.committed) {
      return;
    }
    const previous = this.#groups.at(-1);
    if (previous !== undefined && first <= previous.last) {
      previous.last = last;
    } else {
      this.#groups.push({ first, last });
    }
  }

  /** The first index from `index` on at which applying may stop. */
  endOfGroup(index: number): number {
    return this.#groupSplitAt(index)?.last ?? index;
  }

  #withoutPartialGroup(index: number): number {
    const group = this.#groupSplitAt(index);
    return group === null ? index : group.first - 1;
  }

  /** The group that has both this entry and the next one. */
  #groupSplitAt(index: number): EntryRange | null {
    for (const group of this.#groups) {
      if (group.last > index) {
        return group.first <= index ? group : null;
      }
    }
    return null;
  }

  applied(entries: readonly Entry[], upTo: number): void {
    const groups = this.#groups;
    while (groups[0] !== undefined && groups[0].last <= upTo) {
      groups.shift();
    }
    for (const { term, bytes } of entries) {
      this.#proposedBytes -= term === this.term ? bytes.length : 0;
    }
    this.isServing ||= upTo >= this.#firstIndex;
  }

  /** Removes and returns the tickets of the reads that can be served from the applied state. */
  takeReadable(applied: number): readonly number[] {
    return this.#reads.areWaiting ? this.#takeConfirmed(applied) : none;
  }

  #takeConfirmed(applied: number): readonly number[] {
    return this.#reads.take(this.#store.log, applied, (id) =>
      id === this.#self ? this.#reads.round : (this.#progressOf(id)?.round ?? 0),
    );
  }

  // --- internals

  #append(kind: number, bytes: Uint8Array): number {
    const index = this.#store.log.lastIndex + 1;
    this.#store.append({ index, term: this.term, kind, bytes });
    return index;
  }

  #appendMembers(members: Members): void {
    this.#append(entryKind.members, encodeMembers(members));
    this.#follow(members);
  }

  /** Starts probing new members and drops the progress of removed ones. */
  #follow(members: Members): void {
    const next = this.#store.log.lastIndex + 1;
    this.#followers = allOf(members)
      .filter((id) => id !== this.#self)
      .map((id) => this.#progressOf(id) ?? new Progress(id, next, this.#paths));
  }

  #progressOf(id: MemberId): Progress | undefined {
    for (const progress of this.#followers) {
      if (progress.id === id) {
        return progress;
      }
    }
    return undefined;
  }

  #lacksLittle(id: MemberId): boolean {
    const { log, committed } = this.#store;
    const match = this.matchOf(id);
    const maxBytes = Math.max(maxLagBytes, 2 * this.#paths.windowBytes(id));
    return (
      match >= log.snapshotPoint.index && match + log.from(match + 1, maxBytes).length >= committed
    );
  }

  #isUnfinished(progress: Progress): boolean {
    const { log, committed } = this.#store;
    return (
      !this.#silent.has(progress.id) &&
      !progress.isDone(log.lastIndex, committed, this.#reads.round)
    );
  }

  /**
   * Picks the fittest and then most up-to-date reachable voter. Ties go to the nearest, and then to
   * the next voter in the list, so that leadership rotates.
   */
  #bestTransferee(): MemberId {
    const { voters } = this.#store.log.members;
    const at = voters.indexOf(this.#self) + 1;
    const others = [...voters.slice(at), ...voters.slice(0, at)];
    const transferees = others.filter((id) => id !== this.#self && !this.#silent.has(id));
    const paths = this.#paths;
    const compare = (one: MemberId, other: MemberId): number =>
      paths.handicapOf(one) - paths.handicapOf(other) ||
      this.matchOf(other) - this.matchOf(one) ||
      Math.trunc((paths.distanceTicks(one) - paths.distanceTicks(other)) / nearTicks);
    return transferees.sort(compare)[0] ?? noMember;
  }
}

interface Read {
  readonly ticket: number;
  /** The commit index that must be applied before the read is served. */
  readonly index: number;
  /** The round that confirms the leadership for this read. */
  readonly round: number;
}

/**
 * Queues linearizable reads until a quorum has confirmed that this node is still the leader. All
 * reads that arrive between two rounds of messages share the next round. No clock is needed.
 */
class Reads {
  /** The most recently started round. */
  round = 0;
  readonly #waiting: Read[] = [];
  #lastTicket = 0;

  get areWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  add(index: number): number {
    this.#lastTicket++;
    this.#waiting.push({ ticket: this.#lastTicket, index, round: this.round + 1 });
    return this.#lastTicket;
  }

  beginRound(): void {
    if ((this.#waiting.at(-1)?.round ?? 0) > this.round) {
      this.round++;
    }
  }

  /**
   * Removes and returns the tickets of the reads that can be served. `roundOf` gives the last round
   * that a member confirmed.
   */
  take(
    { quorumMembers, loweredQuorum }: RaftLog,
    applied: number,
    roundOf: (id: MemberId) => number,
  ): readonly number[] {
    const isReady = ({ index, round }: Read): boolean =>
      index <= applied && isQuorum(quorumMembers, (id) => roundOf(id) >= round, loweredQuorum);
    const count = this.#waiting.findIndex((read) => !isReady(read));
    return this.#waiting
      .splice(0, count < 0 ? this.#waiting.length : count)
      .map(({ ticket }) => ticket);
  }
}
