// Implements Raft elections with pre-vote, for both candidates and voters. A candidate increments
// its term only after winning a pre-vote.

import { encodeMembers, entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import { isQuorum, isSoleVoter, type MemberId, noMember, noMembers } from "./members.ts";
import type { PreVoteRequest, VoteRequest } from "./message.ts";
import type { Outbox } from "./outbox.ts";
import type { Paths } from "./paths.ts";

interface Candidacy {
  readonly isPre: boolean;
  readonly agreeing: Set<MemberId>;
  /** The candidate's own vote counts once this change is durable. */
  readonly change: number;
}

type LogEnd = Pick<VoteRequest, "lastIndex" | "lastTerm">;

export class Election {
  /** Whether the last election began because the leader transferred its leadership. */
  isTransfer = false;
  /**
   * Every member that may have a committed entry, from a source other than this member's log; null
   * if unknown. A recovering member may vote for a candidate whose log is at least as up to date as
   * each of theirs, since no better log exists. Without this rule a group of two, or one whose
   * majority is recovering, could never elect a leader.
   */
  electorate: readonly MemberId[] | null = null;
  /** Returns the lowest term for an election, until this member has known a leader. See era.ts. */
  minTerm: (() => number) | null = null;
  /** See `RaftNode.campaignWithoutLearners`. */
  dropsLearners = false;
  /**
   * While recovering: an upper bound of each member's log, reported by that member when it had no
   * leader.
   */
  readonly #logEnds: Map<MemberId, LogEnd> = new Map();
  /**
   * Since the last leader: whether each member that took part in an election has lost its write
   * cache.
   */
  #lostCaches: Map<MemberId, boolean> | null = null;
  /**
   * The candidates that were sent this member's request along with a pre-vote, since the last poll.
   */
  #informed: readonly MemberId[] = [];
  readonly #self: MemberId;
  readonly #store: MemberStore;
  readonly #outbox: Outbox;
  #candidacy: Candidacy | null = null;
  #wonTerm = -1;
  /**
   * The last pre-vote request that was rejected because of the current leader. It is reconsidered
   * if that leader is lost.
   */
  #early: { readonly from: MemberId; readonly message: PreVoteRequest } | null = null;

  constructor(self: MemberId, store: MemberStore, outbox: Outbox) {
    this.#self = self;
    this.#store = store;
    this.#outbox = outbox;
  }

  /**
   * True if this member is needed as a voter and no missing or damaged entry prevents it from
   * voting for itself.
   */
  get mayCampaign(): boolean {
    return (
      this.#mayElect(this.#logEnd) &&
      (this.#founders?.includes(this.#self) ?? this.#store.isNeeded(this.#self))
    );
  }

  /** True from a leader's request to campaign until that election is over. */
  get isTakingOver(): boolean {
    return this.isTransfer && this.#candidacy?.isPre === false;
  }

  /**
   * True for the leader of this term. When it has stepped down and its quorum returns, it campaigns
   * before the other voters, which may lack its uncommitted entries and the requests that it has
   * received since.
   */
  get hasWonTerm(): boolean {
    return this.#wonTerm === this.#store.state.term;
  }

  /**
   * The voters of a blank candidate, and otherwise null. It needs all of their votes, because blank
   * members may remember different memberships, whose quorums need not overlap.
   */
  get #founders(): readonly MemberId[] | null {
    return this.#store.isBlank ? this.electorate : null;
  }

  /**
   * Called on the winner. If it is blank, its first entry gives the group a common membership
   * again.
   */
  won(): void {
    this.#wonTerm = this.#store.state.term;
    this.minTerm = null;
    const { members } = this.#store.log;
    const isLeftAlone =
      this.dropsLearners && isSoleVoter(members, this.#self) && members.learners.length > 0;
    this.dropsLearners = false;
    const voters = this.#founders ?? (isLeftAlone ? members.voters : null);
    if (voters !== null) {
      const bytes = encodeMembers({ ...noMembers, voters });
      this.#store.append({
        index: this.#store.log.lastIndex + 1,
        term: this.#store.state.term,
        kind: entryKind.members,
        bytes,
      });
    }
    this.end();
  }

  /**
   * Used while recovering: sends pre-vote requests only to exchange log positions with the
   * electorate.
   */
  poll(): void {
    this.#informed = [];
    for (const id of this.electorate?.filter((one) => one !== this.#self) ?? []) {
      this.#outbox.sendStored(id, this.#preVoteRequest);
    }
  }

  /**
   * Records a bound on a member's log. A pre-vote request states the log's end; a granted pre-vote
   * implies a log no newer than the local one.
   */
  noteLogEnd(from: MemberId, term: number, end: LogEnd = this.#logEnd): void {
    // A message of an earlier term may predate a leadership that counted on the lost entries. After
    // a lost cache, the sender must also have left that term, or it could still receive and apply
    // an entry that all others lost.
    if (
      this.#store.isRecovering &&
      term > this.#store.state.lostTerm + (this.#store.hasLostCache ? 1 : 0) &&
      this.electorate?.includes(from)
    ) {
      this.#logEnds.set(from, end);
    }
  }

  /**
   * Returns the number of ticks until this member campaigns. All followers notice the loss at about
   * the same time, so they campaign in the order of their fitness and of the voter list, to avoid a
   * split vote. A pre-vote request that arrived just before the loss was noticed is handled again.
   */
  leaderLost(silent: ReadonlySet<MemberId>, turnTicks: number, paths: Paths): number {
    if (this.#early !== null) {
      this.handlePreVote(this.#early.from, this.#early.message, false);
    }
    const there = this.#store.log.members.voters.filter((id) => !silent.has(id));
    there.sort((one, other) => paths.handicapOf(one) - paths.handicapOf(other));
    return 1 + Math.max(there.indexOf(this.#self), 0) * turnTicks;
  }

  end(): void {
    this.#candidacy = null;
    this.#early = null;
  }

  /**
   * Called when a leader is known. Returns whether the members that may have lost their write cache
   * could have committed an entry.
   */
  takePossibleLoss(): boolean {
    const lost = this.#lostCaches?.set(this.#self, this.#store.hasLostCache);
    this.#lostCaches = null;
    return (
      lost?.values().some(Boolean) === true &&
      isQuorum(this.#store.log.members, (id) => lost.get(id) !== false)
    );
  }

  /**
   * A member that has lost its cache sends its own request before it grants a pre-vote, so a vote
   * alone implies no loss.
   */
  noteVoter(id: MemberId, hasLostCache: boolean = this.#lostCaches?.get(id) === true): void {
    this.#lostCaches ??= new Map();
    this.#lostCaches.set(id, hasLostCache);
  }

  /** Starts a pre-vote, which changes no persistent state. */
  ask(): void {
    this.#candidacy = { isPre: true, agreeing: new Set(), change: 0 };
    this.#sendToVoters(this.#preVoteRequest);
    this.agreed(this.#self, true);
  }

  /**
   * Starts an election in a new term. `isTransfer` means that the leader requested it to transfer
   * leadership.
   */
  startElection(isTransfer: boolean): void {
    this.isTransfer = isTransfer;
    const term = Math.max(this.#store.state.term + 1, this.minTerm?.() ?? 0);
    this.#store.save({ term, vote: this.#self });
    this.#candidacy = { isPre: false, agreeing: new Set(), change: this.#store.wantedChange };
    this.#sendToVoters({ kind: "requestVote", term, isTransfer, ...this.#logEnd });
  }

  /** Counts the candidate's own vote once it is durable. Returns true if that wins the election. */
  stored(change: number): boolean {
    const candidacy = this.#candidacy;
    return candidacy !== null && !candidacy.isPre && change >= candidacy.change
      ? this.agreed(this.#self, false)
      : false;
  }

  /** Counts a granted vote or pre-vote. Returns true if this member has won the election. */
  agreed(id: MemberId, isPre: boolean): boolean {
    const candidacy = this.#candidacy;
    if (candidacy === null || candidacy.isPre !== isPre) {
      return false;
    }
    const { agreeing } = candidacy;
    agreeing.add(id);
    const { quorumMembers, loweredQuorum } = this.#store.log;
    const agrees = (one: MemberId): boolean => agreeing.has(one);
    const isWon = this.#store.isBlank
      ? this.electorate?.every(agrees) === true
      : isQuorum(quorumMembers, agrees, loweredQuorum);
    if (!isWon) {
      return false;
    }
    if (isPre) {
      this.startElection(false);
    }
    return !isPre;
  }

  /** `hasLeader` is true if this member is the leader or follows a live one. */
  handlePreVote(from: MemberId, message: PreVoteRequest, hasLeader: boolean): void {
    const { term } = this.#store.state;
    // The sender's log does not bound its state. It discards that state when it receives this
    // member's request.
    if (!(message.hasPartialCopy === true && this.#store.hasLostCache)) {
      this.noteLogEnd(from, message.term, message);
    }
    const isGranted = message.term > term && !hasLeader && this.#mayElect(message);
    this.#early = hasLeader ? { from, message } : null;
    if (!hasLeader) {
      this.noteVoter(from, message.hasLostCache === true);
    }
    if (isGranted && this.#store.hasLostCache && !this.#informed.includes(from)) {
      this.#informed = [...this.#informed, from];
      this.#outbox.sendStored(from, this.#preVoteRequest);
    }
    this.#outbox.sendStored(from, {
      kind: "preVote",
      term: isGranted ? message.term : term,
      isGranted,
    });
  }

  /**
   * True if the candidate counts this member as a voter, but this member's newer log says that it
   * is not. No candidate may be electable without its vote, so it becomes the leader until the
   * others have its entries, and then transfers leadership like a removed leader.
   */
  mustCampaignIn(message: PreVoteRequest): boolean {
    return this.#store.isWhole && !this.#store.isNeeded(this.#self) && this.#isAheadOf(message);
  }

  /**
   * Grants at most one vote per term, even across restarts. Returns true if the vote was granted.
   */
  handleVote(from: MemberId, message: VoteRequest, hasLeader: boolean): boolean {
    const { term, vote } = this.#store.state;
    const isFree = vote === from || (vote === noMember && !hasLeader);
    const isGranted = isFree && this.#mayElect(message);
    if (isGranted && vote !== from) {
      this.#store.save({ vote: from });
    }
    this.#outbox.sendStored(from, { kind: "vote", term, isGranted });
    return isGranted;
  }

  /**
   * Whether the candidate has every entry that this member ever acknowledged and that still exists
   * anywhere.
   */
  #mayElect(candidate: LogEnd): boolean {
    if (this.#isAheadOf(candidate) || this.#store.log.damaged > 0) {
      return false;
    }
    const isCovered = (id: MemberId): boolean => {
      const end = this.#logEnds.get(id);
      return id === this.#self || (end !== undefined && !isAhead(end, candidate));
    };
    return !this.#store.isRecovering || this.electorate?.every(isCovered) === true;
  }

  #isAheadOf(other: LogEnd): boolean {
    return isAhead(this.#logEnd, other);
  }

  get #preVoteRequest(): PreVoteRequest {
    const { state, hasLostCache } = this.#store;
    return {
      kind: "requestPreVote",
      term: state.term + 1,
      ...this.#logEnd,
      ...(hasLostCache && { hasLostCache }),
      ...(state.hasPartialCopy === true && { hasPartialCopy: true }),
    };
  }

  get #logEnd(): LogEnd {
    const { lastIndex, lastTerm } = this.#store.log;
    // Any entry has a term above 0, and outranks a blank log.
    return {
      lastIndex: this.#store.isBlank ? (this.#store.cache.policy?.blankRank ?? 0) : lastIndex,
      lastTerm,
    };
  }

  #sendToVoters(message: PreVoteRequest | VoteRequest): void {
    const { voters, leaving } = this.#store.log.members;
    for (const id of this.#founders ?? new Set([...voters, ...leaving])) {
      if (id !== this.#self) {
        this.#outbox.sendStored(id, message);
      }
    }
  }
}

function isAhead(one: LogEnd, other: LogEnd): boolean {
  return one.lastTerm === other.lastTerm
    ? one.lastIndex > other.lastIndex
    : one.lastTerm > other.lastTerm;
}
