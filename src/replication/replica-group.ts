// One group's replica on this server: it does for its member what that wants done, with the journal, the peers and the state.

import { unreachable } from "../base/assert.ts";
import type { IntegerSource } from "../base/ids.ts";
import type { Action } from "../raft/action.ts";
import { type Entry, entryKind, type SnapshotPoint } from "../raft/entry.ts";
import type { MembersRefusal, ProposalRefusal } from "../raft/leadership.ts";
import type { RaftLog } from "../raft/log.ts";
import type { Changes, SavedMember } from "../raft/member-store.ts";
import { allOf, type MemberId, type Members, noMember } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import { RaftNode } from "../raft/raft-node.ts";
import type { FrameItem, ReplicaMessage } from "./frame.ts";
import { ReadIndex } from "./read-index.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/** Entries that are kept for members which are a little behind, when the state has them. */
const maxRetainedBytes = 1024 * 1024;
/** Between two members that ask to be elected when they meet. */
const turnTicks = 2;
/** Committed entries that a replica may lack and still counts as up to date. */
const maxLagEntries = 1000;
/** A group without anything new for so long keeps none, if it has more than these: a few are not worth what it costs to sync a state. */
const idleTicks = 100;
const maxIdleBytes = 16 * 1024;

/** How long a leader keeps entries that are due for purging, so that a slow follower need not take a snapshot. */
const maxPurgeDelayTicks = 50;

export interface GroupOwner {
  readonly draw: IntegerSource;
  readonly wallNanos: bigint;
  /** Something is to be done for it, at the end of the turn. */
  touch(group: ReplicaGroup): void;
  change(group: ReplicaGroup, changes: Changes): void;
  send(group: ReplicaGroup, to: MemberId, message: Message): void;
  snapshotId(group: ReplicaGroup, from: MemberId): void;
  post(to: MemberId, item: FrameItem): void;
  /** The protocol level of this member's server, or null before its first heartbeat. */
  levelOf(id: MemberId): number | null;
}

interface Held {
  readonly to: MemberId;
  readonly message: Message;
  readonly after: number;
}

export class ReplicaGroup {
  readonly name: string;
  readonly id: MemberId;
  readonly state: ReplicatedState;
  readonly readIndex: ReadIndex;
  /** When its present leadership began; null: it does not lead. */
  leaderSinceNanos: bigint | null = null;
  readonly #owner: GroupOwner;
  #node: RaftNode;
  #held: Held[] = [];
  #storedChange = 0;
  /** Entries behind that wait for the disk, and then leave together. */
  #maxSendableIndex = 0;
  /** The state has all up to here. */
  #stateIndex: number;
  #idleTicks = 0;
  #peersOf: Members | null = null;
  #peers: readonly MemberId[] = [];
  readonly #readers: Map<number, (isGood: boolean) => void> = new Map();
  #leaderlessTicks = 0;
  /** Until it asks to be elected, if nobody leads. */
  #turnTicks = 0;
  /** Who served last since this process began; nobody at first. */
  lastLeader: MemberId = noMember;
  /** It led since this process began: others may still believe that it does. */
  #hasBeenLeader = false;
  /** The entries up to this index hold data that must not stay on disk; 0 if there are none. */
  #purgeIndex = 0;
  #purgeTicks = 0;

