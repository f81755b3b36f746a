// Implements a size-limited cache of recently read or written blocks and block tables. Entries are
// opaque to the cache, which notifies their owners on eviction.

import { BlockBuffers } from "./block-buffers.ts";
import type { BlockMemory } from "./block-memory.ts";
import { maxSingleReadBytes, SingleRecord } from "./single-record.ts";

/** Transient entries have an additional budget of 1/`transientPart` of the limit. */
const transientPart = 32;
/** The heads of records have another additional budget, of 1/`headsPart` of the limit. */
const headsPart = 2;
/**
 * Blocks that no reader has asked for are cached while the cache is below 1/`burstPart` of its
 * limit.
 */
const burstPart = 4;
/** Unused entries are kept while the cache is below 1/`idlePart` of its limit. */
const idlePart = 16;
/** The most entries that one call of `evictIdle` visits. */
const maxIdleVisits = 16_384;

export interface Cached {
  /** The approximate memory use. It must not change while the entry is cached. */
  readonly cachedBytes: number;
  /** Set on each use, so that the entry survives one more sweep of the clock hand. */
  wasUsed: boolean;
  /** The entry's position in the cache, or -1. Only the cache changes it. */
  cacheSlot: number;
  /**
   * Transient entries are read again soon or not at all, so only a few are kept. Only the cache
   * changes it.
   */
  isTransient: boolean;
  /** True if the entry is small and costly to load, so that it is evicted only to make space. */
  readonly staysWhenIdle?: boolean;
  /** True while the entry has unwritten data and must not be evicted. */
  readonly isPinned: boolean;
  /** Tells the owner to drop its reference to the entry. */
  evict(): void;
}

export class BlockCache {
  readonly limitBytes: number;
  readonly buffers: BlockBuffers;
  /** Caches the pages of `RecordHeads`, which blocks must not displace. */
  readonly heads: Pick<Ring, "add" | "remove" | "bytes" | "limitBytes">;
  readonly #usual: Ring;
  readonly #transient: Ring;
  #single: SingleRecord | null = null;

  constructor(limitBytes: number, arena: BlockMemory | null = null) {
    this.limitBytes = limitBytes;
    this.buffers = new BlockBuffers(arena);
    this.heads = new Ring(Math.floor(limitBytes / headsPart));
    this.#usual = new Ring(limitBytes);
    this.#transient = new Ring(Math.floor(limitBytes / transientPart));
  }

  get bytes(): number {
    return this.#usual.bytes + this.#transient.bytes;
  }

  get takesBursts(): boolean {
    return this.#usual.bytes < this.limitBytes / burstPart;
  }

  /** The buffer for reads that bypass the cache. */
  get single(): SingleRecord {
    this.#single ??= new SingleRecord(this.buffers.take(maxSingleReadBytes));
    return this.#single;
  }

  /** Adds an entry, unless it is already cached. */
  add(entry: Cached): void {
    if (entry.cacheSlot < 0) {
      this.#ringOf(entry).add(entry);
    }
  }

  /** Removes an entry that its owner no longer needs. */
  remove(entry: Cached): void {
    this.#ringOf(entry).remove(entry);
  }

  /** The entry need not be cached yet. */
  makeTransient(entry: Cached): void {
    const isCached = entry.cacheSlot >= 0;
    this.remove(entry);
    entry.isTransient = true;
    if (isCached) {
      this.add(entry);
    }
  }

  /**
   * Called periodically, between turns. Evicts the entries that have not been used since the
   * previous call.
   */
  evictIdle(): void {
    this.#usual.evictIdle(this.limitBytes / idlePart);
  }

  #ringOf(entry: Cached): Ring {
    return entry.isTransient ? this.#transient : this.#usual;
  }
}

class Ring {
  readonly limitBytes: number;
  readonly #entries: Cached[] = [];
  #hand = 0;
  #bytes = 0;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(entry: Cached): void {
    entry.cacheSlot = this.#entries.push(entry) - 1;
    this.#bytes += entry.cachedBytes;
    if (this.#bytes > this.limitBytes) {
      this.#evictExcess(entry);
    }
  }

  remove(entry: Cached): void {
    if (entry.cacheSlot >= 0) {
      this.#takeOut(entry.cacheSlot);
    }
  }

  evictIdle(keptBytes: number): void {
    const end = Math.max(0, this.#entries.length - maxIdleVisits);
    // An eviction moves the last entry, which has then been visited already.
    for (let at = this.#entries.length - 1; at >= end && this.#bytes > keptBytes; at--) {
      const entry = this.#entries[at];
      if (entry?.wasUsed === false && !entry.isPinned && entry.staysWhenIdle !== true) {
        this.#takeOut(at);
        entry.evict();
      } else if (entry !== undefined) {
        entry.wasUsed = false;
      }
    }
  }

  /**
   * Evicts with the second-chance (clock) algorithm: entries not used since the last sweep go, but
   * never the one just added.
   */
  #evictExcess(added: Cached): void {
    let steps = this.#entries.length * 2;
    while (this.#bytes > this.limitBytes && steps > 0) {
      steps--;
      if (this.#hand >= this.#entries.length) {
        this.#hand = 0;
      }
      const entry = this.#entries[this.#hand];
      if (entry === undefined) {
        return;
      }
      if (entry.isPinned || entry.wasUsed || entry === added) {
        entry.wasUsed = false;
        this.#hand++;
      } else {
        this.#takeOut(this.#hand);
        entry.evict();
      }
    }
  }

  #takeOut(at: number): void {
    const entry = this.#entries[at];
    const last = this.#entries.pop();
    if (entry === undefined || last === undefined) {
      return;
    }
    if (last !== entry) {
      this.#entries[at] = last;
      last.cacheSlot = at;
    }
    entry.cacheSlot = -1;
    this.#bytes -= entry.cachedBytes;
  }
}
