// Runs one group's replica on this server: performs the Raft node's actions against the journal,
// the peers and the state machine.

import { assert, unreachable } from "../base/assert.ts";
import type { IntegerSource } from "../base/ids.ts";
import { clearList } from "../base/lists.ts";
import type { TimeSlice } from "../base/scheduler.ts";
import { ApplyPace } from "../raft/apply-pace.ts";
import { ApplySlices } from "../raft/apply-slices.ts";
import { type Entry, entryKind, type SnapshotPoint } from "../raft/entry.ts";
import type { MembersRefusal, ProposalRefusal } from "../raft/leadership.ts";
import type { RaftLog } from "../raft/log.ts";
import type { Changes, SavedMember } from "../raft/member-store.ts";
import { allOf, isJoining, type MemberId, type Members, noMember } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import type { Action } from "../raft/outbox.ts";
import { diverged, RaftNode } from "../raft/raft-node.ts";
import type { WriteCache } from "../raft/write-cache.ts";
import type { GroupItem, ReplicaMessage } from "./frame.ts";
import { GroupPaths, type MemberPaths } from "./group-paths.ts";
import { GroupSpace, type SpaceOwner } from "./group-space.ts";
import { JournalWaits } from "./journal-waits.ts";
import { LeaderWait } from "./leader-wait.ts";
import { Lease } from "./lease.ts";
import { Linger } from "./linger.ts";
import { LogPurge } from "./log-purge.ts";
import { LogRetention, type MemberLiveness } from "./log-retention.ts";
import { ReadIndex } from "./read-index.ts";
import { hasAppliedFrom } from "./recovered-log.ts";
import type { ReplicatedState } from "./replicated-state.ts";
import { raftTickMillis } from "./ticker.ts";

/** A replica that lacks at most this many committed entries counts as up to date. */
const maxLagEntries = 1000;

export interface GroupOwner extends MemberLiveness, MemberPaths, SpaceOwner {
  readonly draw: IntegerSource;
  readonly wallNanos: bigint;
  readonly monotonicMillis: number;
  /** Schedules the group's pending work for the end of the turn. */
  touch(group: ReplicaGroup): void;
  nextTurn(work: () => void): void;
  /** The time of all groups in this turn. */
  readonly slice: TimeSlice;
  change(group: ReplicaGroup, changes: Changes): void;
  /** The message is valid only during the call. */
  send(group: ReplicaGroup, to: MemberId, message: Message): void;
  requestSnapshot(group: ReplicaGroup, from: MemberId): void;
  post(to: MemberId, item: GroupItem): void;
}

function othersOf(members: Members, self: MemberId): readonly MemberId[] {
  return allOf(members).filter((id) => id !== self);
}

function isData({ kind }: Entry): boolean {
  return kind === entryKind.data;
}

function dataAfter(entries: readonly Entry[], index: number): readonly Entry[] {
  return entries.filter((entry) => entry.index > index && isData(entry));
}

