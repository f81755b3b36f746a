// Memory as the system sees it.

export interface Memory {
  /** The pages that lie wholly in bytes[offset, offset + length) go back to the system; they read as zeros afterwards. */
  release(bytes: Uint8Array, offset: number, length: number): void;
  /** The system finds the pages of bytes[offset, offset + length) now, and not when they are written to; a hint. */
  prepare(bytes: Uint8Array, offset: number, length: number): void;
  /** bytes[start, end) of `from` to `place` in `into`, which has room: a short range costs less than a view of it. */
  copy(from: Uint8Array, start: number, end: number, into: Uint8Array, place: number): void;
  /** Memory that was never used is to come in large pages, where the system has them. */
  preferLargePages(bytes: Uint8Array): void;
  /** Frees what nobody refers to any more, now: nothing else is done meanwhile. */
  collect(): void;
  /** The same soon, while the program goes on. */
  collectInBackground(): void;
}
