// Implements one member of a Raft group as a deterministic state machine that takes events and
// returns actions. It has no clock, disk or network, and randomness is injected. It relies on a
// write only after `stored` has reported it as durable.

import { assert, unreachable } from "../base/assert.ts";
import type { IntegerSource } from "../base/ids.ts";
import type { ApplyPace } from "./apply-pace.ts";
import type { ApplySlices } from "./apply-slices.ts";
import { Election } from "./election.ts";
import { ElectionTimeout } from "./election-timeout.ts";
import { type Entry, entryKind, type SnapshotPoint } from "./entry.ts";
import { firstTermOfNewEra } from "./era.ts";
import { acceptEntries, hintFor, isContradiction, isOutgrown } from "./follower-log.ts";
import { Leadership, type MembersRefusal, type ProposalRefusal } from "./leadership.ts";
import type { RaftLog } from "./log.ts";
import { MemberStore, type SavedMember } from "./member-store.ts";
import { allOf, isQuorum, type MemberId, noMember } from "./members.ts";
import type {
  Append,
  Fetch,
  Fetched,
  InstallSnapshot,
  Message,
  PreVoteResponse,
  Vote,
} from "./message.ts";
import { type Action, Outbox } from "./outbox.ts";
import { PartialCopy } from "./partial-copy.ts";
import { localPaths, type Paths } from "./paths.ts";
import { answerFetch, Repair } from "./repair.ts";
import type { TermHistory } from "./term-history.ts";

/** A member that has halted for this reason must give up its state and its log. */
export const diverged =
  "this replica's data contradicts its group, as happens after a restore of volumes from different times";

export class RaftNode {
  readonly id: MemberId;
  /** True if this member was last elected after a quorum had crashed with write caching on. */
  mayLackCommitted = false;
  readonly copy: PartialCopy;
  readonly #store: MemberStore;
  readonly #outbox: Outbox;
  readonly #election: Election;
  readonly #repair: Repair;
  readonly #timeout: ElectionTimeout;
  readonly #paths: Paths;
  readonly #slices: ApplySlices | null;
  readonly #pace: ApplyPace | null;
  readonly #silent: Set<MemberId> = new Set();
  #leader: MemberId = noMember;
  /** The leader's state for the current term, in which this member voted for itself. */
  #leadership: Leadership | null = null;
  /**
   * At most the commit index and, without write caching, the durable index. It is below the
   * snapshot index only while the node `lacksState`.
   */
  #applied: number;
  /** The last index that write caching allowed to be applied before it was durable. */
  #aheadIndex = 0;
  /**
   * The commit index at the first contact with a leader, or when this member last fell behind; null
   * before that contact.
   */
  #catchUpIndex: number | null = null;
  /**
   * The term of that leader. Its commit index may be out of date until it has committed an entry of
   * its own term.
   */
  #catchUpTerm = 0;
  /**
   * The leader may have committed much while a snapshot was sent. Its next append shows how much.
   */
  #isAfterSnapshot = false;
  /** The term for which the `lead` action was emitted, or 0. */
  #announcedTerm = 0;
  #error: string | null = null;
  #isErrorReported = false;

