// The memory that outboxes grow from, seen in blocks: what idles is given up, and what will be needed is made ready.

/** Does something with the pages of bytes[offset, offset + length). */
export type OnPages = (bytes: Uint8Array, offset: number, length: number) => void;

export interface OutboxMemory {
  /** Of one block. */
  readonly blockBytes: number;
  /** How many bytes sockets took since this was asked last; of less than four gigabytes. */
  takenBytes(): number;
  /**
   * From now on so many idle blocks are kept ready. Hands at most `most` of those that are missing to `prepare`, which makes
   * the system find their pages now; what they held is lost. Whether all are there.
   */
  keepReady(blocks: number, max: number, prepare: OnPages): boolean;
  /**
   * Gives up blocks that no outbox needed since this was called last, and that need not be ready: each range is handed to
   * `release`, whose pages may then be given to the system; what they held is lost.
   */
  releaseIdle(release: OnPages): void;
}
