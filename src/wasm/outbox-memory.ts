// Defines the interface to the pool of outbox blocks, used to release idle blocks and to pre-fault those that will be needed.

/** An operation on the memory pages of bytes[offset, offset + length). */
export type OnPages = (bytes: Uint8Array, offset: number, length: number) => void;

export interface OutboxMemory {
  /** The size of one block. */
  readonly blockBytes: number;
  /** Bytes written to sockets since the last call. Only correct for less than 4 GiB. */
  takenBytes(): number;
  /**
   * Sets the number of idle blocks to keep pre-faulted. Passes up to `max` of the missing ones to `prepare`, which faults their
   * pages in and may destroy their contents. Returns whether all are ready.
   */
  keepReady(blocks: number, max: number, prepare: OnPages): boolean;
  /**
   * Passes to `release` each block that no outbox has used since the last call and that need not be kept ready. Its pages may
   * then be returned to the operating system, and its contents are lost.
   */
  releaseIdle(release: OnPages): void;
}
