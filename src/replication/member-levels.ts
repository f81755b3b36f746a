// Tracks the protocol levels of a group's members, so that the leader proposes only entries that
// all of them can apply.
//
// A member of an earlier release may appear after such entries were committed: it was rolled back,
// or is new. It can store them and counts towards the quorum, but would halt if it applied them.
// The leader therefore hides the commit index from it until it has installed a snapshot that covers
// them.

import { hasFeature } from "../formats/peer-features.ts";
import { protocolLevel } from "../formats/protocol-level.ts";
import { entryKind, type SnapshotPoint } from "../raft/entry.ts";
import type { RaftLog } from "../raft/log.ts";
import type { MemberId } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/** The parts of a `ReplicaGroup` that are used here. */
export interface LeveledGroup {
  readonly peers: readonly MemberId[];
  readonly log: RaftLog;
  readonly committed: number;
  readonly term: number;
  readonly isLeading: boolean;
  readonly state: ReplicatedState;
  currentSnapshotPoint(): SnapshotPoint | null;
}

export interface PeerLevels {
  /** Changes whenever `levelOf` changes for any member. */
  readonly levelChanges: number;
  /** The protocol level of this member's server, or null before its first heartbeat. */
  levelOf(id: MemberId): number | null;
  /** Like `levelOf`, but also null from the time the server was down until its next heartbeat. */
  currentLevelOf(id: MemberId): number | null;
}

export class MemberLevels {
  readonly #group: LeveledGroup;
  readonly #owner: PeerLevels;
  #common = 0;
  #lowestKnown = 0;
  /** The members and the owner's `levelChanges` from which these two were computed. */
  #peers: readonly MemberId[] | null = null;
  #levelChanges = 0;
  /**
   * The level that the committed entries seen by this process need, and the index of the last one
   * that needs any.
   */
  #needed = 0;
  #neededUpTo = 0;
  #scanned = 0;
  /** The commit indexes that members of a lower level have reported. */
  readonly #passed: Map<MemberId, number> = new Map();

  constructor(group: LeveledGroup, owner: PeerLevels) {
    this.#group = group;
    this.#owner = owner;
  }

  /**
   * The lowest level. A member that is down counts with its last known level, and with 0 if this
   * process has never seen it.
   */
  get common(): number {
    this.#update();
    return this.#common;
  }

  /**
   * The index up to which the log should be compacted because a member is of an earlier release, or
   * 0. This server may be rolled back next, and that release must then be able to replay the log.
   */
  get dueForCompaction(): number {
    this.#update();
    return this.#lowestKnown < this.#needed ? this.#neededUpTo : 0;
  }

  /**
   * Must be called after the commit index has advanced, before any message is sent or the log is
   * compacted.
   */
  scan(): void {
    const { log, committed, state } = this.#group;
    const last = Math.min(committed, log.lastIndex);
    for (let index = Math.max(this.#scanned, log.snapshotPoint.index) + 1; index <= last; index++) {
      const entry = log.at(index);
      const level = entry?.kind === entryKind.data ? (state.levelOf?.(entry.bytes) ?? 0) : 0;
      if (level > 0) {
        this.#needed = Math.max(this.#needed, level);
        this.#neededUpTo = index;
      }
    }
    this.#scanned = Math.max(this.#scanned, last);
  }

  /**
   * Returns the message as this member may see it, or null if it must be dropped until a heartbeat
   * shows the member's level.
   */
  outgoing(to: MemberId, message: Message): Message | null {
    if (message.kind === "requestPreVote" && message.hasPartialCopy === true) {
      const { hasPartialCopy: _, ...plain } = message;
      const known = this.#owner.currentLevelOf(to);
      return known === null ? null : hasFeature(known, "caching") ? message : plain;
    }
    if (message.kind !== "append" || this.#needed === 0) {
      return message;
    }
    const level = this.#owner.currentLevelOf(to);
    if (level === null) {
      return null;
    }
    const isSafe = level >= this.#needed || (this.#passed.get(to) ?? 0) >= this.#neededUpTo;
    return isSafe ? message : { ...message, committed: 0 };
  }

  /**
   * Called with the commit index in a member's response to the leader. Returns a snapshot request
   * to send to it, or null.
   */
  responded(from: MemberId, committed: number): Message | null {
    const group = this.#group;
    const level = this.#needed === 0 ? null : this.#owner.currentLevelOf(from);
    if (
      level === null ||
      level >= this.#needed ||
      !group.isLeading ||
      !group.peers.includes(from)
    ) {
      return null;
    }
    this.#passed.set(from, committed);
    const snapshotPoint = committed < this.#neededUpTo ? group.currentSnapshotPoint() : null;
    const isCovered = snapshotPoint !== null && snapshotPoint.index >= this.#neededUpTo;
    return isCovered ? { kind: "installSnapshot", term: group.term, snapshotPoint } : null;
  }

  #update(): void {
    const { peers } = this.#group;
    const { levelChanges } = this.#owner;
    if (peers !== this.#peers || levelChanges !== this.#levelChanges) {
      this.#peers = peers;
      this.#levelChanges = levelChanges;
      this.#common = protocolLevel;
      this.#lowestKnown = protocolLevel;
      for (const id of peers) {
        const level = this.#owner.levelOf(id);
        this.#common = Math.min(this.#common, level ?? 0);
        this.#lowestKnown = Math.min(this.#lowestKnown, level ?? protocolLevel);
      }
    }
  }
}
