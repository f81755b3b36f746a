// Applies the disk budget to one replica. A leader accepts data while it and a quorum have room.
// A follower without room falls behind, and spends its reserve only if the quorum needs it.

import { entryKind, sizeOf } from "../raft/entry.ts";
import type { RaftLog } from "../raft/log.ts";
import { isQuorum, type MemberId } from "../raft/members.ts";
import type { Append } from "../raft/message.ts";
import type { DiskBudget, ReserveUse } from "../storage/space/disk-budget.ts";
import { shortageText } from "../storage/space/reserve-size.ts";
import type { ServerFitness } from "./fitness.ts";
import { type PeerId, peerOf } from "./replica-id.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/** A snapshot that did not fit is requested again after this long. The stream may have shrunk. */
const retryMillis = 4000;
/** Declined entries that are still uncommitted after this long show that the quorum needs them. */
const uncommittedMillis = 300;
/** The follower then counts as needed for this long. */
const neededMillis = 500;

export interface SpaceOwner {
  /** The budget of the journal's volume. */
  readonly space: DiskBudget;
  readonly fitness: ServerFitness;
  readonly monotonicMillis: number;
  isActive(peer: PeerId): boolean;
}

/** The parts of a `ReplicaGroup` that are used here. */
interface Group {
  readonly id: MemberId;
  readonly log: RaftLog;
  readonly state: ReplicatedState;
  readonly applied: number;
  matchOf(id: MemberId): number;
}

export class GroupSpace {
  readonly #group: Group;
  readonly #owner: SpaceOwner;
  /** This replica's shares of the budget's `entryBytes` and `copyBytes`. */
  #entryBytes = 0;
  #copyBytes = 0;
  /** The last snapshot that did not fit, and the applied index at that time. */
  #refused: { bytes: number; millis: number; applied: number } | null = null;
  /** The end of the log when entries were last declined, and since when they have been. */
  #declined = { index: -1, millis: 0 };
  #neededUntilMillis = 0;

  constructor(group: Group, owner: SpaceOwner) {
    this.#group = group;
    this.#owner = owner;
  }

  /** The budget of the state's volume or of the journal's, whichever has less room. */
  get #budget(): DiskBudget {
    const { space } = this.#owner;
    const own = this.#group.state.space ?? space;
    return own === space || own.roomBytes < space.roomBytes ? own : space;
  }

  /** The space for new proposals. Entries that no quorum can store would block those after them. */
  get roomBytes(): number {
    return this.#owner.fitness.hasFullPeers && !this.#hasQuorumWithRoom(true)
      ? 0
      : this.#budget.roomBytes;
  }

  availableFor(use: ReserveUse): number {
    return this.#budget.availableFor(use);
  }

  /** Describes the snapshot that this replica has no space for, or returns null. */
  get shortage(): string | null {
    return this.#refused?.applied === this.#group.applied
      ? shortageText(this.#refused.bytes, this.#copyRoomBytes)
      : null;
  }

  /** Reports what the entries in memory have yet to add to the disk. */
  countEntries(bytes: number): void {
    const { space } = this.#group.state;
    if (space !== undefined) {
      space.entryBytes += bytes - this.#entryBytes;
      this.#entryBytes = bytes;
    }
  }

  /** Whether a follower lacks the space for the new entries, which are written twice. */
  mustDecline({ entries, committed }: Append): boolean {
    const bytes = 2 * sizeOf(entries);
    const budget = this.#budget;
    if (bytes <= budget.roomBytes) {
      return false;
    }
    if (bytes > budget.availableFor("entries")) {
      return this.#addsData(entries);
    }
    return (
      budget.isFull && this.#isDispensable && this.#addsData(entries) && !this.#isAwaited(committed)
    );
  }

  /** A server that reports room may still be unable to commit, because it waits for a snapshot. */
  #isAwaited(committed: number): boolean {
    const { lastIndex } = this.#group.log;
    const now = this.#owner.monotonicMillis;
    if (this.#declined.index !== lastIndex) {
      this.#declined = { index: lastIndex, millis: now };
    } else if (committed <= lastIndex && now - this.#declined.millis >= uncommittedMillis) {
      this.#neededUntilMillis = now + neededMillis;
    }
    return now < this.#neededUntilMillis;
  }

  #addsData(entries: Append["entries"]): boolean {
    const { log, state } = this.#group;
    return entries.some(
      ({ index, term, kind, bytes }) =>
        index > log.snapshotPoint.index &&
        log.termAt(index) !== term &&
        kind === entryKind.data &&
        state.addsData?.(bytes) === true,
    );
  }

  get mayRequestSnapshot(): boolean {
    return (
      this.#refused === null || this.#owner.monotonicMillis >= this.#refused.millis + retryMillis
    );
  }

  /** Returns whether the rest of a snapshot fits, and then keeps other snapshots from its space. */
  admitSnapshot(bytes: number): boolean {
    const fits = bytes <= this.#copyRoomBytes;
    const { applied } = this.#group;
    this.#refused = fits ? null : { bytes, applied, millis: this.#owner.monotonicMillis };
    this.#claim(fits ? bytes : 0);
    return fits;
  }

  endSnapshot(): void {
    this.#claim(0);
  }

  #claim(bytes: number): void {
    this.#stateBudget.copyBytes += bytes - this.#copyBytes;
    this.#copyBytes = bytes;
  }

  get #stateBudget(): DiskBudget {
    return this.#group.state.space ?? this.#owner.space;
  }

  get #copyRoomBytes(): number {
    const budget = this.#stateBudget;
    const limit = this.#isDispensable ? budget.roomBytes : budget.availableFor("snapshot");
    return limit - (budget.copyBytes - this.#copyBytes);
  }

  get #isDispensable(): boolean {
    const { id, log } = this.#group;
    const { voters, leaving } = log.members;
    return !(voters.includes(id) || leaving.includes(id)) || this.#hasQuorumWithRoom(false);
  }

  /** A leader counts itself, but no follower that needs a snapshot. A follower counts others. */
  #hasQuorumWithRoom(isLeader: boolean): boolean {
    const { id: self, log } = this.#group;
    const owner = this.#owner;
    const hasRoom = (id: MemberId): boolean =>
      id === self
        ? isLeader
        : owner.isActive(peerOf(id)) &&
          !owner.fitness.isFull(peerOf(id)) &&
          !(isLeader && this.#group.matchOf(id) < log.snapshotPoint.index);
    return isQuorum(log.quorumMembers, hasRoom, log.loweredQuorum);
  }
}
