// Divides a server's memory among the buffers that grow under load. Each kind gets a share of the
// limit, and the shares shrink as the measured use of the process approaches it, so that they adapt
// to memory that no buffer accounts for. See docs/decisions/0039-one-memory-budget.md.

/** What memory is used for. These are label values in /metrics, so they must not change. */
export const memoryUses = [
  "outboxes",
  "write_buffers",
  "raft_logs",
  "held_messages",
  "caches",
  "memory_streams",
  "sockets",
] as const;

export type MemoryUse = (typeof memoryUses)[number];

export type MemoryShare = "outboxes" | "writes" | "heldMessages" | "blockCache" | "downloadCache";

/** Fractions of the limit. `writes` covers write buffers and Raft logs together. */
const shares: Readonly<Record<MemoryShare, number>> = {
  outboxes: 1 / 4,
  writes: 1 / 6,
  heldMessages: 1 / 16,
  blockCache: 1 / 16,
  downloadCache: 1 / 8,
};

/**
 * Between these fractions of the limit, the shares shrink from their full size to `minScale` of it.
 */
const tightShare = 0.65;
const scarceShare = 0.88;
const minScale = 1 / 8;
/**
 * Streams reject messages once the use exceeds the first fraction of the limit, until it has fallen
 * below the second.
 */
const exhaustedShare = 0.92;
const recoveredShare = 0.9;
/**
 * A stream must leave this fraction of its own size free for others, but at most a fraction of the
 * limit and `maxReserveBytes`.
 */
const reserveShare = 1 / 2;
const maxReserveShare = 1 / 8;
const maxReserveBytes: number = 256 * 1024 * 1024;
/**
 * Many memory streams may grow at once, so each leaves this multiple of its messages free, up to
 * half of the largest reserve.
 */
const reservePerMessageByte = 4;
/**
 * However large the other streams' backlogs are, a stream's publishers are not suspended below this
 * backlog.
 */
const minBacklogThresholdBytes: number = 64 * 1024;
/**
 * Like `minBacklogThresholdBytes`, but for rejections. It leaves space for the input that is still
 * processed after a publisher was told to wait.
 */
const minRejectedBacklogBytes: number = 2 * 1024 * 1024;
/**
 * Rejections begin when the backlogs exceed their current share by this fraction of the full one.
 */
const overdraftShare = 1 / 2;

export interface MemoryStatus {
  readonly limitBytes: number;
  readonly usedBytes: number;
  readonly isExhausted: boolean;
  /**
   * `other` is the rest of the measured use: the runtime, connections, subscriptions, indexes,
   * consumers and garbage.
   */
  readonly uses: readonly { readonly use: string; readonly bytes: number }[];
}

export class MemoryBudget {
  readonly limitBytes: number;
  /**
   * Stored messages that are not yet written to their files. The owners of the buffers add and
   * subtract.
   */
  writeBufferBytes = 0;
  /** The entries of all Raft logs. */
  raftLogBytes = 0;
  /** Called repeatedly while memory is tight, to free what can be read or allocated again. */
  readonly onTight: Set<() => void> = new Set();
  /** The number of calls of `measured`. */
  measurements = 0;
  readonly #gauges: Set<{ readonly use: MemoryUse; readonly read: () => number }> = new Set();
  #usedBytes = 0;
  #scale = 1;
  #isExhausted = false;

  constructor(limitBytes: number = Number.POSITIVE_INFINITY) {
    this.limitBytes = limitBytes;
  }

  /** Whether the shares are currently reduced. */
  get isTight(): boolean {
    return this.#scale < 1;
  }

  /** Whether the process is so close to the limit that it must not store more messages. */
  get isExhausted(): boolean {
    return this.#isExhausted;
  }

  /** The growth at which memory would be exhausted. */
  get freeBytes(): number {
    return this.limitBytes * exhaustedShare - this.#usedBytes;
  }

  /**
   * The free memory below which a stream of this size must not grow. The largest streams are thus
   * stopped first.
   */
  reserveBeside(streamBytes: number, messageBytes: number): number {
    const maxBytes = Math.min(this.limitBytes * maxReserveShare, maxReserveBytes);
    return Math.max(
      Math.min(streamBytes * reserveShare, maxBytes),
      Math.min(messageBytes * reservePerMessageByte, maxBytes / 2),
    );
  }

  /** Records the memory that the process now uses. */
  measured(usedBytes: number): void {
    const share = usedBytes / this.limitBytes;
    const scale = (scarceShare - share) / (scarceShare - tightShare);
    this.#usedBytes = usedBytes;
    this.measurements++;
    this.#scale = Math.max(minScale, Math.min(1, scale));
    this.#isExhausted = share > (this.#isExhausted ? recoveredShare : exhaustedShare);
  }

  /** The size of a share while memory is not tight. */
  fullShare(share: MemoryShare): number {
    return Math.floor(this.limitBytes * shares[share]);
  }

  /** The bytes that this kind of buffer may use now. */
  share(share: MemoryShare): number {
    return Math.floor(this.fullShare(share) * this.#scale);
  }

  /**
   * The backlog above which a stream's publishers are suspended. It is the unused part of the
   * share, so a stream that cannot write takes at most half of the share, and the publishers of the
   * largest backlogs are suspended first.
   */
  get backlogThresholdBytes(): number {
    return Math.max(minBacklogThresholdBytes, this.share("writes") - this.#backlogBytes);
  }

  /** The backlog above which a stream rejects messages. */
  get maxBacklogBytes(): number {
    return Math.max(minRejectedBacklogBytes, this.#unusedWithOverdraftBytes);
  }

  /**
   * The backlog above which a follower takes no more entries. Its minimum is small, because every
   * follower may use it even while memory is exhausted, and the leader sends ignored entries again.
   */
  get maxFollowerBacklogBytes(): number {
    return Math.max(minBacklogThresholdBytes, this.#unusedWithOverdraftBytes);
  }

  get #unusedWithOverdraftBytes(): number {
    return this.share("writes") + this.fullShare("writes") * overdraftShare - this.#backlogBytes;
  }

  get #backlogBytes(): number {
    return this.writeBufferBytes + this.raftLogBytes;
  }

  /** Includes what `read` returns in the status, until the result is disposed of. */
  report(use: MemoryUse, read: () => number): Disposable {
    const gauge = { use, read };
    this.#gauges.add(gauge);
    return { [Symbol.dispose]: () => void this.#gauges.delete(gauge) };
  }

  /** The size of the messages of all memory streams. */
  get streamBytes(): number {
    let bytes = 0;
    for (const { use, read } of this.#gauges) {
      bytes += use === "memory_streams" ? read() : 0;
    }
    return bytes;
  }

  status(): MemoryStatus {
    const totals = new Map<MemoryUse, number>([
      ["write_buffers", this.writeBufferBytes],
      ["raft_logs", this.raftLogBytes],
    ]);
    for (const { use, read } of this.#gauges) {
      totals.set(use, (totals.get(use) ?? 0) + read());
    }
    const uses = memoryUses.map((use) => ({ use, bytes: totals.get(use) ?? 0 }));
    const known = uses.reduce((sum, { bytes }) => sum + bytes, 0);
    const usedBytes = Math.max(this.#usedBytes, known);
    return {
      limitBytes: this.limitBytes,
      usedBytes,
      isExhausted: this.#isExhausted,
      uses: [...uses, { use: "other", bytes: usedBytes - known }],
    };
  }
}
