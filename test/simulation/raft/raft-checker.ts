// Checks the Raft invariants after every step: one leader and one vote per term, a single log
// history, no commit before a majority has the entry on disk, and no two disjoint quorums.

import { assert } from "../../../src/base/assert.ts";
import { type Entry, entryKind } from "../../../src/raft/entry.ts";
import type { RaftLog } from "../../../src/raft/log.ts";
import type { Changes } from "../../../src/raft/member-store.ts";
import {
  allOf,
  isQuorum,
  type MemberId,
  type Members,
  noMember,
  noMembers,
} from "../../../src/raft/members.ts";
import type { RaftNode } from "../../../src/raft/raft-node.ts";
import type { PlayedState } from "./raft-station.ts";

/** Longer entries are compared by their hash. */
const hashedBytes = 1000;

function keyOf({ index, term }: { readonly index: number; readonly term: number }): string {
  return `${index}@${term}`;
}

/**
 * Checks what is too expensive for the node's own assertions: every entry of the log, and the
 * totals over them.
 */
function checkLog(log: RaftLog): void {
  let { index, term } = log.snapshotPoint;
  let [bytes, damaged] = [0, 0];
  for (const entry of log.from(index + 1, Number.POSITIVE_INFINITY)) {
    assert(entry.index === ++index && entry.term >= term, "the log is out of order");
    term = entry.term;
    bytes += entry.bytes.length;
    damaged += entry.kind === entryKind.damaged ? 1 : 0;
  }
  assert(bytes === log.bytes && damaged === log.damaged, "the log's totals are wrong");
}

export class RaftChecker {
  readonly #leaders: Map<number, MemberId> = new Map();
  readonly #votes: Map<string, MemberId> = new Map();
  readonly #entries: Map<string, string> = new Map();
  /** For each entry, the members that ever had it on disk. */
  readonly #stored: Map<string, Set<MemberId>> = new Map();
  readonly #committed: Map<number, string> = new Map();
  readonly #digests: Map<number, number> = new Map();
  /** The pairs of memberships that were already checked. */
  readonly #memberships: Set<string> = new Set();

  /** The highest index that any leader committed. */
  lastCommitted = 0;

  changed({ writes }: Changes, node: RaftNode): void {
    checkLog(node.log);
    for (const write of writes) {
      for (const entry of write.kind === "entries" ? write.entries : []) {
        const isLong = entry.bytes.length > hashedBytes;
        const bytes = `${entry.kind} ${isLong ? Bun.hash(entry.bytes) : entry.bytes.toHex()}`;
        this.#same(this.#entries, keyOf(entry), bytes, "one entry an index and term");
        // A member with a damaged entry may not know the previous membership. The check still runs
        // on the other members.
        if (entry.kind === entryKind.members && node.log.damaged === 0) {
          this.#meet(node.log.membersAt(entry.index - 1), node.log.membersAt(entry.index));
        }
      }
    }
  }

  stored(id: MemberId, { state, writes }: Changes): void {
    if (state !== null && state.vote !== noMember) {
      this.#same(this.#votes, `${id} in ${state.term}`, state.vote, "one vote a term");
    }
    for (const write of writes) {
      for (const entry of write.kind === "entries" ? write.entries : []) {
        const key = keyOf(entry);
        this.#stored.set(key, (this.#stored.get(key) ?? new Set()).add(id));
      }
    }
  }

  /**
   * `members` is the membership that was in effect when the leader counted the acknowledgements.
   */
  leads(node: RaftNode, committed: number, members: Members): void {
    this.#same(this.#leaders, node.term, node.id, "one leader a term");
    const isNew = node.committed > this.lastCommitted;
    for (
      let index = Math.max(committed + 1, node.log.snapshotPoint.index);
      index <= node.committed;
    ) {
      const key = keyOf({ index, term: node.log.termAt(index) });
      this.#same(this.#committed, index, key, "what is committed stays");
      index++;
    }
    this.lastCommitted = Math.max(this.lastCommitted, node.committed);
    if (isNew) {
      const key = keyOf({ index: node.committed, term: node.log.termAt(node.committed) });
      const stored = this.#stored.get(key) ?? new Set();
      if (!isQuorum(members, (id) => stored.has(id))) {
        throw new Error(`${key} was committed with ${[...stored]} of ${JSON.stringify(members)}`);
      }
    }
  }

  applied(entries: readonly Entry[], state: PlayedState): void {
    for (const entry of entries) {
      this.#same(this.#committed, entry.index, keyOf(entry), "what is applied was committed");
    }
    this.#same(this.#digests, state.index, state.digest, "one state an index");
  }

  #same<K, V>(known: Map<K, V>, key: K, value: V, what: string): void {
    const before = known.get(key);
    if (before !== undefined && before !== value) {
      throw new Error(`${what}: at ${key} there was ${before}, and now ${value}`);
    }
    known.set(key, value);
  }

  /** Checks that every quorum of one membership intersects every quorum of the other. */
  #meet(before: Members, after: Members): void {
    const pair = JSON.stringify([before, after]);
    if (before === noMembers || before.voters.length === 0 || this.#memberships.has(pair)) {
      return;
    }
    this.#memberships.add(pair);
    const ids = [...new Set([...allOf(before), ...allOf(after)])];
    for (let set = 0; set < 2 ** ids.length; set++) {
      const isIn = (id: MemberId): boolean => (set & (1 << ids.indexOf(id))) !== 0;
      if (isQuorum(before, isIn) && isQuorum(after, (id) => !isIn(id))) {
        throw new Error(`two majorities without a common member: ${pair}`);
      }
    }
  }
}