  /**
   * The state includes the entries up to `stateIndex`. It must tolerate entries that are applied
   * again.
   */
  constructor(
    id: MemberId,
    saved: SavedMember,
    draw: IntegerSource,
    stateIndex: number = saved.log.snapshotPoint.index,
    paths: Paths = localPaths,
    slices: ApplySlices | null = null,
    pace: ApplyPace | null = null,
  ) {
    this.#slices = slices;
    this.#pace = pace;
    this.#paths = paths;
    this.id = id;
    this.#store = new MemberStore(saved);
    this.copy = new PartialCopy(this.#store);
    this.#outbox = new Outbox(this.#store, this.copy);
    this.#election = new Election(id, this.#store, this.#outbox);
    this.#repair = new Repair(this.#store);
    this.#timeout = new ElectionTimeout({
      self: id,
      store: this.#store,
      paths,
      draw,
      silent: this.#silent,
    });
    this.#applied = stateIndex > saved.log.lastIndex ? saved.log.snapshotPoint.index : stateIndex;
    this.#store.commit(this.#applied);
    this.#restartTimeout();
    if (saved.state.isCaching === true && !this.isRecovering) {
      this.#store.save({ lostTerm: saved.state.term });
    }
    const { term, lostTerm } = this.#store.state;
    if (saved.log.lastTerm > term) {
      // Earlier releases installed a snapshot without adopting its term.
      this.#store.save({ term: saved.log.lastTerm, vote: noMember });
    } else if (!this.isWhole && lostTerm === term) {
      // This member may have acknowledged the lost entries. A new term deposes any leader that
      // still relies on that.
      this.#store.save({ term: term + 1, vote: noMember });
    }
  }

  get term(): number {
    return this.#store.state.term;
  }

  get saved(): Pick<
    MemberStore,
    "state" | "log" | "wantedChange" | "storedIndex" | "cache" | "isCaching" | "hasApplied"
  > {
    return this.#store;
  }

  /** The current leader, or `noMember` if none is known. */
  get leader(): MemberId {
    return this.#leader;
  }

  get log(): RaftLog {
    return this.#store.log;
  }

  get committed(): number {
    return this.#store.committed;
  }

  get applied(): number {
    return this.#applied;
  }

  get isLeading(): boolean {
    return this.#leadership !== null;
  }

  /** The reason why this node halted, or null. */
  get error(): string | null {
    return this.#error;
  }

  /** True if no entry that this member acknowledged is missing or damaged. */
  get isWhole(): boolean {
    return this.#store.isWhole;
  }

  /** The log may be shorter than the one this member acknowledged. */
  get isRecovering(): boolean {
    return this.#store.isRecovering;
  }

  /**
   * True if the log is intact and the node has applied everything that was committed when it
   * started or last fell behind.
   */
  get hasCaughtUp(): boolean {
    const target = this.#catchUpIndex ?? Number.POSITIVE_INFINITY;
    const hasApplied =
      this.#applied >= target && this.log.termAt(this.#applied) >= this.#catchUpTerm;
    return this.#leadership?.isServing ?? (this.isWhole && !this.lacksState && hasApplied);
  }

  /** See `Election.electorate`. */
  set electorate(ids: readonly MemberId[] | null) {
    this.#election.electorate = ids;
  }

  /**
   * True if the state is older than the start of the log. The node cannot lead until it has
   * installed a snapshot.
   */
  get lacksState(): boolean {
    return this.#applied < this.log.snapshotPoint.index;
  }

  /** The number of entries that the leader reports as committed and this node has not applied. */
  get behind(): number {
    return Math.max(0, this.#store.leaderCommitted - this.#applied);
  }

  /** The leader's view of its followers, or null if this node is not the leader. */
  get followers(): Pick<
    Leadership,
    | "matchOf"
    | "bypassesDisk"
    | "isCurrent"
    | "isDeferring"
    | "isAppliedByAll"
    | "transfereeOf"
    | "commitAgreed"
    | "commitTogether"
    | "neededIndex"
    | "lagOf"
    | "stalledTicksOf"
    | "lateTicksOf"
    | "keepsPace"
    | "snapshotAdvanced"
    | "snapshotConfirmed"
  > | null {
    return this.#leadership;
  }

  /** The delay between the campaigns of successive voters. */
  get turnTicks(): number {
    return this.#timeout.turnTicks;
  }

  /** While this is false, `tick` need not be called. */
  get wantsTicks(): boolean {
    const wantsLeader =
      this.#leader === noMember && (this.#store.isNeeded(this.id) || this.isRecovering);
    const isWaiting = this.#leadership?.isBusy ?? wantsLeader;
    return this.#error === null && (isWaiting || this.log.damaged > 0 || this.lacksState);
  }

  // --- events

  tick(): void {
    if (this.#error !== null) {
      return;
    }
    if (this.log.damaged > 0 || this.lacksState) {
      this.#fetch();
    }
    this.#leadership?.tick();
    if (this.#leader === noMember && this.#timeout.tick()) {
      this.campaign();
    }
  }

  /**
   * Reports that a member's server has missed its heartbeats. With `keepsLeader`, only a later
   * report can end the leadership.
   */
  silent(id: MemberId, keepsLeader = false): void {
    this.#silent.add(id);
    if (keepsLeader) {
      return;
    }
    if (this.#leader === id) {
      this.#loseLeader();
    }
    if (this.#leadership !== null && !this.hasActiveQuorum) {
      this.#follow(noMember);
    }
  }

  /** Gives up a leader that `silent` has kept, unless it has returned. */
  abandonSilentLeader(): void {
    if (this.#silent.has(this.#leader)) {
      this.#loseLeader();
    }
  }

  onPeerActive(id: MemberId): void {
    this.#silent.delete(id);
    this.#leadership?.probe(id);
    if (this.#leader === noMember && this.#election.hasWonTerm) {
      this.campaign();
    }
  }

  /** Reports that a member is not the leader in `term` and knows of no leader. */
  notLeading(id: MemberId, term: number): void {
    if (this.#leader === id && this.term <= term && id !== this.id) {
      this.#loseLeader();
    }
  }

  /** Reports that all changes up to `change` are durable. */
  stored(change: number): void {
    this.#store.stored(change);
    if (this.#election.stored(change)) {
      this.#lead();
    }
    this.#leadership?.commitAgreed();
  }

  /** Reports that the disk may be an older copy, so that this member may have forgotten terms. */
  mayBeRestored(wallMillis: () => number): void {
    const { term } = this;
    this.#election.minTerm = (): number => firstTermOfNewEra(term, wallMillis());
  }

  /**
   * Reports the terms of a snapshot's entries before it is stored. Entries of the log that conflict
   * with them are truncated.
   */
  compareHistory(history: TermHistory): void {
    const conflict = this.#error === null ? history.firstConflictWith(this.log) : null;
    if (conflict === null) {
      return;
    }
    if (isContradiction(this.#store, conflict.index, conflict.term)) {
      this.diverge();
    } else if (this.#leadership === null) {
      this.#store.cut(conflict.index);
    }
  }

  /** Reports that a snapshot at `snapshotPoint` has been installed and is durable. */
  snapshotInstalled(snapshotPoint: SnapshotPoint): void {
    if (this.#error !== null || snapshotPoint.index <= this.#applied) {
      return;
    }
    if (snapshotPoint.index < this.log.snapshotPoint.index) {
      // The peer was behind the start of this log, so the node still needs a later snapshot.
      this.#applied = snapshotPoint.index;
      return;
    }
    if (this.#store.contradicts(snapshotPoint)) {
      this.diverge();
      return;
    }
    if (snapshotPoint.term > this.term) {
      this.#store.save({ term: snapshotPoint.term, vote: noMember });
      this.#follow(noMember);
    }
    this.#store.compactTo(snapshotPoint);
    this.#isAfterSnapshot = true;
    this.#applied = snapshotPoint.index;
    if (this.#leadership !== null) {
      // The snapshot was requested before the election. Step down, since the leadership waits for
      // entries that will now never be applied.
      this.#follow(noMember);
    } else if (this.#leader !== noMember) {
      this.#outbox.answer(this.#leader, true, snapshotPoint.index);
    }
  }

  /**
   * Compacts the log up to `index`, and returns the entries that were dropped. The state must be
   * durable up to that index.
   */
  compact(index: number): readonly Entry[] {
    const { log } = this;
    const isKnown = index > log.snapshotPoint.index && index <= this.#applied && log.damaged === 0;
    return isKnown && this.#error === null
      ? this.#store.compactTo({ index, term: log.termAt(index), members: log.membersAt(index) })
      : [];
  }

  /**
   * After a disk failure, appends again the entries up to `index` that the previous node applied
   * and the disk did not keep.
   */
  restoreTail(previous: RaftLog, index: number): void {
    const { log } = this;
    while (log.lastIndex < index) {
      const entry = previous.at(log.lastIndex + 1);
      if (entry === undefined || previous.termAt(log.lastIndex) !== log.lastTerm) {
        this.halt("the journal has lost entries that were applied; restart the server");
        return;
      }
      this.#store.append(entry);
    }
  }

  /** Stops participating in the group, because storage failed or an invariant was violated. */
  halt(reason: string): void {
    this.#error ??= reason;
    this.#follow(noMember);
  }

  /** Halts because the state has the effect of an entry that the group's log does not have. */
  diverge(): void {
    this.halt(diverged);
  }

  receive(from: MemberId, message: Message): void {
    if (this.#error !== null) {
      return;
    }
    if (message.kind === "fetch") {
      // The request is repeated while the previous response is still being sent.
      if (this.#paths.freeBytes(from) > 0) {
        this.#outbox.sendStored(from, answerFetch(this.#store, message));
      }
    } else if (message.kind === "fetched") {
      this.#repair.take(message, from);
      if (message.snapshotPoint !== null && this.log.damaged > 0) {
        this.#requestSnapshot(from, message.snapshotPoint);
      }
    } else if (message.term <= this.term && isOutgrown(this.#store, this.id, message)) {
      this.diverge();
    } else if (this.#isOfThisTerm(from, message)) {
      this.#handle(from, message);
    }
  }

  /**
   * Takes an append request without its entries, for lack of disk space. The leader gets no
   * acceptance, so it repeats the request after a timeout. Meanwhile the member requests a
   * snapshot, which is smaller than the entries if their data has been removed since.
   */
  decline(from: MemberId, message: Append): void {
    if (this.#error === null && this.#isOfThisTerm(from, message)) {
      this.#takeFromLeader(from, { ...message, entries: [] }, true);
    }
  }

  // --- requests

  /** The reason why proposals are currently rejected, or null. */
  get refusal(): ProposalRefusal | null {
    return this.#leadership === null ? "notLeading" : this.#leadership.refusal;
  }

  /**
   * Returns the index of the new entry, which may or may not be committed. The caller must not
   * modify `bytes` afterwards.
   */
  propose(bytes: Uint8Array): number | ProposalRefusal {
    return this.refusal ?? this.append(bytes);
  }

  /**
   * Like `propose`, for entries that result from committed entries and must not be rejected. If
   * this node has just lost the leadership, nothing is appended and the returned index is never
   * committed for this proposal.
   */
  append(bytes: Uint8Array): number {
    return this.#leadership?.isServing ? this.#leadership.propose(bytes) : this.log.lastIndex + 1;
  }

  /**
   * Starts a membership change; only one can be in progress. New voters must be learners that have
   * nearly caught up.
   */
  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    return this.#leadership === null
      ? "notLeading"
      : this.#leadership.changeMembers(voters, learners);
  }

  /**
   * Starts a leadership transfer to `to`, or by default to the most up-to-date voter. Returns false
   * if that is not possible.
   */
  transferLeadership(to: MemberId = noMember): boolean {
    return this.#leadership?.transferLeadership(to) ?? false;
  }

  get isTransferee(): boolean {
    return this.#election.isTransfer;
  }

  get isTakingOver(): boolean {
    return this.#election.isTakingOver && this.hasActiveQuorum;
  }

  /**
   * Steps down in favour of `to` without waiting for anything. Proposals that are not applied yet
   * have an unknown outcome.
   */
  resign(to: MemberId): void {
    if (this.#leadership !== null) {
      this.#outbox.send(to, { kind: "timeoutNow", term: this.term });
      this.#follow(noMember);
    }
  }

  /**
   * Starts a linearizable read. Returns a ticket that a later `read` action releases, or null if
   * this node is not a serving leader.
   */
  read(): number | null {
    return this.#leadership?.read() ?? null;
  }

  /** Starts a pre-vote, followed by an election if it succeeds. */
  campaign(): void {
    this.#restartTimeout();
    if (this.isRecovering && this.#leader === noMember) {
      this.#election.poll();
    }
    if (this.#mayCampaign && this.hasActiveQuorum) {
      this.#leader = noMember;
      this.#election.ask();
    }
  }

  /**
   * Like `campaign`, but a sole voter removes its learners before it sends them anything. Its log
   * may be a copy from before they became voters, and its new term would replace their history. The
   * caller adds them again when it has ruled that out.
   */
  campaignWithoutLearners(): void {
    this.#election.dropsLearners = true;
    this.campaign();
  }

  // --- actions

  /** True if an entry can be applied. */
  get hasUnapplied(): boolean {
    return this.#applied < this.#applicableIndex;
  }

  /**
   * The stored state must never be ahead of the stored log. A state that allows applying ahead
   * ensures that by itself.
   */
  get #applicableIndex(): number {
    if (this.#leadership?.bypassesDisk && this.#store.cache.allowsBypass) {
      return this.committed;
    }
    const { committed, storedIndex, isCaching, cache } = this.#store;
    const isAhead = isCaching && cache.policy?.mayApplyAhead === true;
    return isAhead ? committed : Math.min(committed, storedIndex);
  }

  /**
   * Returns the pending actions. Entries up to `maxSendableIndex` are sent now; later ones are
   * delayed for batching. With `delaysCommit`, a new commit index waits for the next entries or the
   * next tick. With `mayDefer`, followers that the quorum does not need get entries in larger
   * batches, and the others get the commit index in steps. With `storesFirst`, a follower that has
   * changes to store leaves its committed entries for the next call. The result is `actions`, which
   * must be empty.
   */
  takeActions(
    maxSendableIndex: number = Number.POSITIVE_INFINITY,
    delaysCommit = false,
    mayDefer = false,
    storesFirst = false,
    actions: Action[] = [],
  ): readonly Action[] {
    this.#leadership?.replicate(maxSendableIndex, delaysCommit, mayDefer);
    if (this.#error === null) {
      this.#store.reviewCaching(this.id);
      if (this.#store.state.hasPartialCopy === true && this.hasCaughtUp && !this.#isAfterSnapshot) {
        this.copy.end(this.#applied);
      }
      this.#assertInvariants();
    }
    const changes = this.#store.take();
    if (changes !== null && this.#error === null) {
      actions.push({ kind: "store", changes });
    }
    if (this.#error === null) {
      this.#outbox.moveTo(actions);
    } else {
      this.#outbox.clear();
    }
    if (this.#leadership?.isOver && this.#store.storedIndex >= this.committed) {
      // The remaining voters may have committed entries before this disk had them. Their proposers
      // must still get the result.
      this.#apply(actions);
      this.#follow(noMember);
    }
    if (this.#announcedTerm !== 0 && this.#leadership?.term !== this.#announcedTerm) {
      actions.push({ kind: "stopLeading", term: this.#announcedTerm });
      this.#announcedTerm = 0;
    }
    if (this.#error === null) {
      const waits = storesFirst && changes !== null && this.#leadership === null;
      if (!waits && this.hasUnapplied) {
        this.#apply(actions);
      }
      this.#store.cache.applied = this.#applied;
      this.#serve(actions);
    } else if (!this.#isErrorReported) {
      this.#isErrorReported = true;
      actions.push({ kind: "halt", reason: this.#error });
    }
    return actions;
  }

  // --- internals

  /** Runs before any change or message leaves the node. */
  #assertInvariants(): void {
    const { log, state, committed, storedIndex } = this.#store;
    const { snapshotPoint, lastIndex } = log;
    assert(
      snapshotPoint.index <= committed && committed <= lastIndex,
      "the commit index is outside the log",
    );
    assert(
      snapshotPoint.index <= storedIndex && storedIndex <= lastIndex,
      "the durable index is outside the log",
    );
    assert(this.#applied <= committed, "an uncommitted entry was applied");
    assert(
      this.#applied <= Math.max(storedIndex, this.#aheadIndex),
      "an entry was applied before it was durable",
    );
    assert(log.lastTerm <= state.term, "the log has a higher term than the member");
    if (this.#leadership !== null) {
      assert(this.#leadership.term === state.term, "a leadership has outlived its term");
      assert(state.vote === this.id, "the leader has voted for another member");
      assert(log.damaged === 0 && !this.lacksState, "the leader lacks entries");
    }
  }

  get #mayCampaign(): boolean {
    return this.#leadership === null && !this.lacksState && this.#election.mayCampaign;
  }

  get hasActiveQuorum(): boolean {
    const { quorumMembers, loweredQuorum } = this.log;
    return isQuorum(quorumMembers, (id) => !this.#silent.has(id), loweredQuorum);
  }

  /**
   * Adopts a higher term from the message. Returns false if the message is stale or must be
   * ignored.
   */
  #isOfThisTerm(from: MemberId, message: Exclude<Message, Fetch | Fetched>): boolean {
    const { term } = this;
    if (message.kind === "requestPreVote") {
      if (message.hasLostCache === true && message.term - 1 > term) {
        // The sender relies on this log's end, so no leader of an earlier term may extend it.
        this.#enterTerm(message.term - 1, true);
      }
      return true;
    }
    if (message.kind === "preVote" && message.isGranted) {
      return message.term === term + 1;
    }
    if (message.term > term) {
      const isHeeded =
        message.kind !== "requestVote" ||
        message.isTransfer ||
        this.#leader === noMember ||
        this.#leader === from;
      if (isHeeded) {
        this.#enterTerm(message.term, message.kind === "appended");
      }
      return isHeeded;
    }
    // Tell a sender with a stale term about the current one.
    if (message.term < term && (message.kind === "append" || message.kind === "installSnapshot")) {
      this.#outbox.answer(from, false, 0);
    } else if (message.term < term && message.kind === "requestVote") {
      this.#outbox.sendStored(from, { kind: "vote", term, isGranted: false });
    }
    return message.term === term;
  }

  /**
   * With write caching, every follower that crashed returns in a new term. The leader then
   * campaigns again without a timeout.
   */
  #enterTerm(term: number, isFromFollower: boolean): void {
    const campaigns = isFromFollower && this.isLeading && this.#store.state.isCaching === true;
    this.#store.save({ term, vote: noMember });
    this.#follow(noMember);
    if (campaigns) {
      this.campaign();
    }
  }

  #handle(from: MemberId, message: Exclude<Message, Fetch | Fetched>): void {
    if (message.kind === "requestPreVote" && this.#leader === from) {
      // A leader that asks for a pre-vote has stepped down.
      this.#loseLeader();
    }
    const hasLeader = this.#leader !== noMember;
    switch (message.kind) {
      case "requestPreVote":
        // A member that asks for a pre-vote does not know the leader.
        this.#leadership?.probe(from);
        this.#election.handlePreVote(from, message, hasLeader);
        if (!hasLeader && !this.lacksState && this.#election.mustCampaignIn(message)) {
          this.#election.ask();
        }
        break;
      case "requestVote":
        if (this.#election.handleVote(from, message, hasLeader)) {
          this.#restartTimeout();
          this.#timeout.waitFor(from);
        } else if (message.isTransfer && !hasLeader && this.#store.state.vote === noMember) {
          // The leader appended an entry after it had asked the transferee, which may therefore
          // lose.
          this.#loseLeader();
        }
        break;
      case "preVote":
      case "vote":
        if (message.isGranted) {
          this.#countVote(from, message);
        }
        break;
      case "append":
      case "installSnapshot":
        this.#takeFromLeader(from, message);
        break;
      case "appended":
        this.#leadership?.answered(from, message);
        break;
      case "timeoutNow":
        if (this.#mayCampaign) {
          this.#leader = noMember;
          this.#election.startElection(true);
        }
        break;
      default:
        unreachable(message);
    }
  }

  #countVote(from: MemberId, { kind, term }: PreVoteResponse | Vote): void {
    if (this.#leader === noMember) {
      this.#election.noteVoter(from);
    }
    if (kind === "preVote") {
      this.#election.noteLogEnd(from, term);
    }
    if (this.#election.agreed(from, kind === "preVote")) {
      this.#lead();
    }
  }

  #catchUpTo(index: number): void {
    this.#catchUpIndex = index;
    this.#catchUpTerm = this.term;
  }

  #lead(): void {
    this.#isAfterSnapshot = false;
    this.#catchUpTo(this.committed);
    this.mayLackCommitted = this.#election.takePossibleLoss();
    this.#election.won();
    this.#leader = this.id;
    this.#timeout.countTerm(true);
    this.#leadership = new Leadership({
      self: this.id,
      store: this.#store,
      outbox: this.#outbox,
      silent: this.#silent,
      paths: this.#paths,
    });
  }

  #follow(leader: MemberId): void {
    this.#leadership = null;
    this.#election.end();
    this.#leader = leader;
    this.#timeout.syncTicks = 0;
    this.#restartTimeout();
  }

  #loseLeader(): void {
    this.#leader = noMember;
    this.#timeout.ticks = this.#election.leaderLost(this.#silent, this.turnTicks, this.#paths);
  }

  #restartTimeout(): void {
    this.#timeout.restart(this.#leader !== noMember);
  }

  #takeFromLeader(from: MemberId, message: Append | InstallSnapshot, isDeclined = false): void {
    if (this.#leader !== noMember && this.#leader !== from) {
      this.halt(`members ${this.#leader} and ${from} both lead in term ${this.term}`);
      return;
    }
    if (this.#leader !== from) {
      this.#follow(from);
      this.#election.takePossibleLoss();
      this.#election.minTerm = null;
    }
    if (message.kind === "installSnapshot") {
      this.#takeSnapshotOffer(from, message.snapshotPoint);
    } else {
      this.#takeAppend(from, message, isDeclined);
    }
  }

  #takeSnapshotOffer(from: MemberId, snapshotPoint: SnapshotPoint): void {
    const { index, term } = snapshotPoint;
    if (isContradiction(this.#store, index, term)) {
      this.diverge();
      return;
    }
    this.#store.leaderCommitted = index;
    this.#catchUpTo(Math.max(this.#catchUpIndex ?? 0, index));
    this.#requestSnapshot(from, snapshotPoint);
  }

  #takeAppend(from: MemberId, message: Append, isDeclined: boolean): void {
    const { previousIndex, previousTerm, entries, round } = message;
    const { log } = this;
    const isAccepted =
      previousIndex <= log.snapshotPoint.index || log.termAt(previousIndex) === previousTerm;
    this.#store.leaderCommitted = message.committed;
    if (
      isContradiction(this.#store, previousIndex, previousTerm) ||
      (isAccepted && !acceptEntries(this.#store, message))
    ) {
      this.diverge();
      return;
    }
    if (this.#catchUpIndex === null || !isAccepted || isDeclined || this.#isAfterSnapshot) {
      this.#isAfterSnapshot = false;
      this.#catchUpTo(message.committed);
    }
    if (!isAccepted) {
      this.#outbox.answer(from, false, previousIndex, round, hintFor(this.#store, message));
    } else if (!isDeclined) {
      const index = Math.max(previousIndex + entries.length, this.committed);
      this.#outbox.answer(from, true, index, round);
    } else if (message.committed > this.committed) {
      this.#outbox.requestSnapshot(from, log.snapshotPoint);
    }
  }

  #requestSnapshot(from: MemberId, snapshotPoint: SnapshotPoint): void {
    if (snapshotPoint.index > this.#applied) {
      this.#outbox.requestSnapshot(from, snapshotPoint);
    } else {
      this.#outbox.answer(from, true, this.committed);
    }
  }

  /** Requests damaged entries or a snapshot from the peers in rotation. */
  #fetch(): void {
    const known = new Set([...allOf(this.log.members), this.#leader]);
    const peers = [...known].filter(
      (id) => id !== this.id && id !== noMember && !this.#silent.has(id),
    );
    const delayTicks = peers.reduce((max, id) => Math.max(max, this.#paths.delayTicks(id)), 0);
    const peer = this.#repair.tick(peers, delayTicks);
    if (peer !== null && this.lacksState) {
      this.#outbox.requestSnapshot(peer, this.log.snapshotPoint);
    } else if (peer !== null) {
      this.#outbox.sendStored(peer, this.#repair.question());
    }
  }

  #apply(actions: Action[]): void {
    const upTo = this.#applyLimit(this.#applicableIndex);
    const mayBeAhead = this.#store.isCaching || this.#leadership?.bypassesDisk;
    this.#aheadIndex = Math.max(this.#aheadIndex, mayBeAhead ? upTo : 0);
    const entries: Entry[] = [];
    while (this.#applied < upTo) {
      const entry = this.log.at(this.#applied + 1);
      if (entry === undefined || entry.kind === entryKind.damaged) {
        break;
      }
      entries.push(entry);
      this.#applied++;
    }
    if (entries.length > 0) {
      actions.push({ kind: "apply", entries });
      this.#leadership?.applied(entries, this.#applied);
    }
  }

  /**
   * The index up to which this call applies. A leader that is about to step down postpones nothing,
   * so that proposers get their results.
   */
  #applyLimit(end: number): number {
    const { log, hasCaughtUp } = this;
    const applied = this.#applied;
    const leadership = this.#leadership;
    if (this.lacksState || log.damaged > 0) {
      return end;
    }
    if (leadership?.isServing) {
      const pace = leadership.refusal === "transferring" ? null : this.#pace;
      return Math.min(end, leadership.endOfGroup(pace?.take(log, applied, end) ?? end));
    }
    return hasCaughtUp && this.#slices?.hasRest(applied) !== true
      ? (this.#pace?.take(log, applied, end) ?? end)
      : (this.#slices?.take(log, applied, end, hasCaughtUp) ?? end);
  }

  #serve(actions: Action[]): void {
    const leadership = this.#leadership;
    if (!leadership?.isServing) {
      return;
    }
    if (this.#announcedTerm === 0) {
      this.#announcedTerm = leadership.term;
      actions.push({ kind: "lead", term: leadership.term });
    }
    const tickets = leadership.takeReadable(this.#applied);
    if (tickets.length > 0) {
      actions.push({ kind: "read", tickets });
    }
  }
}
