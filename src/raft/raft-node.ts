// One member of a group: it is told what happened and says what is to be done. It has no clock, disk or network; chance is
// given to it. What it was told to store it counts on only when it hears that this is done.

import { unreachable } from "../base/assert.ts";
import type { IntegerSource } from "../base/ids.ts";
import { acceptEntries } from "./accept-entries.ts";
import type { Duty } from "./duty.ts";
import { Election } from "./election.ts";
import { type Entry, entryKind, type Marker } from "./entry.ts";
import { Leadership, type MembersRefusal, type ProposalRefusal } from "./leadership.ts";
import type { RaftLog } from "./log.ts";
import { MemberStore, type SavedMember } from "./member-store.ts";
import { allOf, isQuorum, type MemberId, nobody } from "./members.ts";
import type { Append, Fetch, Fetched, Message, PreVote, TakeCopy, Vote } from "./message.ts";
import { Outbox } from "./outbox.ts";
import { answerFetch, Repair } from "./repair.ts";

/** Ticks without a leader before somebody wants to lead, and how much longer it may take, by chance. */
const patienceTicks = 5;
const patienceSpread = 10;

export class RaftNode {
  readonly id: MemberId;
  readonly #store: MemberStore;
  readonly #outbox: Outbox;
  readonly #election: Election;
  readonly #repair: Repair;
  readonly #draw: IntegerSource;
  readonly #silent: Set<MemberId> = new Set();
  #leader: MemberId = nobody;
  #leadership: Leadership | null = null;
  #patience: number;
  #applied: number;
  /** The commit index at the first contact with a leader, or when this member last fell behind; null before that contact. */
  #catchUpIndex: number | null = null;
  /** The term in which it was said to lead; 0 is not. */
  #toldTerm = 0;
  #fault: string | null = null;
  #isFaultTold = false;

  /** The state is there up to `stateIndex`; applying some entries again does it no harm. */
  constructor(
    id: MemberId,
    saved: SavedMember,
    draw: IntegerSource,
    stateIndex: number = saved.log.marker.index,
  ) {
    this.id = id;
    this.#store = new MemberStore(saved);
    this.#outbox = new Outbox(this.#store);
    this.#election = new Election(id, this.#store, this.#outbox);
    this.#repair = new Repair(this.#store);
    this.#draw = draw;
    this.#applied = stateIndex > saved.log.lastIndex ? saved.log.marker.index : stateIndex;
    this.#store.committed = Math.max(this.committed, this.#applied);
    this.#patience = this.#drawPatience(patienceTicks);
    const { term, lostTerm } = saved.state;
    if (!this.isWhole && lostTerm === term) {
      // It may have confirmed what it lost: a leader that counts on that must not go on.
      this.#store.save({ term: term + 1, vote: nobody });
    }
  }

  get term(): number {
    return this.#store.state.term;
  }

  get saved(): Pick<MemberStore, "state" | "log" | "wantedChange"> {
    return this.#store;
  }

  /** Nobody: there is none, or it is not known. */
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

  /** Why it takes no part any more. */
  get fault(): string | null {
    return this.#fault;
  }

  /** Nothing that it confirmed is missing. */
  get isWhole(): boolean {
    return this.#store.isWhole;
  }

  /** The log may be shorter than the one this member acknowledged. */
  get isRecovering(): boolean {
    return this.#store.isRecovering;
  }

  /** It is whole, and has applied everything that was committed when it started or last fell behind. */
  get hasCaughtUp(): boolean {
    const target = this.#catchUpIndex ?? Number.POSITIVE_INFINITY;
    return (
      this.#leadership?.isServing ?? (this.isWhole && !this.lacksState && this.#applied >= target)
    );
  }

  /** See `Election.electorate`. */
  set electorate(ids: readonly MemberId[] | null) {
    this.#election.electorate = ids;
  }

  /** The state is older than the log: a copy is needed, and until then it does not lead. */
  get lacksState(): boolean {
    return this.#applied < this.log.marker.index;
  }

