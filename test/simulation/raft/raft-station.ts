// One member of a simulated group with its disk and its state: what is not synced goes with the power, entries can be damaged,
// and the end of the log can be lost. The state is a digest of all that was applied.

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
import { RaftNode } from "../../../src/raft/raft-node.ts";

export interface HeldSend {
  readonly to: MemberId;
  readonly message: Message;
  readonly after: number;
}

/** Of an entry; what differs at all differs at its beginning. */
const summedBytes = 1000;

/** What a group's state is in these tests: up to where, and a digest of it all. */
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
  /** The last change that is. */
  #synced = 0;
  /** Null: it does not run. */
  node: RaftNode | null = null;
  /** Written, and not synced. */
  unsynced: Changes[] = [];
  held: HeldSend[] = [];
  state: PlayedState = { index: 0, digest: 0 };
  /** On disk, as old as the log's marker. */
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
    );
    return this.node;
  }

  /** The first few of the writes that were not synced may have made it. */
  crash(kept: number): void {
    for (const changes of this.unsynced.slice(0, kept)) {
      this.#write(changes);
    }
    this.node = null;
    this.unsynced = [];
    this.held = [];
  }

  isStored(change: number): boolean {
    return change <= this.#synced;
  }

  /** Gives what may leave now. */
  sync(): readonly HeldSend[] {
    const synced = this.unsynced;
    this.unsynced = [];
    for (const changes of synced) {
      this.#write(changes);
    }
    const change = synced.at(-1)?.change ?? this.#synced;
    this.#synced = change;
    this.node?.stored(change);
    const free = this.held.filter(({ after }) => after <= change);
    this.held = this.held.filter(({ after }) => after > change);
    return free;
  }

  /** Of what is synced, one entry cannot be read any more. False: there is no such entry. */
  damage(index: number): boolean {
    const { log, state } = this.saved;
    const entry = log.at(index);
    if (entry === undefined) {
      return false;
    }
    const damaged: Entry = { index, term: entry.term, kind: entryKind.damaged, bytes: noBytes };
    const found = new RaftLog(log.marker);
    for (const other of log.from(log.marker.index + 1, Number.POSITIVE_INFINITY)) {
      found.append(other.index === index ? damaged : other);
    }
    this.saved = { state, log: found };
    return true;
  }

  /** All entries from this one on are gone, and what they were is not known. */
  loseEnd(from: number): void {
    const { log, state } = this.saved;
    if (from > log.marker.index && from <= log.lastIndex) {
      log.cut(from);
      this.saved = { log, state: { ...state, lostTerm: state.term } };
    }
  }

  /** As another member takes it over; it may be ahead of what the log says of it. Null: it is behind that. */
  copyState(): { readonly marker: SnapshotPoint; readonly state: PlayedState } | null {
    const { node, state } = this;
    const index = node?.applied ?? 0;
    return node === null || node.lacksState || state.index < index
      ? null
      : {
          marker: { index, term: node.log.termAt(index), members: node.log.membersAt(index) },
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
    const found = new RaftLog(log.marker);
    for (const entry of log.from(log.marker.index + 1, Number.POSITIVE_INFINITY)) {
      found.append(entry);
    }
    return found;
  }
}
