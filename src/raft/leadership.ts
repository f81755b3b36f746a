// What a leader does and knows: it sends its log to the others, counts who has it, and commits. It is made at the election and
// dropped with the leadership, so that nothing of it can outlive the term.

import { type Entry, encodeMembers, entryKind, maxMembers, noBytes } from "./entry.ts";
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
import { Progress } from "./progress.ts";
import { Reads } from "./reads.ts";

/** Bytes of entries in one message, but for a single entry that has more. */
const maxMessageBytes = 256 * 1024;
/** Proposals that are not applied yet: more are refused. */
const maxProposedBytes = 64 * 1024 * 1024;
/** So many entries a learner may be behind and become a voter. */
const maxLag = 1000;
/** So long proposals are refused for a member that should take over. */
const maxTransferTicks = 10;

export type ProposalRefusal = "notLeading" | "handingOver" | "full";
export type MembersRefusal = "notLeading" | "inFlight" | "notCaughtUp" | "noVoters" | "tooMany";

export interface LeaderDeps {
  readonly self: MemberId;
  readonly store: MemberStore;
  readonly outbox: Outbox;
  /** Members whose servers were not heard of for too long. */
  readonly silent: ReadonlySet<MemberId>;
}

export class Leadership {
  readonly term: number;
  /** Its first own entry is applied, and with it all that was committed before. */
  isServing = false;
  /** It does not belong to the voters any more, and that is committed. */
  isOver = false;
  /** What was committed at the last tick. */
  #tickCommitted = 0;
  readonly #firstIndex: number;
  readonly #self: MemberId;
  readonly #store: MemberStore;
  readonly #outbox: Outbox;
  readonly #silent: ReadonlySet<MemberId>;
  readonly #progress: Map<MemberId, Progress> = new Map();
  readonly #reads: Reads = new Reads();
  #proposedBytes = 0;
  /** Uncommitted ranges of entries that commit in one step, in log order. */
  readonly #groups: { readonly first: number; last: number }[] = [];
  /** Who should take over; nobody most of the time. */
  #transferee: MemberId = noMember;
  #transferTicks = 0;
  #hasAskedTransferee = false;

  constructor({ self, store, outbox, silent }: LeaderDeps) {
    this.#self = self;
    this.#store = store;
    this.#outbox = outbox;
    this.#silent = silent;
    this.term = store.state.term;
    this.#firstIndex = store.log.lastIndex + 1;
    this.#follow(store.log.members);
    this.#append(entryKind.first, noBytes);
  }

  /** Up to where this member has everything, durable. */
  matchOf(id: MemberId): number {
    return id === this.#self ? this.#store.storedIndex : (this.#progress.get(id)?.match ?? 0);
  }

  /** Whether everybody who can has applied all up to here. */
  isAppliedByAll(index: number): boolean {
    return [...this.#progress].every(
      ([id, { applied }]) => this.#silent.has(id) || applied >= index,
    );
  }

  /** Somebody has yet to answer, who can. */
  get isBusy(): boolean {
    if (this.#transferee !== noMember || this.#reads.areWaiting) {
      return true;
    }
    for (const [id, progress] of this.#progress) {
      if (this.#isUnfinished(id, progress)) {
        return true;
      }
    }
    return false;
  }

  tick(): void {
    this.#tickCommitted = this.#store.committed;
    for (const [id, progress] of this.#progress) {
      if (this.#isUnfinished(id, progress)) {
        progress.tick();
      }
    }
    this.#transferTicks++;
    if (this.#transferTicks >= maxTransferTicks) {
      this.#transferee = noMember;
    }
  }

  /** What was sent to this member may be lost, or it may not know who leads. */
  probe(id: MemberId): void {
    this.#progress.get(id)?.probe();
  }

  // --- what is wanted

  /** Why nothing new should be proposed now. */
  get refusal(): ProposalRefusal | null {
    if (!this.isServing) {
      return "notLeading";
    }
    if (this.#transferee !== noMember) {
      return "handingOver";
    }
    return this.#proposedBytes > maxProposedBytes ? "full" : null;
  }

  propose(bytes: Uint8Array): number {
    this.#proposedBytes += bytes.length;
    return this.#append(entryKind.data, bytes);
  }