  /** Entries that the leader says to be committed, and this member has not applied. */
  get behind(): number {
    return Math.max(0, this.#store.leaderCommitted - this.#applied);
  }

  /** What a leader knows of the others; null: it does not lead. */
  get followers(): Pick<
    Leadership,
    "matchOf" | "isAppliedByAll" | "heirOf" | "commitTogether"
  > | null {
    return this.#leadership;
  }

  /** While this is false, `tick` need not be called. */
  get wantsTicks(): boolean {
    const wantsLeader =
      this.#leader === nobody && (this.#store.isNeeded(this.id) || this.isRecovering);
    const isWaiting = this.#leadership?.isBusy ?? wantsLeader;
    return this.#fault === null && (isWaiting || this.log.damaged > 0 || this.lacksState);
  }

  // --- what happened

  tick(): void {
    if (this.#fault !== null) {
      return;
    }
    if (this.log.damaged > 0 || this.lacksState) {
      this.#fetch();
    }
    this.#leadership?.tick();
    if (this.#leader === nobody) {
      this.#patience--;
      if (this.#patience <= 0) {
        this.campaign();
      }
    }
  }

  /** The server of this member was not heard of for too long. */
  silent(id: MemberId): void {
    this.#silent.add(id);
    if (this.#leader === id) {
      this.#loseLeader();
    }
    if (this.#leadership !== null && !this.#hearsQuorum) {
      this.#follow(nobody);
    }
  }

  heard(id: MemberId): void {
    this.#silent.delete(id);
    this.#leadership?.probe(id);
  }

  /** This member says that it does not lead in this term, nor knows who does. */
  notLeading(id: MemberId, term: number): void {
    if (this.#leader === id && this.term <= term && id !== this.id) {
      this.#loseLeader();
    }
  }

  /** All changes up to this one are durable. */
  stored(change: number): void {
    this.#store.stored(change);
    if (this.#election.stored(change)) {
      this.#lead();
    }
    this.#leadership?.commitAgreed();
  }

  /** The state is here up to this marker, durable. */
  copied(marker: Marker): void {
    if (this.#fault !== null || marker.index <= this.#applied) {
      return;
    }
    this.#store.mark(marker);
    this.#store.committed = Math.max(this.committed, marker.index);
    this.#applied = marker.index;
    if (this.#leadership !== null) {
      // It was asked for before the election. The leadership waits for entries that will not be applied here now.
      this.#follow(nobody);
    } else if (this.#leader !== nobody) {
      this.#outbox.answer(this.#leader, { isAccepted: true, index: marker.index });
    }
  }

  /** The state is durable up to here: the log need not have it any more. */
  compact(index: number): void {
    const { log } = this;
    const isKnown = index > log.marker.index && index <= this.#applied && log.damaged === 0;
    if (isKnown && this.#fault === null) {
      this.#store.mark({ index, term: log.termAt(index), members: log.membersAt(index) });
    }
  }

  /** It takes no part any more: its disk failed, or what it has cannot be true. */
  halt(reason: string): void {
    this.#fault ??= reason;
    this.#follow(nobody);
  }

  receive(from: MemberId, message: Message): void {
    if (this.#fault !== null) {
      return;
    }
    if (message.kind === "fetch") {
      this.#outbox.sendStored(from, answerFetch(this.#store, message));
    } else if (message.kind === "fetched") {
      this.#repair.take(message, from);
      if (message.marker !== null && this.log.damaged > 0) {
        this.#wantCopy(from, message.marker);
      }
    } else if (this.#isOfThisTerm(from, message)) {
      this.#handle(from, message);
    }
  }

  // --- what is wanted

  /** Why nothing new should be proposed now; null: it may be. */
  get refusal(): ProposalRefusal | null {
    return this.#leadership === null ? "notLeading" : this.#leadership.refusal;
  }

  /** Its index; it is committed later, or never. The bytes are not changed any more. */
  propose(bytes: Uint8Array): number | ProposalRefusal {
    return this.refusal ?? this.append(bytes);
  }

  /**
   * The same for what follows from entries that were committed, and cannot be refused. The index is one that is never committed
   * here when somebody else leads since a moment.
   */
  append(bytes: Uint8Array): number {
    return this.#leadership?.isServing ? this.#leadership.propose(bytes) : this.log.lastIndex + 1;
  }

  /** One change at a time. New voters were learners before, and have nearly everything. */
  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    return this.#leadership === null
      ? "notLeading"
      : this.#leadership.changeMembers(voters, learners);
  }