  /** `isIntact`: the state has all that the log has given away. Otherwise a copy of another one's is needed. */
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
    this.#owner = owner;
    this.readIndex = new ReadIndex(this, owner);
    this.#stateIndex = isIntact ? saved.log.marker.index : 0;
    this.#node = new RaftNode(id, saved, owner.draw, this.#stateIndex);
  }

  // --- for whom the state is

  get isLeading(): boolean {
    return this.#node.isLeading;
  }

  /** Nobody: there is none, or it is not known. */
  get leader(): MemberId {
    return this.#node.leader;
  }

  get term(): number {
    return this.#node.term;
  }

  /** What it has to go on with. */
  get saved(): SavedMember {
    return this.#node.saved;
  }

  /** All of that is durable. */
  get isStored(): boolean {
    return this.#storedChange >= this.#node.saved.wantedChange;
  }

  /** Nobody: it gave none in this term. */
  get vote(): MemberId {
    return this.#node.saved.state.vote;
  }

  get members(): Members {
    return this.#node.log.members;
  }

  get log(): RaftLog {
    return this.#node.log;
  }

  get applied(): number {
    return this.#node.applied;
  }

  get committed(): number {
    return this.#node.committed;
  }

  /** It has, more or less, all that its leader says to be committed. */
  get isUpToDate(): boolean {
    return this.#node.behind <= maxLagEntries && !this.#node.lacksState;
  }

  /** Somebody else leads, or this member has applied all that was decided before it was elected. */
  get isServed(): boolean {
    const { leader } = this.#node;
    return leader === this.id ? this.leaderSinceNanos !== null : leader !== noMember;
  }

  /** For how many ticks it has waited for a leader that serves. */
  get leaderlessTicks(): number {
    return this.isServed ? 0 : this.#leaderlessTicks;
  }

  /** Nothing that it confirmed is missing: it may vote. */
  get isWhole(): boolean {
    return this.#node.isWhole;
  }

  /** The log may be shorter than the one this replica acknowledged. */
  get isRecovering(): boolean {
    return this.#node.isRecovering;
  }

  /** It is whole, and has applied everything that was committed when it started or last fell behind. */
  get hasCaughtUp(): boolean {
    return this.#node.hasCaughtUp;
  }

  /** Lists every replica that may hold a committed entry; null if that is unknown. A recovering replica votes only after hearing from all. */
  set electorate(ids: readonly MemberId[] | null) {
    this.#node.electorate = ids;
  }

  /** Removes the applied entries up to `index` from the log and from the journal's files within a few seconds. */
  purge(index: number): void {
    this.#purgeIndex = Math.max(this.#purgeIndex, index);
    this.#owner.touch(this);
  }

  /** Why it takes no part. */
  get error(): string | null {
    return this.#node.error;
  }

  /** Why nothing new should be proposed now; null: it may be. */
  get refusal(): ProposalRefusal | null {
    return this.#node.refusal;
  }

  /**
   * The index that it will be applied with, above that of the one before. For a state that asks `refusal` before it takes
   * something new: what follows from entries is never refused. When this leads no more the state hears it in the same turn,
   * and the entry is never applied.
   */
  append(bytes: Uint8Array): number {
    this.#owner.touch(this);
    return this.#node.append(bytes);
  }

  /** This leader commits the entries from `first` to `last` in one step, so its state never shows only some of them. */
  commitTogether(first: number, last: number): void {
    this.#node.followers?.commitTogether(first, last);
  }

  /** Its index in the log, which rises with each proposal. The bytes must not be changed any more. */
  propose(bytes: Uint8Array): number | ProposalRefusal {
    this.#owner.touch(this);
    return this.#node.propose(bytes);
  }

  /** `onReady` hears whether this is still the leader, and the state has all that was committed when this was called. */
  read(onReady: (isGood: boolean) => void): void {
    const ticket = this.#node.read();
    if (ticket === null) {
      onReady(false);
    } else {
      this.#readers.set(ticket, onReady);
      this.#owner.touch(this);
    }
  }

  canHandOver(to: MemberId = noMember): boolean {
    return (this.#node.followers?.transfereeOf(to) ?? noMember) !== noMember;
  }

  /** Somebody else leads soon. False: this one does not lead, or nobody else can. */
  transferLeadership(to: MemberId = noMember): boolean {
    this.#owner.touch(this);
    return this.#node.transferLeadership(to);
  }

  /** New voters were learners before. Null: it has begun, and ends by itself. */
  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    this.#owner.touch(this);
    return this.#node.changeMembers(voters, learners);
  }

  /**
   * Where most members are gone for good, so many decide; 0: a majority, as always. What only those had who are gone is lost, and two
   * parts that both do this become two groups: only by order of somebody who knows.
   */
  lowerQuorum(needed: number): void {
    if (this.log.loweredQuorum !== needed) {
      this.log.loweredQuorum = needed;
      this.#owner.touch(this);
    }
  }

  /** Names the members whose server is known to have lost their data. See `countedMembers`. */
  setDeadMembers(ids: readonly MemberId[]): void {
    if (ids.join() !== this.log.deadMembers.join()) {
      this.log.deadMembers = ids;
      this.#owner.touch(this);
    }
    if (ids.includes(this.leader)) {
      this.withNode((node) => node.notLeading(node.leader, node.term));
    }
  }

  /** How many have to agree. */
  get quorum(): number {
    const { quorumMembers, loweredQuorum } = this.log;
    return loweredQuorum || Math.floor(quorumMembers.voters.length / 2) + 1;
  }

  /** A question is dropped while the state is halted or waits for a snapshot, because its answer could be wrong. */
  receive(talk: ReplicaMessage): void {
    if (talk.kind === "answer" || (this.error === null && !this.#node.lacksState)) {
      this.state.receive?.(talk);
    }
  }

  /** Sends bytes to the state of another replica, outside the log. They may never arrive. */
  talk(kind: ReplicaMessage["kind"], to: MemberId, bytes: Uint8Array): void {
    this.#owner.post(to, { kind, group: this.name, from: this.id, to, bytes });
  }

  /** Of a leader: how far this member is. */
  matchOf(id: MemberId): number {
    return this.#node.followers?.matchOf(id) ?? 0;
  }

  /** Of a leader: whether everybody who can has applied all up to here. */
  isAppliedByAll(index: number): boolean {
    return this.#node.followers?.isAppliedByAll(index) ?? false;
  }

  // --- for the one that drives it

  get wantsTicks(): boolean {
    return this.#node.wantsTicks;
  }

  /** Others may take it for the leader, and it is not. */
  get isMissed(): boolean {
    return this.#hasBeenLeader && (this.#node.leader === noMember || this.#node.error !== null);
  }

  /** All whom it may have to talk to: the same list as long as the members are the same. */
  get peers(): readonly MemberId[] {
    const { members } = this.#node.log;
    if (members !== this.#peersOf) {
      this.#peersOf = members;
      this.#peers = allOf(members).filter((id) => id !== this.id);
    }
    return this.#peers;
  }

  /** Nothing came for long: its log is looked at less often. */
  get isIdle(): boolean {
    return this.#idleTicks > idleTicks;
  }

  /** What it has in the log cannot be told any more than what the disk has: it begins anew with that. */
  restart(saved: SavedMember): void {
    this.#held = [];
    this.#storedChange = 0;
    const stateIndex = Math.min(this.#stateIndex, saved.log.lastIndex);
    this.#node = new RaftNode(this.id, saved, this.#owner.draw, stateIndex);
    this.#owner.touch(this);
  }

  tick(): void {
    this.#leaderlessTicks++;
    this.#turnTicks--;
    this.withNode((node) => node.tick());
    if (this.#turnTicks === 0 && this.leader === noMember) {
      this.withNode((node) => node.campaign());
    }
  }

  /** This member can be reached, and with it there may be enough to elect somebody: that is tried soon, by one after the other. */
  connected(id: MemberId): void {
    this.withNode((node) => node.onPeerActive(id));
    this.#turnTicks = 1 + Math.max(this.members.voters.indexOf(this.id), 0) * turnTicks;
  }

  /** Something happens to its member. */
  withNode(event: (node: RaftNode) => void): void {
    event(this.#node);
    this.#owner.touch(this);
  }

  stored(change: number): void {
    this.#storedChange = change;
    this.withNode((node) => node.stored(change));
    const free = this.#held.filter(({ after }) => after <= change);
    this.#held = this.#held.filter(({ after }) => after > change);
    for (const { to, message } of free) {
      this.#owner.send(this, to, message);
    }
  }

  /** By order: what was to be stored is, and the state hears of it before this returns. */
  halt(reason: string): void {
    this.work(false);
    this.withNode((node) => node.halt(reason));
    this.work(false);
  }

  /** `isWriting`: what comes now will be written when the disk is done with what came before, and leaves then. */
  work(isWriting: boolean): void {
    if (!isWriting) {
      this.release();
    }
    this.#hasBeenLeader ||= this.#node.isLeading;
    for (const action of this.#node.takeActions(this.#maxSendableIndex)) {
      this.#do(action);
    }
    if (this.isServed) {
      this.#leaderlessTicks = 0;
      this.lastLeader = this.leader;
    }
  }

  /** What the log has by now may leave. */
  release(): void {
    this.#maxSendableIndex = this.#node.log.lastIndex;
  }

  /** Entries wait for the disk. */
  get isHeld(): boolean {
    return this.#node.isLeading && this.#maxSendableIndex < this.#node.log.lastIndex;
  }

  /** The log gives away what the state has for good. False: nothing is left to give away. */
  trim(ticks: number): boolean {
    this.#idleTicks += ticks;
    const { log, applied } = this.#node;
    const isIdle = this.#idleTicks >= idleTicks && this.#areAllDone;
    const isLong = log.bytes > (isIdle ? maxIdleBytes : maxRetainedBytes);
    if (this.state.durableIndex < applied && isLong) {
      this.state.makeDurable();
    }
    const index = Math.min(
      this.state.durableIndex,
      isIdle ? log.lastIndex : log.indexBefore(maxRetainedBytes),
    );
    if (index > log.marker.index) {
      this.withNode((node) => node.compact(index));
    }
    return this.needsTrimming;
  }

  /** True while a `purge` is unfinished. */
  get isPurging(): boolean {
    return this.#purgeIndex > 0;
  }

  get needsTrimming(): boolean {
    return this.log.marker.index < this.log.lastIndex || this.#purgeIndex > 0;
  }

  /** Takes the next step of `purge`. Returns true if entries were compacted that must now be removed from the journal's files. */
  continuePurge(ticks: number): boolean {
    if (this.#purgeIndex === 0 || this.error !== null) {
      return false;
    }
    const { log, applied, isLeading } = this.#node;
    const index = Math.min(this.#purgeIndex, this.state.durableIndex, applied);
    this.#purgeTicks += ticks;
    if (this.state.durableIndex < this.#purgeIndex) {
      this.state.makeDurable();
    }
    const isNeeded = isLeading && this.peers.some((id) => this.matchOf(id) < index);
    if (isNeeded && this.#purgeTicks < maxPurgeDelayTicks) {
      return false;
    }
    const before = log.marker.index;
    this.withNode((node) => node.compact(index));
    const isDone = log.marker.index >= this.#purgeIndex;
    this.#purgeTicks = log.marker.index > before ? 0 : this.#purgeTicks;
    this.#purgeIndex = isDone ? 0 : this.#purgeIndex;
    return isDone || log.marker.index > before;
  }

  /** A copy of this state, as it is now. */
  markerNow(): SnapshotPoint | null {
    const { log, applied, lacksState } = this.#node;
    return lacksState || this.#stateIndex !== applied
      ? null
      : { index: applied, term: log.termAt(applied), members: log.membersAt(applied) };
  }

  /** The state became a copy, and survives a restart. */
  copied(marker: SnapshotPoint, isDurable: boolean): void {
    if (isDurable) {
      this.withNode((node) => node.copied(marker));
    } else {
      this.withNode((node) => node.halt("a snapshot could not be stored"));
    }
  }

  /** The state becomes a copy now. */
  replaced(marker: SnapshotPoint): void {
    this.#stateIndex = marker.index;
  }

  get #areAllDone(): boolean {
    const { lastIndex } = this.#node.log;
    return !this.#node.isLeading || this.peers.every((id) => this.matchOf(id) === lastIndex);
  }

  #do(action: Action): void {
    switch (action.kind) {
      case "store":
        this.#owner.change(this, action.changes);
        break;
      case "send":
        if (action.after <= this.#storedChange) {
          this.#owner.send(this, action.to, action.message);
        } else {
          this.#held.push(action);
        }
        break;
      case "stopLeading":
        this.leaderSinceNanos = null;
        this.state.stopLeading();
        this.#answerReaders([...this.#readers.keys()], false);
        break;
      case "apply":
        this.#apply(action.entries);
        break;
      case "lead":
        this.leaderSinceNanos = this.#owner.wallNanos;
        this.state.lead(action.term);
        break;
      case "read":
        this.#answerReaders(action.tickets, true);
        break;
      case "copy":
        this.#owner.snapshotId(this, action.from);
        break;
      case "halt":
        this.#held = [];
        this.state.halted(action.reason);
        break;
      default:
        unreachable(action);
    }
  }

  #apply(entries: readonly Entry[]): void {
    const index = entries.at(-1)?.index ?? 0;
    this.#idleTicks = 0;
    if (index > this.#stateIndex) {
      const isFresh = (entry: Entry): boolean =>
        entry.index > this.#stateIndex && entry.kind === entryKind.data;
      const fresh = entries.filter(isFresh);
      this.#stateIndex = index;
      if (!this.state.apply(fresh, index)) {
        this.withNode((node) =>
          node.halt(this.state.failure ?? "a committed entry cannot be decoded"),
        );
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
