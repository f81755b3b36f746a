// Queues the items that wait for a peer's window, cuts them into fragments, and joins the fragments
// that a peer sends. Each lane keeps its order, and the lanes take turns, so that one group's
// transfer does not delay another group.

import { BufferPool } from "../base/buffer-pool.ts";
import type { Fragment } from "./frame.ts";

/** At most this many items are partly sent to one peer at a time. */
const maxPartialItems = 8;
/** A receiver drops an item that grows beyond this size. */
const maxItemBytes = 256 * 1024 * 1024;
/**
 * A lane of this size drops further items, as a lost connection would. Log entries and snapshots
 * wait for an empty lane instead.
 */
const maxLaneBytes = 32 * 1024 * 1024;
/** The limit on the free buffers for fragments. It fits two copies of a message of 8 MiB. */
const maxFreeBytes = 24 * 1024 * 1024;

/** The pool for queued, partly received and joined items. All servers in a process share it. */
export const fragmentBuffers: BufferPool = new BufferPool(maxFreeBytes);

interface Lane {
  /** Frames of one item each. */
  readonly items: Uint8Array[];
  /** The part of the first item that has been sent. */
  sentBytes: number;
  bytes: number;
  /** The serial number of the first item's first fragment, or 0 if none has been sent. */
  first: number;
}

export class FragmentQueue {
  /** In the order of their next turns. No lane is empty. */
  readonly #lanes: Map<string, Lane> = new Map();
  readonly #onDrained: (lane: string) => void;
  #serial: number;
  #partialItems = 0;
  /** The item that the latest fragment completed. */
  #finished: Uint8Array | null = null;

  constructor(serial: number, onDrained: (lane: string) => void) {
    this.#serial = serial;
    this.#onDrained = onDrained;
  }

  get isEmpty(): boolean {
    return this.#lanes.size === 0;
  }

  has(lane: string): boolean {
    return this.#lanes.size > 0 && this.#lanes.has(lane);
  }

  add(name: string, item: Uint8Array): void {
    const lane = this.#lanes.get(name) ?? { items: [], sentBytes: 0, bytes: 0, first: 0 };
    if (lane.bytes < maxLaneBytes) {
      lane.items.push(item);
      lane.bytes += item.length;
      this.#lanes.set(name, lane);
    }
  }

  /** Returns null if the queue is empty. */
  take(maxBytes: number): Fragment | null {
    for (const [name, lane] of this.#lanes) {
      const [item] = lane.items;
      const maySplit = lane.first !== 0 || this.#partialItems < maxPartialItems;
      if (item !== undefined && (maySplit || item.length <= maxBytes)) {
        return this.#cut(name, lane, item, maxBytes);
      }
    }
    return null;
  }

  #cut(name: string, lane: Lane, item: Uint8Array, maxBytes: number): Fragment {
    const serial = ++this.#serial;
    const first = lane.first || serial;
    const bytes = item.subarray(lane.sentBytes, lane.sentBytes + maxBytes);
    const isLast = lane.sentBytes + bytes.length === item.length;
    this.#partialItems += Number(first === serial) - Number(isLast);
    lane.first = isLast ? 0 : first;
    lane.bytes -= bytes.length;
    lane.sentBytes = isLast ? 0 : lane.sentBytes + bytes.length;
    if (isLast) {
      lane.items.shift();
      this.#finished = item;
    }
    this.#lanes.delete(name);
    if (lane.items.length > 0) {
      this.#lanes.set(name, lane);
    } else {
      this.#onDrained(name);
    }
    return { kind: "fragment", serial, first, isLast, bytes };
  }

  /** Called when the fragments that were taken are no longer needed. */
  release(): void {
    if (this.#finished !== null) {
      fragmentBuffers.giveLarge(this.#finished);
      this.#finished = null;
    }
  }

  clear(): void {
    this.#lanes.clear();
    this.#partialItems = 0;
    // The gap makes the receiver drop its partial items.
    this.#serial++;
  }
}

export class FragmentJoiner {
  readonly #partial: Map<number, { readonly parts: Uint8Array[]; bytes: number }> = new Map();
  #serial = 0;

  /** Returns the frame that this fragment completes, or null. */
  add({ serial, first, isLast, bytes }: Fragment): Uint8Array | null {
    if (serial !== this.#serial + 1) {
      this.#partial.clear();
    }
    this.#serial = serial;
    if (first === serial && isLast) {
      return bytes;
    }
    if (first === serial && this.#partial.size < maxPartialItems) {
      this.#partial.set(first, { parts: [], bytes: 0 });
    }
    const item = this.#partial.get(first);
    if (item === undefined) {
      return null;
    }
    item.parts.push(isLast ? bytes : fragmentBuffers.concat([bytes]));
    item.bytes += bytes.length;
    if (isLast || item.bytes > maxItemBytes) {
      this.#partial.delete(first);
    }
    if (!isLast) {
      return null;
    }
    const frame = fragmentBuffers.concat(item.parts);
    for (const part of item.parts.slice(0, -1)) {
      fragmentBuffers.giveLarge(part);
    }
    return frame;
  }
}