  /** Somebody else leads soon, this one if it can. False: nobody can. */
  handOver(to: MemberId = nobody): boolean {
    return this.#leadership?.handOver(to) ?? false;
  }

  /** A ticket: the read duty with it says that the state may be read. Null: somebody else leads, or nobody. */
  read(): number | null {
    return this.#leadership?.read() ?? null;
  }

  /** Asks whether it would be elected, and if so, to be elected. */
  campaign(): void {
    this.#patience = this.#drawPatience(patienceTicks);
    if (this.isRecovering && this.#leader === nobody) {
      this.#election.poll();
    }
    if (this.#mayStand && this.#hearsQuorum) {
      this.#leader = nobody;
      this.#election.ask();
    }
  }

  // --- what is to be done

  /** New entries up to `sentMost` leave now; the others wait for more. */
  takeDuties(sentMost: number = Number.POSITIVE_INFINITY): readonly Duty[] {
    this.#leadership?.replicate(sentMost);
    if (this.#leadership?.isOver) {
      this.#follow(nobody);
    }
    const duties: Duty[] = [];
    const changes = this.#store.take();
    if (changes !== null && this.#fault === null) {
      duties.push({ kind: "store", changes });
    }
    const said = this.#outbox.take();
    if (this.#fault === null) {
      duties.push(...said);
    }
    if (this.#toldTerm !== 0 && this.#leadership?.term !== this.#toldTerm) {
      duties.push({ kind: "stopLeading", term: this.#toldTerm });
      this.#toldTerm = 0;
    }
    if (this.#fault === null) {
      this.#apply(duties);
      this.#serve(duties);
    } else if (!this.#isFaultTold) {
      this.#isFaultTold = true;
      duties.push({ kind: "halt", reason: this.#fault });
    }
    return duties;
  }

  // --- inside

  get #mayStand(): boolean {
    return this.#leadership === null && !this.lacksState && this.#election.mayStand;
  }

  get #hearsQuorum(): boolean {
    const { quorumMembers, loweredQuorum } = this.log;
    return isQuorum(quorumMembers, (id) => !this.#silent.has(id), loweredQuorum);
  }

  /** Takes over a later term. False: the message is of an earlier one, or not heeded. */
  #isOfThisTerm(from: MemberId, message: Exclude<Message, Fetch | Fetched>): boolean {
    const { term } = this;
    if (message.kind === "askPreVote") {
      return true;
    }
    if (message.kind === "preVote" && message.isGranted) {
      return message.term === term + 1;
    }
    if (message.term > term) {
      const isHeeded =
        message.kind !== "askVote" ||
        message.isWanted ||
        this.#leader === nobody ||
        this.#leader === from;
      if (isHeeded) {
        this.#store.save({ term: message.term, vote: nobody });
        this.#follow(nobody);
      }
      return isHeeded;
    }
    // Who sends it has to learn that its term is over.
    if (message.term < term && (message.kind === "append" || message.kind === "takeCopy")) {
      this.#outbox.answer(from, { isAccepted: false, index: 0 });
    } else if (message.term < term && message.kind === "askVote") {
      this.#outbox.sendStored(from, { kind: "vote", term, isGranted: false });
    }
    return message.term === term;
  }

  #handle(from: MemberId, message: Exclude<Message, Fetch | Fetched>): void {
    if (message.kind === "askPreVote" && this.#leader === from) {
      // Who wants to lead does not.
      this.#loseLeader();
    }
    const hasLeader = this.#leader !== nobody;
    switch (message.kind) {
      case "askPreVote":
        // Who asks does not know its leader.
        this.#leadership?.probe(from);
        this.#election.judgePreVote(from, message, hasLeader);
        if (!hasLeader && !this.lacksState && this.#election.mustStandIn(message)) {
          this.#election.ask();
        }
        break;
      case "askVote":
        if (this.#election.judgeVote(from, message, hasLeader)) {
          this.#patience = this.#drawPatience(patienceTicks);
        }
        break;
      case "preVote":
      case "vote":
        if (message.isGranted) {
          this.#countVote(from, message);
        }
        break;
      case "append":
      case "takeCopy":
        this.#takeFromLeader(from, message);
        break;
      case "appended":
        this.#leadership?.answered(from, message);
        break;
      case "takeOver":
        if (this.#mayStand) {
          this.#leader = nobody;
          this.#election.stand(true);
        }
        break;
      default:
        unreachable(message);
    }
  }

  #countVote(from: MemberId, { kind, term }: PreVote | Vote): void {
    if (kind === "preVote") {
      this.#election.noteLogEnd(from, term);
    }
    if (this.#election.agreed(from, kind === "preVote")) {
      this.#lead();
    }
  }

