// Damaged entries are fetched from whoever has them. What nobody has is cut only when a majority says that it never had it and
// never will: a damaged one says nothing of that kind.

import { type Entry, entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import { isQuorum, type MemberId } from "./members.ts";
import type { Fetch, Fetched, Place } from "./message.ts";

const askedTicks = 3;
const maxRequestedEntries = 64;
const maxFetchedBytes = 1024 * 1024;

export class Repair {
  readonly #store: MemberStore;
  #ticks = 0;
  #turn = 0;
  /** Who never had the entry at this index, of this term. */
  readonly #absent: Map<number, Set<MemberId>> = new Map();

  constructor(store: MemberStore) {
    this.#store = store;
  }

  /** Now and then the next of those who may know. */
  tick(peers: readonly MemberId[]): MemberId | null {
    this.#ticks++;
    if (this.#ticks % askedTicks !== 0) {
      return null;
    }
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
    for (const place of absent) {
      if (this.#isDamaged(place) && place.index > this.#store.committed) {
        this.#note(place.index, from);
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

  #isDamaged({ index, term }: Place): boolean {
    const known = this.#store.log.at(index);
    return known?.kind === entryKind.damaged && known.term === term;
  }
}

/** What this member can say of entries that another one lacks. */
export function answerFetch({ log, state, isWhole }: MemberStore, { wanted }: Fetch): Fetched {
  const entries: Entry[] = [];
  const absent: Place[] = [];
  let bytes = 0;
  for (const place of wanted) {
    const known = log.at(place.index);
    if (known?.term === place.term && known.kind !== entryKind.damaged) {
      if (bytes < maxFetchedBytes) {
        bytes += known.bytes.length;
        entries.push(known);
      }
    } else if (
      known?.term !== place.term &&
      place.index > log.marker.index &&
      isWhole &&
      state.term > place.term
    ) {
      absent.push(place);
    }
  }
  const isInState = wanted.some(({ index }) => index <= log.marker.index);
  const marker = isInState ? log.marker : null;
  return { kind: "fetched", term: state.term, entries, absent, marker };
}
