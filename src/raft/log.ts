// Keeps one group's Raft log in memory, from the snapshot point on. It tracks damaged entries and
// the membership at every index, but not the commit index.

import { assert, required } from "../base/assert.ts";
import { decodeMembers, type Entry, entryKind, type SnapshotPoint } from "./entry.ts";
import { countedMembers, type MemberId, type Members, noMembers } from "./members.ts";

/** The approximate memory use of an entry in addition to its payload, in bytes. */
const entryOverhead = 100;

interface Membership {
  readonly index: number;
  readonly members: Members;
}

export const noSnapshotPoint: SnapshotPoint = { index: 0, term: 0, members: noMembers };

export class RaftLog {
  #snapshotPoint: SnapshotPoint;
  readonly #entries: Entry[] = [];
  /** For each entry, the value of `#appendedBytes` before it. */
  readonly #offsets: number[] = [];
  #appendedBytes = 0;
  /**
   * The membership at the snapshot point, followed by those of the membership entries in the log.
   */
  #memberships: Membership[];
  #damaged = 0;
  /** The total payload size of all entries. */
  bytes = 0;
  /**
   * The quorum size that an operator set after a majority was permanently lost; 0 means a normal
   * majority. It is not persisted.
   */
  loweredQuorum = 0;
  /** Members whose server is known to have lost their data. The list is not persisted. */
  deadMembers: readonly MemberId[] = [];

  constructor(snapshotPoint: SnapshotPoint = noSnapshotPoint) {
    this.#snapshotPoint = snapshotPoint;
    this.#memberships = [snapshotPoint];
  }

  get snapshotPoint(): SnapshotPoint {
    return this.#snapshotPoint;
  }

  get lastIndex(): number {
    return this.#snapshotPoint.index + this.#entries.length;
  }

  /**
   * The size with the overhead of each entry, which is most of a log of removals or
   * acknowledgements, in memory and in the journal.
   */
  get grossBytes(): number {
    return this.bytes + this.#entries.length * entryOverhead;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#snapshotPoint.term;
  }

  /** The number of damaged entries. */
  get damaged(): number {
    return this.#damaged;
  }

  /** The current membership, whether committed or not. */
  get members(): Members {
    return this.#memberships.at(-1)?.members ?? noMembers;
  }

  /** The current members that count towards a quorum. */
  get quorumMembers(): Members {
    return countedMembers(this.members, this.deadMembers);
  }

  /** The index at which the current membership took effect. */
  get membersIndex(): number {
    return this.#memberships.at(-1)?.index ?? 0;
  }

  membersAt(index: number): Members {
    return this.#memberships.findLast((known) => known.index <= index)?.members ?? noMembers;
  }

  at(index: number): Entry | undefined {
    return index <= this.#snapshotPoint.index
      ? undefined
      : this.#entries[index - this.#snapshotPoint.index - 1];
  }

  /** Returns -1 for an index before the snapshot point or after the end of the log. */
  termAt(index: number): number {
    return index === this.#snapshotPoint.index
      ? this.#snapshotPoint.term
      : (this.at(index)?.term ?? -1);
  }

  /**
   * Returns entries from `index` on until their size reaches `maxBytes`, and at least one if there
   * is any. `into` must be empty.
   */
  from(index: number, maxBytes: number, into: Entry[] = []): readonly Entry[] {
    let bytes = 0;
    for (let at = index; at <= this.lastIndex && (at === index || bytes < maxBytes); at++) {
      const entry = required(this.at(at), "a compacted entry is wanted");
      bytes += entry.bytes.length;
      into.push(entry);
    }
    return into;
  }

  /** The payload size of the entries after `index`, as they were appended. */
  bytesAfter(index: number): number {
    const position = Math.max(index - this.#snapshotPoint.index, 0);
    return position < this.#offsets.length
      ? this.#appendedBytes - (this.#offsets[position] ?? 0)
      : 0;
  }

  /** The highest index that can be compacted while retaining about `keptBytes` of entries. */
  indexBefore(keptBytes: number): number {
    let index = this.lastIndex;
    for (let bytes = 0; index > this.#snapshotPoint.index; index--) {
      bytes += (this.at(index)?.bytes.length ?? 0) + entryOverhead;
      if (bytes > keptBytes) {
        break;
      }
    }
    return index;
  }

  /** Returns the first `max` damaged entries. */
  damagedEntries(max: number): readonly Entry[] {
    const found: Entry[] = [];
    for (let at = 0; found.length < Math.min(max, this.#damaged); at++) {
      const entry = this.#entries[at];
      if (entry?.kind === entryKind.damaged) {
        found.push(entry);
      }
    }
    return found;
  }

  append(entry: Entry): void {
    assert(entry.index === this.lastIndex + 1, "log entries are not consecutive");
    this.#entries.push(entry);
    this.#offsets.push(this.#appendedBytes);
    this.#appendedBytes += entry.bytes.length;
    this.#count(entry, 1);
    if (entry.kind === entryKind.members) {
      const members = decodeMembers(entry.bytes);
      assert(members !== null, "the log contains an invalid member list");
      this.#memberships.push({ index: entry.index, members });
    }
  }

  /** Removes the entry at `from` and all later ones. */
  cut(from: number): void {
    assert(
      from > this.#snapshotPoint.index,
      "cannot truncate the log at or before the snapshot index",
    );
    this.#appendedBytes -= this.bytesAfter(from - 1);
    this.#offsets.splice(from - this.#snapshotPoint.index - 1);
    for (const entry of this.#entries.splice(from - this.#snapshotPoint.index - 1)) {
      this.#count(entry, -1);
    }
    this.#memberships = this.#memberships.filter(({ index }) => index < from);
  }

  /** Replaces a damaged entry with an intact copy. */
  repair(entry: Entry): void {
    const position = entry.index - this.#snapshotPoint.index - 1;
    const old = this.#entries[position];
    assert(
      old?.kind === entryKind.damaged && old.term === entry.term,
      "only a damaged entry of the same term can be repaired",
    );
    this.#entries[position] = entry;
    this.#count(old, -1);
    this.#count(entry, 1);
    if (entry.kind === entryKind.members) {
      const members = decodeMembers(entry.bytes);
      assert(members !== null, "the log contains an invalid member list");
      this.#memberships.push({ index: entry.index, members });
      this.#memberships.sort((one, other) => one.index - other.index);
    }
  }

  /**
   * Compacts the log up to a snapshot point. Later entries are kept if the log matches that point;
   * otherwise they were never committed. Returns the entries that were dropped.
   */
  compactTo(snapshotPoint: SnapshotPoint): readonly Entry[] {
    assert(snapshotPoint.index >= this.#snapshotPoint.index, "the snapshot index cannot decrease");
    const isKnown = this.termAt(snapshotPoint.index) === snapshotPoint.term;
    const gone = isKnown ? snapshotPoint.index - this.#snapshotPoint.index : this.#entries.length;
    const dropped = this.#entries.splice(0, gone);
    this.#offsets.splice(0, gone);
    for (const entry of dropped) {
      this.#count(entry, -1);
    }
    const later = this.#memberships.filter(({ index }) => isKnown && index > snapshotPoint.index);
    this.#memberships = [snapshotPoint, ...later];
    this.#snapshotPoint = snapshotPoint;
    return dropped;
  }

  #count(entry: Entry, sign: number): void {
    this.bytes += sign * entry.bytes.length;
    if (entry.kind === entryKind.damaged) {
      this.#damaged += sign;
    }
  }
}