  #lead(): void {
    this.#catchUpIndex = this.committed;
    this.#election.end();
    this.#leader = this.id;
    this.#leadership = new Leadership({
      self: this.id,
      store: this.#store,
      outbox: this.#outbox,
      silent: this.#silent,
    });
  }

  #follow(leader: MemberId): void {
    this.#leadership = null;
    this.#election.end();
    this.#leader = leader;
    this.#patience = this.#drawPatience(patienceTicks);
  }

  #loseLeader(): void {
    this.#leader = nobody;
    this.#patience = this.#election.leaderLost(this.#silent);
  }

  #drawPatience(least: number): number {
    return least + this.#draw.below(patienceSpread);
  }

  #takeFromLeader(from: MemberId, message: Append | TakeCopy): void {
    if (this.#leader !== nobody && this.#leader !== from) {
      this.halt(`members ${this.#leader} and ${from} both lead in term ${this.term}`);
      return;
    }
    if (this.#leader !== from) {
      this.#follow(from);
    }
    if (message.kind === "takeCopy") {
      this.#store.leaderCommitted = message.marker.index;
      this.#catchUpIndex = Math.max(this.#catchUpIndex ?? 0, message.marker.index);
      this.#wantCopy(from, message.marker);
      return;
    }
    const acceptance = acceptEntries(this.#store, message);
    if (acceptance === null) {
      this.halt(`the leader ${from} of term ${this.term} has other entries than were committed`);
      return;
    }
    if (this.#catchUpIndex === null || !acceptance.isAccepted) {
      this.#catchUpIndex = message.committed;
    }
    this.#outbox.answer(from, { ...acceptance, round: message.round });
  }

  #wantCopy(from: MemberId, marker: Marker): void {
    if (marker.index > this.#applied) {
      this.#outbox.wantCopy(from, marker);
    } else {
      this.#outbox.answer(from, { isAccepted: true, index: this.committed });
    }
  }

  /** What is damaged, or a whole state, from one after the other. */
  #fetch(): void {
    const known = new Set([...allOf(this.log.members), this.#leader]);
    const peers = [...known].filter(
      (id) => id !== this.id && id !== nobody && !this.#silent.has(id),
    );
    const peer = this.#repair.tick(peers);
    if (peer !== null && this.lacksState) {
      this.#outbox.wantCopy(peer, this.log.marker);
    } else if (peer !== null) {
      this.#outbox.sendStored(peer, this.#repair.question());
    }
  }

  /** What is not durable here is not applied, even when others have it: a restart begins with no more than the log has. */
  #apply(duties: Duty[]): void {
    const upTo = Math.min(this.committed, this.#store.storedIndex);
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
      duties.push({ kind: "apply", entries });
      this.#leadership?.applied(entries, this.#applied);
    }
  }

  #serve(duties: Duty[]): void {
    const leadership = this.#leadership;
    if (!leadership?.isServing) {
      return;
    }
    if (this.#toldTerm === 0) {
      this.#toldTerm = leadership.term;
      duties.push({ kind: "lead", term: leadership.term });
    }
    const tickets = leadership.takeReadable(this.#applied);
    if (tickets.length > 0) {
      duties.push({ kind: "read", tickets });
    }
  }
}
