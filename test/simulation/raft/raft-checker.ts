// What must hold after every step, whatever went wrong: one leader and one vote a term, one history, nothing committed before a
// majority has it on disk, and no two majorities without a common member.

import { type Entry, entryKind } from "../../../src/raft/entry.ts";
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

/** Longer entries are known by their hash. */
const hashedBytes = 1000;

function keyOf({ index, term }: { readonly index: number; readonly term: number }): string {
  return `${index}@${term}`;
}

export class RaftChecker {
  readonly #leaders: Map<number, MemberId> = new Map();
  readonly #votes: Map<string, MemberId> = new Map();
  readonly #entries: Map<string, string> = new Map();
  /** Who had an entry on disk, at any time. */
  readonly #stored: Map<string, Set<MemberId>> = new Map();
  readonly #committed: Map<number, string> = new Map();
  readonly #digests: Map<number, number> = new Map();
  /** Pairs of memberships that were looked at. */
  readonly #memberships: Set<string> = new Set();

  /** The highest index that any leader committed. */
  lastCommitted = 0;

  changed({ writes }: Changes, node: RaftNode): void {
    for (const write of writes) {
      for (const entry of write.kind === "entries" ? write.entries : []) {
        const isLong = entry.bytes.length > hashedBytes;
        const bytes = `${entry.kind} ${isLong ? Bun.hash(entry.bytes) : entry.bytes.toHex()}`;
        this.#same(this.#entries, keyOf(entry), bytes, "one entry an index and term");
        // Where one before it cannot be read, who decided before is not known; the others know it.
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

  /** `members` were in force when it counted. */
  leads(node: RaftNode, committed: number, members: Members): void {
    this.#same(this.#leaders, node.term, node.id, "one leader a term");
    const isNew = node.committed > this.lastCommitted;
    for (let index = Math.max(committed + 1, node.log.marker.index); index <= node.committed; ) {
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

  /** No quorum of one leaves all of a quorum of the other. */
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
