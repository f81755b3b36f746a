// Defines the interface for managing memory pages and garbage collection.

export interface Memory {
  /**
   * Returns the pages entirely within bytes[offset, offset + length) to the operating system. They
   * read as zeros afterwards.
   */
  release(bytes: Uint8Array, offset: number, length: number): void;
  /**
   * Hints that the pages of bytes[offset, offset + length) should be faulted in now rather than on
   * first write.
   */
  prepare(bytes: Uint8Array, offset: number, length: number): void;
  /**
   * Copies from[start, end) to offset `intoOffset` of `into`, which must have space. For short
   * ranges this is cheaper than a view.
   */
  copy(from: Uint8Array, start: number, end: number, into: Uint8Array, intoOffset: number): void;
  /** Requests huge pages for the untouched memory in this range, if the system supports them. */
  preferLargePages(bytes: Uint8Array): void;
  /** Runs the garbage collector synchronously, blocking all other work. */
  collect(): void;
  /** Requests a garbage collection that runs concurrently with the program. */
  collectInBackground(): void;
  /**
   * Like `collectInBackground`, but usually only for the objects created since the last collection,
   * which takes about a millisecond.
   */
  collectYoung(): void;
}
