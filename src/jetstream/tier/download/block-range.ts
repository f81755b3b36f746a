// Keeps consecutive blocks of an object, from the request for them until their eviction, and the
// readers that wait for them. A block is verified and opened by its first read, so that work is
// spread over the readers' turns.

import { required } from "../../../base/assert.ts";
import type { ObjectFailure } from "../../../ports/object-store.ts";
import { Block } from "../../../storage/block/block.ts";
import { ReadWaiters } from "../../../storage/block/read-waiters.ts";
import type { Sealer } from "../../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { RemoteObject } from "../../store/store-tier.ts";
import { openBlock } from "../format/object-format.ts";
import type { BlockTable } from "../format/object-index.ts";
import type { Download } from "./download-cache.ts";
import type { BlockSpan, RemoteScan } from "./remote-scan.ts";

/** The number of a range's blocks that are kept open. */
const maxOpenBlocks = 4;

export interface RangeOwner extends Pick<LogDeps, "clock" | "timers"> {
  isClosed(): boolean;
  onEnded(range: BlockRange, result: Uint8Array | ObjectFailure): void;
  onEvicted(range: BlockRange): void;
}

export class BlockRange implements Download {
  readonly object: RemoteObject;
  readonly first: number;
  readonly end: number;
  readonly key: string;
  readonly start: number;
  readonly length: number;
  readonly recordBytes: number;
  readonly cachedBytes: number;
  idleSweeps = 0;
  /** The scan that the range was requested for, until its first read. */
  scan: RemoteScan | null = null;
  /** True if it was requested before a reader needed it. */
  isAhead = false;
  isRead = false;
  hasArrived = false;
  /**
   * After a failure, the range stays for a while, and readers wait for this timer instead of
   * sending another request.
   */
  backoff: Disposable | null = null;
  readonly #owner: RangeOwner;
  readonly #table: BlockTable;
  readonly #opened: Map<number, Block> = new Map();
  #stored: Uint8Array | null = null;
  readonly #waiters: ReadWaiters = new ReadWaiters();

  constructor(owner: RangeOwner, key: string, { object, index, first, end }: BlockSpan) {
    const { offsets, recordBytes } = index.blocks;
    const sizes = recordBytes.subarray(first, end);
    this.#owner = owner;
    this.#table = index.blocks;
    this.object = object;
    this.first = first;
    this.end = end;
    this.key = key;
    this.start = required(offsets[first], "the object has the block");
    this.length = required(offsets[end], "the object has the block") - this.start;
    this.recordBytes = sizes.reduce((sum, size) => sum + size, 0);
    const openBytes = sizes.reduce((max, size) => Math.max(max, size), 0) * maxOpenBlocks;
    this.cachedBytes =
      sizes.length === 1
        ? Math.max(this.length, this.recordBytes)
        : this.length + Math.min(this.recordBytes, openBytes);
  }

  get isAbandoned(): boolean {
    return this.#waiters.isAbandoned;
  }

  get isAwaited(): boolean {
    return this.#waiters.isAwaited;
  }

  onEnded(result: Uint8Array | ObjectFailure): void {
    if (result instanceof Uint8Array) {
      this.#stored = result;
      this.hasArrived = true;
    }
    this.#owner.onEnded(this, result);
  }

  onEvicted(): void {
    this.release();
    this.#owner.onEvicted(this);
  }

  /** Frees the memory, although a scan may still refer to the range. */
  release(): void {
    const stored = this.#stored;
    // During a replay, the garbage collector would let hundreds of megabytes pile up. Views are
    // valid until the end of the turn.
    if (stored?.buffer instanceof ArrayBuffer && stored.length === stored.buffer.byteLength) {
      const { buffer } = stored;
      this.#owner.timers.endOfTurn(() => buffer.transfer(0));
    }
    this.#stored = null;
    this.#opened.clear();
  }

  wait(wake: () => void): Disposable {
    return this.#waiters.add(wake);
  }

  wakeWaiters(): void {
    this.#waiters.wakeAll(this.#owner.timers, "remote reads", () => !this.#owner.isClosed());
  }

  opened(block: number): Block | undefined {
    return this.#opened.get(block);
  }

  /** Verifies and opens a block of a range that has arrived. Throws SealError. */
  open(deps: Pick<LogDeps, "checksum" | "s2">, sealer: Sealer, block: number): Block {
    const table = this.#table;
    const from = required(table.offsets[block], "the object has the block") - this.start;
    const to = required(table.offsets[block + 1], "the object has the block") - this.start;
    const stored = this.#stored?.subarray(from, to) ?? new Uint8Array(0);
    const records = openBlock(deps, sealer, table, block, stored) as Uint8Array<ArrayBuffer>;
    const [oldest] = this.#opened.keys();
    if (oldest !== undefined && this.#opened.size === maxOpenBlocks) {
      this.#opened.delete(oldest);
    }
    const opened = Block.of(records, records.length, null);
    this.#opened.set(block, opened);
    if (this.end - this.first === 1) {
      this.#stored = null;
    }
    return opened;
  }
}