  changeMembers(voters: readonly MemberId[], learners: readonly MemberId[]): MembersRefusal | null {
    const { log, committed } = this.#store;
    if (!this.isServing || this.#transferee !== noMember) {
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
      !this.#silent.has(id) && this.matchOf(id) >= Math.max(1, log.lastIndex - maxLag);
    const counted = countedMembers({ ...noMembers, voters }, log.deadMembers);
    if (!added.every(isNear) || !isQuorum(counted, isNear)) {
      return "notCaughtUp";
    }
    const isSame = added.length === 0 && voters.length === old.length;
    const others = learners.filter((id) => !voters.includes(id));
    this.#appendMembers({ voters, leaving: isSame ? [] : old, learners: others });
    return null;
  }

  /** Who would lead if this one does not want to: `to`, or without one the best. Nobody: that one cannot. */
  transfereeOf(to: MemberId): MemberId {
    const transferee = to === noMember ? this.#bestTransferee() : to;
    const isAble =
      this.#store.log.members.voters.includes(transferee) && !this.#silent.has(transferee);
    return isAble && transferee !== this.#self ? transferee : noMember;
  }

  /** False: that one cannot lead. */
  transferLeadership(to: MemberId): boolean {
    const transferee = this.transfereeOf(to);
    if (transferee !== noMember) {
      this.#transferee = transferee;
      this.#transferTicks = 0;
      this.#hasAskedTransferee = false;
    }
    return transferee !== noMember;
  }

  read(): number | null {
    return this.isServing ? this.#reads.add(this.#store.committed) : null;
  }

  // --- what goes out

  /**
   * Entries up to `maxSendableIndex` leave before they are durable here: others write them at the same time. What is committed is told with
   * the next ones; at once only when there are no more.
   */
  replicate(maxSendableIndex: number): void {
    const { log, committed } = this.#store;
    this.#reads.beginRound();
    const { round } = this.#reads;
    const last = Math.min(log.lastIndex, maxSendableIndex);
    const sent = committed === log.lastIndex ? committed : this.#tickCommitted;
    for (const [id, progress] of this.#progress) {
      while (!this.#silent.has(id) && progress.isDue(last, sent, round)) {
        this.#sendNext(id, progress, round);
      }
    }
    // What was proposed before is committed, so that whoever proposed it hears that from this leader.
    const isTransfereeReady =
      committed === log.lastIndex && this.#progress.get(this.#transferee)?.match === committed;
    if (isTransfereeReady && !this.#hasAskedTransferee) {
      this.#hasAskedTransferee = true;
      this.#outbox.sendStored(this.#transferee, { kind: "takeOver", term: this.term });
    }
  }

  #sendNext(to: MemberId, progress: Progress, round: number): void {
    const { log, committed } = this.#store;
    const { term } = this;
    const previousIndex = progress.next - 1;
    const previousTerm = log.termAt(previousIndex);
    if (previousTerm < 0) {
      this.#outbox.send(to, { kind: "takeCopy", term, marker: log.marker });
      progress.snapshotSent();
      return;
    }
    const entries = progress.hasRoom ? log.from(progress.next, maxMessageBytes) : [];
    const place = { previousIndex, previousTerm };
    this.#outbox.send(to, { kind: "append", term, ...place, committed, round, entries });
    const bytes = entries.reduce((sum, entry) => sum + entry.bytes.length, 0);
    progress.appendSent(previousIndex + entries.length, bytes, committed, round);
  }

  // --- what comes back

  answered(from: MemberId, message: Appended): void {
    const { log } = this.#store;
    const progress = this.#progress.get(from);
    // Who does not belong to the group any more is not counted.
    if (progress === undefined || message.index > log.lastIndex) {
      return;
    }
    progress.answered(message);
    if (message.isAccepted) {
      this.commitAgreed();
      return;
    }
    let common = Math.min(message.hintIndex, log.lastIndex);
    while (common > log.marker.index && log.termAt(common) > message.hintTerm) {
      common--;
    }
    progress.refused(message.index, common);
  }

  /**
   * The leader itself counts as far as its own disk is done. Only an entry of its own term shows that a majority agrees;
   * those before are committed with it.
   */
  commitAgreed(): void {
    const { log, committed } = this.#store;
    const agreed = this.#withoutPartialGroup(
      quorumIndex(log.quorumMembers, (id) => this.matchOf(id), log.loweredQuorum),
    );
    if (agreed <= committed || log.termAt(agreed) !== this.term) {
      return;
    }
    this.#store.committed = agreed;
    const { voters, leaving, learners } = log.members;
    if (log.membersIndex > agreed) {
      return;
    }
    if (leaving.length > 0) {
      this.#appendMembers({ voters, leaving: [], learners });
    } else if (!voters.includes(this.#self)) {
      this.#outbox.sendStored(this.#bestTransferee(), { kind: "takeOver", term: this.term });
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

  #withoutPartialGroup(index: number): number {
    const groups = this.#groups;
    while (groups[0] !== undefined && groups[0].last <= index) {
      groups.shift();
    }
    return Math.min(index, (groups[0]?.first ?? Number.POSITIVE_INFINITY) - 1);
  }

  applied(entries: readonly Entry[], upTo: number): void {
    for (const { term, bytes } of entries) {
      this.#proposedBytes -= term === this.term ? bytes.length : 0;
    }
    this.isServing ||= upTo >= this.#firstIndex;
  }

  /** Tickets of reads that may be answered from what is applied. */
  takeReadable(applied: number): readonly number[] {
    return this.#reads.take(this.#store.log, applied, (id) =>
      id === this.#self ? this.#reads.round : (this.#progress.get(id)?.round ?? 0),
    );
  }

  // --- inside

  #append(kind: number, bytes: Uint8Array): number {
    const index = this.#store.log.lastIndex + 1;
    this.#store.append({ index, term: this.term, kind, bytes });
    return index;
  }

  #appendMembers(members: Members): void {
    this.#append(entryKind.members, encodeMembers(members));
    this.#follow(members);
  }

  /** Who came is probed, who left is forgotten. */
  #follow(members: Members): void {
    const ids = allOf(members);
    for (const id of [...this.#progress.keys()].filter((known) => !ids.includes(known))) {
      this.#progress.delete(id);
    }
    for (const id of ids) {
      if (id !== this.#self && !this.#progress.has(id)) {
        this.#progress.set(id, new Progress(this.#store.log.lastIndex + 1));
      }
    }
  }

  #isUnfinished(id: MemberId, progress: Progress): boolean {
    const { log, committed } = this.#store;
    return !this.#silent.has(id) && !progress.isDone(log.lastIndex, committed, this.#reads.round);
  }

  /** Of several that have the same the next one in the list, so that everybody has a turn. */
  #bestTransferee(): MemberId {
    const { voters } = this.#store.log.members;
    const at = voters.indexOf(this.#self) + 1;
    const others = [...voters.slice(at), ...voters.slice(0, at)];
    const transferees = others.filter((id) => id !== this.#self && !this.#silent.has(id));
    return transferees.sort((one, other) => this.matchOf(other) - this.matchOf(one))[0] ?? noMember;
  }
}
