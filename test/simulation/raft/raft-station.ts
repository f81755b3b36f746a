// Simulates one member of a Raft group with its disk and state machine. Unsynced data is lost in a
// crash, entries can be damaged, and the tail of the log can be lost. The state is a digest of all
// applied entries.

import type { IntegerSource } from "../../../src/base/ids.ts";
import { type Entry, entryKind, noBytes, type SnapshotPoint } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import {
  type Changes,
  noState,
  redo,
  type SavedMember,
  type SavedState,
} from "../../../src/raft/member-store.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { Message } from "../../../src/raft/message.ts";
import { localPaths, type Paths } from "../../../src/raft/paths.ts";
import { RaftNode } from "../../../src/raft/raft-node.ts";

export interface DelayedSend {
  readonly to: MemberId;
  readonly message: Message;
  readonly after: number;
}

/** Only this prefix of an entry is hashed. Entries that differ do so within it. */
const summedBytes = 1000;

/** The state machine of these tests: the last applied index and a digest of all applied entries. */
export interface PlayedState {
  readonly index: number;
  readonly digest: number;
}

/** An entry that is applied again changes nothing. */
export function appliedTo(state: PlayedState, entry: Entry): PlayedState {
  if (entry.index <= state.index) {
    return state;
  }
  const { digest } = state;
  let sum = Math.imul(digest ^ entry.kind, 31) + entry.term;
  for (const byte of entry.bytes.subarray(0, summedBytes)) {
    sum = Math.imul(sum ^ byte, 16_777_619);
  }
  return { index: entry.index, digest: sum >>> 0 };
}

export class RaftStation {
  readonly id: MemberId;
  readonly #draw: IntegerSource;
  /** The last change that was synced. */
  #synced = 0;
  /** Null while the member is down. */
  node: RaftNode | null = null;
  /** Written, and not synced. */
  unsynced: Changes[] = [];
  delayed: DelayedSend[] = [];
  paths: Paths = localPaths;
  state: PlayedState = { index: 0, digest: 0 };
  /** The state on disk, as of the log's snapshot index. */
  savedState: PlayedState = { index: 0, digest: 0 };
  saved: SavedMember = { state: noState, log: new RaftLog() };

  constructor(id: MemberId, draw: IntegerSource, saved?: SavedMember) {
    this.id = id;
    this.#draw = draw;
    this.saved = saved ?? this.saved;
  }

  start(): RaftNode {
    this.state = this.savedState;
    this.#synced = 0;
    this.node = new RaftNode(
      this.id,
      { state: this.saved.state, log: this.#logFound() },
      this.#draw,
      this.saved.log.snapshotPoint.index,
      this.paths,
    );
    return this.node;
  }

  /** Crashes the member. The first `kept` unsynced writes survive. */
  crash(kept: number): void {
    for (const changes of this.unsynced.slice(0, kept)) {
      this.#write(changes);
    }
    this.node = null;
    this.unsynced = [];
    this.delayed = [];
  }

  isStored(change: number): boolean {
    return change <= this.#synced;
  }

  /** Syncs all writes, and returns the messages that may now be sent. */
  sync(): readonly DelayedSend[] {
    const synced = this.unsynced;
    this.unsynced = [];
    for (const changes of synced) {
      this.#write(changes);
    }
    const change = synced.at(-1)?.change ?? this.#synced;
    this.#synced = change;
    this.node?.stored(change);
    const free = this.delayed.filter(({ after }) => after <= change);
    this.delayed = this.delayed.filter(({ after }) => after > change);
    return free;
  }

  /** Makes one synced entry unreadable. Returns false if there is no such entry. */
  damage(index: number): boolean {
    const { log, state } = this.saved;
    const entry = log.at(index);
    if (entry === undefined) {
      return false;
    }
    const damaged: Entry = { index, term: entry.term, kind: entryKind.damaged, bytes: noBytes };
    const found = new RaftLog(log.snapshotPoint);
    for (const other of log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY)) {
      found.append(other.index === index ? damaged : other);
    }
    this.saved = { state, log: found };
    return true;
  }

  /** Loses all entries from this index on, without a record of what they were. */
  loseEnd(from: number): void {
    const { log, state } = this.saved;
    if (from > log.snapshotPoint.index && from <= log.lastIndex) {
      log.cut(from);
      this.saved = { log, state: { ...state, lostTerm: state.term } };
    }
  }

  /**
   * Returns a snapshot for another member. The state may be ahead of the applied index; if it is
   * behind, returns null.
   */
  snapshot(): { readonly snapshotPoint: SnapshotPoint; readonly state: PlayedState } | null {
    const { node, state } = this;
    const index = node?.applied ?? 0;
    return node === null || node.lacksState || state.index < index
      ? null
      : {
          snapshotPoint: {
            index,
            term: node.log.termAt(index),
            members: node.log.membersAt(index),
          },
          state,
        };
  }

  #write({ state, writes }: Changes): void {
    const saved: SavedState = state ?? this.saved.state;
    for (const write of writes) {
      redo(this.saved.log, write);
    }
    this.saved = { state: saved, log: this.saved.log };
  }

  #logFound(): RaftLog {
    const { log } = this.saved;
    const found = new RaftLog(log.snapshotPoint);
    for (const entry of log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY)) {
      found.append(entry);
    }
    return found;
  }
}
