// Repairs damaged log entries by fetching them from peers. An entry is truncated only if a quorum
// reports that it does not have the entry and can never accept it. A member whose own log is
// damaged never makes such a report.

import { type Entry, entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import { isQuorum, type MemberId } from "./members.ts";
import type { EntryPosition, Fetch, Fetched } from "./message.ts";

const askedTicks = 3;
const maxRequestedEntries = 64;
const maxFetchedBytes = 1024 * 1024;

export class Repair {
  readonly #store: MemberStore;
  #ticks = 0;
  #turn = 0;
  /** For the index of each damaged entry, the members that reported the entry as absent. */
  readonly #absent: Map<number, Set<MemberId>> = new Map();

  constructor(store: MemberStore) {
    this.#store = store;
  }

  /**
   * Returns the next peer to ask, in rotation, once every `askedTicks` ticks and one round trip;
   * otherwise null.
   */
  tick(peers: readonly MemberId[], delayTicks: number): MemberId | null {
    this.#ticks++;
    if (this.#ticks < askedTicks + Math.floor(delayTicks)) {
      return null;
    }
    this.#ticks = 0;
    this.#turn++;
    return peers[this.#turn % peers.length] ?? null;
  }

  question(): Fetch {
    const { log, state } = this.#store;
    const wanted = log
      .damagedEntries(maxRequestedEntries)
      .map(({ index, term }) => ({ index, term }));
    return { kind: "fetch", term: state.term, wanted };
  }

  take({ entries, absent }: Fetched, from: MemberId): void {
    for (const entry of entries) {
      if (this.#isDamaged(entry)) {
        this.#store.repair(entry);
        this.#absent.delete(entry.index);
      }
    }
    for (const position of absent) {
      if (this.#isDamaged(position) && position.index > this.#store.committed) {
        this.#note(position.index, from);
      }
    }
  }

  #note(index: number, from: MemberId): void {
    const known = this.#absent.get(index) ?? new Set();
    this.#absent.set(index, known.add(from));
    const { log } = this.#store;
    if (isQuorum(log.membersAt(index - 1), (id) => known.has(id))) {
      this.#store.cut(index);
      this.#absent.clear();
    }
  }

  #isDamaged({ index, term }: EntryPosition): boolean {
    const known = this.#store.log.at(index);
    return known?.kind === entryKind.damaged && known.term === term;
  }
}

/** Builds the response to a peer's request for damaged entries. */
export function answerFetch({ log, state, isWhole }: MemberStore, { wanted }: Fetch): Fetched {
  const entries: Entry[] = [];
  const absent: EntryPosition[] = [];
  let bytes = 0;
  for (const position of wanted) {
    const known = log.at(position.index);
    if (known?.term === position.term && known.kind !== entryKind.damaged) {
      if (bytes < maxFetchedBytes) {
        bytes += known.bytes.length;
        entries.push(known);
      }
    } else if (
      known?.term !== position.term &&
      position.index > log.snapshotPoint.index &&
      isWhole &&
      state.term > position.term
    ) {
      absent.push(position);
    }
  }
  const isInState = wanted.some(({ index }) => index <= log.snapshotPoint.index);
  const snapshotPoint = isInState ? log.snapshotPoint : null;
  return { kind: "fetched", term: state.term, entries, absent, snapshotPoint };
}