export class ReplicaGroup {
  readonly name: string;
  readonly id: MemberId;
  readonly state: ReplicatedState;
  /** The term with which the replica was opened. Its stored state reflected no later one. */
  readonly termAtStart: number;
  readonly readIndex: ReadIndex;
  readonly paths: GroupPaths;
  readonly space: GroupSpace;
  readonly retention: LogRetention;
  readonly purge: LogPurge = new LogPurge(this, (index) => this.#compact(index));
  /** Like `purge`, for entries that may stay for half a minute. */
  readonly slowPurge: LogPurge = new LogPurge(this, (index) => this.#compact(index));
  /** The time at which the current leadership began, or null if this replica is not the leader. */
  leaderSinceNanos: bigint | null = null;
  /** The term in which the state acts as the leader, or 0. */
  #leaderTerm = 0;
  /** The lease of the current leadership, or null if this replica is not the leader. */
  lease: Lease | null = null;
  /** True while the group is in the replicator's list of pending work. */
  isTouched = false;
  readonly linger: Linger = new Linger();
  readonly #slices: ApplySlices | null;
  readonly #pace: ApplyPace | null;
  readonly #owner: GroupOwner;
  #node: RaftNode;
  readonly #waits: JournalWaits = new JournalWaits(this);
  /** Reused by `work`. It is empty unless a call is in progress. */
  readonly #actions: Action[] = [];
  /** True during the state's `flush`, after which the node's actions are taken anyway. */
  #isFlushing = false;
  /**
   * True while a busy leader's state collects its changes in one entry, because the journal could
   * not write them yet.
   */
  #isCollecting = false;
  /**
   * Later entries are delayed until the current journal write completes, and are then sent as one
   * batch.
   */
  #maxSendableIndex = 0;
  /** The state includes all entries up to this index. */
  #stateIndex: number;
  #peersOf: Members | null = null;
  #peers: readonly MemberId[] = [];
  readonly #readers: Map<number, (isGood: boolean) => void> = new Map();
  readonly #leaderWait: LeaderWait = new LeaderWait();
  /** The most recent serving leader since this process started; initially `noMember`. */
  lastLeader: MemberId = noMember;
  /**
   * True if this replica has been the leader since this process started, so that peers may still
   * believe that it is.
   */
  #hasBeenLeader = false;

  /**
   * `isIntact` means that the state includes all compacted entries. Otherwise the replica needs a
   * snapshot from a peer.
   */
  constructor(
    name: string,
    id: MemberId,
    state: ReplicatedState,
    { saved, isIntact }: { readonly saved: SavedMember; readonly isIntact: boolean },
    owner: GroupOwner,
  ) {
    this.name = name;
    this.id = id;
    this.state = state;
    this.termAtStart = saved.state.term;
    this.#owner = owner;
    this.paths = new GroupPaths(this, owner);
    this.space = new GroupSpace(this, owner);
    this.retention = new LogRetention(this, owner, (index) => this.#compact(index));
    this.readIndex = new ReadIndex(this, owner);
    this.#stateIndex = isIntact ? saved.log.snapshotPoint.index : 0;
    const onPaused = (resume: () => void): void => owner.nextTurn(() => this.withNode(resume));
    this.#slices = state.appliesInSlices ? new ApplySlices(onPaused, state) : null;
    this.#pace = state.appliesInSlices ? new ApplyPace(owner.slice, onPaused, state) : null;
    this.#node = this.#createNode(saved, this.#stateIndex);
  }

  #createNode(saved: SavedMember, stateIndex: number): RaftNode {
    const { id, paths } = this;
    const { draw } = this.#owner;
    const node = new RaftNode(id, saved, draw, stateIndex, paths, this.#slices, this.#pace);
    node.saved.cache.policy = this.state.caching ?? null;
    node.saved.hasApplied = (index): boolean => hasAppliedFrom(node.saved, this.state, index);
    return node;
  }

  /**
   * Declares that the group is older than this process, so that a restored disk may lack some of
   * its terms.
   */
  mayBeRestored(): void {
    this.#node.mayBeRestored(() => Number(this.#owner.wallNanos / 1_000_000n));
  }

  // --- interface for the state machine

  get isLeading(): boolean {
    return this.#node.isLeading;
  }

  /** The current leader, or `noMember` if none is known. */
  get leader(): MemberId {
    return this.#node.leader;
  }

  /** Whether this replica last campaigned at the request of a leader. */
  get isTransferee(): boolean {
    return this.#node.isTransferee;
  }

  /** Whether that campaign is still open and can succeed. */
  get isTakingOver(): boolean {
    return this.#node.isTakingOver;
  }

  get term(): number {
    return this.#node.term;
  }

  /** The term, vote and log from which the replica can be resumed. */
  get saved(): SavedMember {
    return this.#node.saved;
  }

  get cache(): WriteCache {
    return this.#node.saved.cache;
  }

  /** True if all of `saved` is durable. */
  get isStored(): boolean {
    return this.#waits.storedChange >= this.#node.saved.wantedChange;
  }

  /** The vote in the current term, or `noMember`. */
  get vote(): MemberId {
    return this.#node.saved.state.vote;
  }

  get members(): Members {
    return this.#node.log.members;
  }

  get log(): RaftLog {
    return this.#node.log;
  }

  /**
   * The size of the entries in memory, including compacted ones that the journal still refers to.
   */
  get memoryBytes(): number {
    return this.#node.log.bytes + this.#waits.compactedBytes;
  }

  /** What the entries in memory have yet to add to the journal and to the state. */
  get unwrittenBytes(): number {
    const { log, applied, saved } = this.#node;
    return log.bytesAfter(applied) + log.bytesAfter(saved.storedIndex);
  }

  get applied(): number {
    return this.#node.applied;
  }

  /**
   * True between the slices of a backlog. After a restart, parts of the state may then be ahead of
   * `applied`.
   */
  get isBetweenSlices(): boolean {
    return this.hasUnapplied && this.#slices?.hasRest(this.applied) === true;
  }

  get committed(): number {
    return this.#node.committed;
  }

  /** True if this replica has applied nearly all entries that the leader reports as committed. */
  get isUpToDate(): boolean {
    const lag = this.#node.behind - (this.#pace?.postponed ?? 0);
    return lag <= maxLagEntries && !this.#node.lacksState;
  }

  /**
   * True if another replica is the leader, or this one is and has applied all entries of earlier
   * terms.
   */
  get isServed(): boolean {
    const { leader } = this.#node;
    return leader === this.id ? this.leaderSinceNanos !== null : leader !== noMember;
  }

  /** The number of ticks that the group has been without a serving leader. */
  get leaderlessTicks(): number {
    return this.isServed ? 0 : this.#leaderWait.ticks;
  }

  /** True if no entry that this replica acknowledged is missing or damaged, so that it may vote. */
  get isWhole(): boolean {
    return this.#node.isWhole;
  }

  /** The log may be shorter than the one this replica acknowledged. */
  get isRecovering(): boolean {
    return this.#node.isRecovering;
  }

  /**
   * True if the log is intact and the replica has applied everything that was committed when it
   * started or last fell behind.
   */
  get hasCaughtUp(): boolean {
    return this.#node.hasCaughtUp;
  }

  /**
   * Lists every replica that may have a committed entry; null if that is unknown. A recovering
   * replica votes only after hearing from all.
   */
  set electorate(ids: readonly MemberId[] | null) {
    this.#node.electorate = ids;
  }

  /** The reason why this replica halted, or null. */
  get error(): string | null {
    return this.#node.error;
  }

  /** The reason why proposals are currently rejected, or null. */
  get refusal(): ProposalRefusal | null {
    return this.#node.refusal;
  }

  /**
   * Appends an entry unconditionally and returns its index. The state must check `refusal` before
   * it accepts new requests; entries that result from other entries are never rejected. If the
   * leadership has been lost, the state is notified in the same turn and the entry is never
   * applied.
   */
  append(bytes: Uint8Array): number {
    this.linger.appended();
    if (!this.#isFlushing) {
      this.#owner.touch(this);
    }
    const index = this.#node.append(bytes);
    this.lease?.appended(index);
    return index;
  }

  /** Requests a call to the state's `flush` at the end of the turn. */
  wantFlush(): void {
    this.#owner.touch(this);
  }

  /** Ends the delay of commit indexes and collected changes, because a request depends on them. */
  stopLingering(): void {
    this.linger.stop();
    if (this.linger.isWaiting) {
      this.#owner.touch(this);
    }
  }

  /** Whether a heartbeat of the member's server has arrived since it was last down. */
  isUp(id: MemberId): boolean {
    return this.#owner.isUp(id);
  }

  /**
   * This leader commits the entries from `first` to `last` in one step, so its state never shows
   * only some of them.
   */
  commitTogether(first: number, last: number): void {
    this.#node.followers?.commitTogether(first, last);
  }

  /**
   * Returns the index of the new entry, or the reason for rejecting it. The caller must not modify
   * `bytes` afterwards.
   */
  propose(bytes: Uint8Array): number | ProposalRefusal {
    this.#owner.touch(this);
    return this.#node.propose(bytes);
  }

  /**
   * Starts a linearizable read. `onReady` gets true if this replica is still the leader and has
   * applied everything committed before the call.
   */
  read(onReady: (isGood: boolean) => void): void {
    const ticket = this.#node.read();
    if (ticket === null) {
      onReady(false);
    } else {
      this.#readers.set(ticket, onReady);
      this.#owner.touch(this);
    }
  }

  canTransferLeadership(to: MemberId = noMember): boolean {
    return (this.#node.followers?.transfereeOf(to) ?? noMember) !== noMember;
  }

  /**
   * Starts a leadership transfer. Returns false if this replica is not the leader or there is no
   * eligible transferee.
   */
  transferLeadership(to: MemberId = noMember): boolean {
    this.#owner.touch(this);
    return this.#node.transferLeadership(to);
  }

  /**
   * Starts a membership change, which completes by itself. New voters must already be learners.
   * Returns null, or the reason for a rejection.
   */
  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    this.#owner.touch(this);
    return this.#node.changeMembers(voters, learners);
  }

  /**
   * Sets the quorum size after a majority was permanently lost; 0 restores the normal majority.
   * Entries that only the lost members had are lost, and doing this on both sides of a partition
   * splits the group, so only an operator may request it.
   */
  lowerQuorum(needed: number): void {
    if (this.log.loweredQuorum !== needed) {
      this.log.loweredQuorum = needed;
      this.withNode((node) => node.followers?.commitAgreed());
    }
  }

  /** Names the members whose server is known to have lost their data. See `countedMembers`. */
  setDeadMembers(ids: readonly MemberId[]): void {
    if (ids.join() !== this.log.deadMembers.join()) {
      this.log.deadMembers = ids;
      this.withNode((node) => node.followers?.commitAgreed());
    }
    if (ids.includes(this.leader)) {
      this.withNode((node) => node.notLeading(node.leader, node.term));
    }
  }

  /** Whether enough members are responding to elect a leader. */
  get hasActiveQuorum(): boolean {
    return this.#node.hasActiveQuorum;
  }

  /** The number of votes that form a quorum. */
  get quorum(): number {
    const { quorumMembers, loweredQuorum } = this.log;
    return loweredQuorum || Math.floor(quorumMembers.voters.length / 2) + 1;
  }

  /**
   * Delivers a message to the state. Requests are dropped while it is halted or waits for a
   * snapshot, because the response could be wrong.
   */
  receive(message: ReplicaMessage): void {
    if (message.kind === "response" || (this.error === null && !this.#node.lacksState)) {
      this.guard(() => this.state.receive?.(message));
    }
  }

  /** Sends bytes to the state of another replica, outside the log. They may never arrive. */
  sendToReplica(kind: ReplicaMessage["kind"], to: MemberId, bytes: Uint8Array): void {
    this.#owner.post(to, { kind, group: this.name, from: this.id, to, bytes });
  }

  /** Null unless this replica is the leader. */
  get followers(): RaftNode["followers"] {
    return this.#node.followers;
  }

  /** A member's match index. Only meaningful on the leader. */
  matchOf(id: MemberId): number {
    return this.#node.followers?.matchOf(id) ?? 0;
  }

  /**
   * For how long a follower has needed data and taken none, or 0 unless that is unusually long.
   * Only the leader knows.
   */
  stalledMillisOf(id: MemberId): number {
    return (this.#node.followers?.stalledTicksOf(id) ?? 0) * raftTickMillis;
  }

  /** Whether a member keeps up with the leader. Only the leader knows of members that do not. */
  isCurrent(id: MemberId): boolean {
    return this.#node.followers?.isCurrent(id) ?? true;
  }

  isJoining(id: MemberId): boolean {
    return (
      isJoining(this.members, id) ||
      (this.isLeading && isJoining(this.log.membersAt(this.committed), id))
    );
  }

  /**
   * Whether every reachable follower has applied the log up to `index`. Only meaningful on the
   * leader.
   */
  isAppliedByAll(index: number): boolean {
    return this.#node.followers?.isAppliedByAll(index) ?? false;
  }

  // --- interface for the replicator

  get hasUnapplied(): boolean {
    return this.#node.hasUnapplied;
  }

  get wantsTicks(): boolean {
    return this.#node.wantsTicks;
  }

  /** True if peers may wrongly believe that this replica is still the leader. */
  get isMissed(): boolean {
    return this.#hasBeenLeader && (this.#node.leader === noMember || this.#node.error !== null);
  }

  /** The other members. The same array is returned until the membership changes. */
  get peers(): readonly MemberId[] {
    const { members } = this.#node.log;
    if (members !== this.#peersOf) {
      this.#peersOf = members;
      this.#peers = othersOf(members, this.id);
    }
    return this.#peers;
  }

  /**
   * Restarts the Raft node from the state on disk, because the in-memory log cannot be trusted
   * after a journal failure.
   */
  restart(saved: SavedMember): void {
    this.#waits.reset();
    const stateIndex = Math.min(this.#stateIndex, saved.log.lastIndex);
    const { log } = this;
    this.#node = this.#createNode(saved, stateIndex);
    this.withNode((node) => node.restoreTail(log, this.state.caching?.aheadIndex ?? 0));
  }

  tick(): void {
    this.#leaderWait.tick();
    this.withNode((node) => node.tick());
    if (this.leader === noMember && this.#leaderWait.isCampaignDue(this.term)) {
      this.withNode((node) => node.campaign());
    }
  }

  /**
   * Reports that a member is reachable. That may complete a quorum, so the voters campaign soon, at
   * staggered times.
   */
  connected(id: MemberId): void {
    this.withNode((node) => node.onPeerActive(id));
    const position = Math.max(this.members.voters.indexOf(this.id), 0);
    this.#leaderWait.campaignAfter(1 + position * this.#node.turnTicks, this.term);
  }

  /**
   * Reports that a member is down. A leader may step down now, so it first appends the changes that
   * it has accepted.
   */
  silent(id: MemberId, mayReturn = false): void {
    if (this.isLeading) {
      this.#flushState(false);
    }
    this.withNode((node) => node.silent(id, mayReturn && this.state.electionGrace?.begin(id)));
  }

  /**
   * Passes an event to the Raft node and schedules the resulting work. An exception halts the
   * replica, as in `guard`.
   */
  withNode(event: (node: RaftNode) => void): void {
    try {
      event(this.#node);
    } catch (error) {
      this.#contain(error);
    }
    this.#owner.touch(this);
  }

  receiveMessage(from: MemberId, message: Message): void {
    try {
      if (message.kind === "append" && this.space.mustDecline(message)) {
        this.#node.decline(from, message);
      } else {
        this.#node.receive(from, message);
      }
    } catch (error) {
      this.#contain(error);
    }
    this.#owner.touch(this);
  }

  stored(change: number): void {
    const { leader, committed } = this;
    this.#waits.storedChange = change;
    try {
      this.#node.stored(change);
      this.state.caching?.stored(this.#node.saved.storedIndex);
    } catch (error) {
      this.#contain(error);
    }
    // Usually a leader still waits for a follower, and a follower has only its response to send.
    if (
      leader === noMember ||
      this.committed > committed ||
      this.hasUnapplied ||
      this.saved.state.hasPartialCopy === true ||
      this.#waits.compactedBytes > 0
    ) {
      this.#owner.touch(this);
    }
    this.#waits.release(change);
  }

  /**
   * Ends write caching before a clean stop, so that the replica may vote at once when it is
   * resumed.
   */
  closeCache(): void {
    this.cache.isClosed = true;
    if (this.saved.state.isCaching === true) {
      this.work(false);
    }
  }

  /**
   * Halts the replica on request. Pending changes are passed to the journal, and the state is
   * notified before this returns.
   */
  halt(reason: string): void {
    this.closeCache();
    this.stopLingering();
    this.work(false);
    this.withNode((node) => node.halt(reason));
    this.work(false);
  }

  /**
   * Halts a replica whose state differs from that of a quorum. A leader first names a successor.
   */
  diverge(successor: MemberId): void {
    this.withNode((node) => node.resign(successor));
    this.halt(diverged);
  }

  /**
   * Performs the node's actions. While the journal is busy, new entries are sent when their own
   * write can start, unless they are cached. With `storesFirst`, the caller must call again after
   * the journal's write if `hasUnapplied` is set.
   */
  work(isJournalBusy: boolean, storesFirst = false): void {
    const isWriting = isJournalBusy && !this.#node.saved.isCaching && !this.followers?.bypassesDisk;
    const { linger, state } = this;
    const mayWait = linger.begin() && this.#node.refusal === null;
    this.#isCollecting = isWriting && mayWait && this.members.leaving.length === 0;
    if (!this.#isCollecting && this.#flushState(mayWait)) {
      linger.wait(this.#owner.monotonicMillis);
    }
    this.#haltIfFailed();
    if (!isWriting) {
      this.#maxSendableIndex = this.log.lastIndex;
    }
    this.#hasBeenLeader ||= this.#node.isLeading;
    const delaysCommit = mayWait && state.needsCommitAtOnce !== true;
    const mayDefer = delaysCommit && linger.isRapid;
    do {
      this.#perform(delaysCommit, mayDefer, storesFirst);
    } while (this.#pace?.continues(this.log, this.applied));
    if (this.#node.followers?.isDeferring === true) {
      linger.wait(this.#owner.monotonicMillis);
    }
    if (this.isServed) {
      this.#leaderWait.end();
      this.lastLeader = this.leader;
    }
  }

  #perform(delaysCommit: boolean, mayDefer: boolean, storesFirst: boolean): void {
    // An action may halt the replica, which performs further actions.
    const actions = this.#actions.length === 0 ? this.#actions : [];
    let taken: readonly Action[];
    try {
      taken = this.#node.takeActions(
        this.#maxSendableIndex,
        delaysCommit,
        mayDefer,
        storesFirst,
        actions,
      );
    } catch (error) {
      // The halted node discards its changes and messages.
      this.#contain(error);
      taken = this.#node.takeActions();
    }
    for (const action of taken) {
      this.#do(action);
    }
    clearList(actions);
  }

  #flushState(mayWait: boolean): boolean {
    let hasKept = false;
    this.#isFlushing = true;
    try {
      hasKept = this.state.flush?.(mayWait) === true;
    } catch (error) {
      this.#contain(error);
    }
    this.#isFlushing = false;
    return hasKept;
  }

  /**
   * Runs code of the state machine. An exception halts this replica, if the state can contain it.
   */
  guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#contain(error);
    }
  }

  #contain(error: unknown): void {
    if (this.state.contain === undefined) {
      throw error;
    }
    this.state.contain(error);
    this.#haltIfFailed();
  }

  #haltIfFailed(): void {
    const failure = this.error === null ? (this.state.failure ?? null) : null;
    if (failure !== null) {
      this.#node.halt(failure);
      this.#owner.touch(this);
    }
  }

  /** True if entries or changes are delayed until the current journal write completes. */
  get awaitsJournal(): boolean {
    return this.isLeading && (this.#isCollecting || this.#maxSendableIndex < this.log.lastIndex);
  }

  get needsTrimming(): boolean {
    const { log, purge, slowPurge } = this;
    return log.snapshotPoint.index < log.lastIndex || purge.isPending || slowPurge.isPending;
  }

  /**
   * The snapshot point of the current state, or null if the state cannot serve as a snapshot now.
   */
  currentSnapshotPoint(): SnapshotPoint | null {
    const { log, applied, lacksState } = this.#node;
    return lacksState || this.error !== null || this.#stateIndex !== applied || this.isBetweenSlices
      ? null
      : { index: applied, term: log.termAt(applied), members: log.membersAt(applied) };
  }

  /** Called when an installed snapshot has become durable, or could not be stored. */
  snapshotInstalled(snapshotPoint: SnapshotPoint, isDurable: boolean): void {
    if (isDurable) {
      this.withNode((node) => node.snapshotInstalled(snapshotPoint));
    } else {
      this.withNode((node) => node.halt("a snapshot could not be stored"));
    }
  }

  /**
   * Called before each chunk. A snapshot must not take the state back, perhaps before another one
   * that is still being synced.
   */
  admitSnapshot(index: number): boolean {
    return index > this.applied && index >= this.#stateIndex && this.#node.copy.admit(index);
  }

  /** Called just before a received snapshot replaces the state. */
  replaced(snapshotPoint: SnapshotPoint): void {
    this.#stateIndex = snapshotPoint.index;
  }

  #compact(index: number): void {
    this.withNode((node) => {
      assert(index <= this.state.durableIndex, "entries are compacted before the state is durable");
      const entries = node.compact(index).filter(isData);
      this.#waits.keep(entries, node.saved.wantedChange);
    });
  }

  /** Sends a Raft message that depends on no unstored change. */
  sendNow(to: MemberId, message: Message): void {
    this.state.beforeSend?.(to, message);
    this.#owner.send(this, to, message);
  }

  #do(action: Action): void {
    switch (action.kind) {
      case "store":
        this.#store(action.changes);
        break;
      case "send":
        this.#waits.send(action);
        break;
      case "stopLeading":
        this.#stopLeading();
        break;
      case "apply":
        this.#apply(action.entries);
        this.retention.applied();
        break;
      case "lead":
        this.#lead(action.term);
        break;
      case "read":
        this.#answerReaders(action.tickets, this.error === null);
        break;
      case "fetchSnapshot":
        this.#owner.requestSnapshot(this, action.from);
        break;
      case "halt":
        this.#waits.dropMessages();
        this.state.halted(action.reason);
        break;
      default:
        unreachable(action);
    }
  }

  #store(changes: Changes): void {
    try {
      this.#owner.change(this, changes);
    } catch (error) {
      this.#contain(error);
    }
  }

  #stopLeading(): void {
    this.leaderSinceNanos = null;
    this.#leaderTerm = 0;
    this.lease?.end();
    this.lease = null;
    this.stopLingering();
    this.guard(() => this.state.stopLeading());
    this.#answerReaders([...this.#readers.keys()], false);
  }

  /** Applying the entries that preceded this action may have halted the replica. */
  #lead(term: number): void {
    if (this.error === null) {
      this.leaderSinceNanos = this.#owner.wallNanos;
      this.#leaderTerm = term;
      this.lease = new Lease(this, this.#owner);
      if (this.#node.mayLackCommitted) {
        this.state.caching?.reportPossibleLoss();
      }
      this.guard(() => this.state.lead(term));
    }
  }

  #apply(entries: readonly Entry[]): void {
    const index = entries.at(-1)?.index ?? 0;
    this.lease?.committed(index);
    if (this.leaderSinceNanos !== null && this.state.flush !== undefined) {
      this.linger.committed(this.#owner.monotonicMillis);
    }
    if (index > this.#stateIndex) {
      const isFresh = index - entries.length >= this.#stateIndex && entries.every(isData);
      const fresh = isFresh ? entries : dataAfter(entries, this.#stateIndex);
      try {
        assert(index - entries.length <= this.#stateIndex, "the state has skipped an entry");
        // A leader's state acknowledges its proposals by their index alone.
        assert(
          this.#leaderTerm === 0 || (entries.at(-1)?.term ?? 0) <= this.#leaderTerm,
          "a leader would take its successor's entries for its own proposals",
        );
        this.#stateIndex = index;
        for (const entry of entries) {
          this.state.terms?.add(entry.index, entry.term);
        }
        if (index > this.#node.saved.storedIndex) {
          this.state.caching?.applyingAhead(fresh, index);
        }
        if (!this.state.apply(fresh, index)) {
          this.#node.halt(this.state.failure ?? "a committed entry cannot be decoded");
          this.#owner.touch(this);
        }
      } catch (error) {
        this.#contain(error);
      }
    }
  }

  #answerReaders(tickets: readonly number[], isGood: boolean): void {
    for (const ticket of tickets) {
      const onReady = this.#readers.get(ticket);
      this.#readers.delete(ticket);
      onReady?.(isGood);
    }
  }
}
