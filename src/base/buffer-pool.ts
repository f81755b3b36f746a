// Reuses the memory of byte arrays that live for about a second, such as Raft entries. The allocator returns freed pages to the
// kernel so soon that each new array would have to fault its pages in.

/** The range of arrays whose buffers are interchangeable. Larger ones are rare. */
const minPooledBytes = 16 * 1024;
const maxPooledBytes = 2 * 1024 * 1024;
/** The limit on the free buffers in a pool. It covers what one compaction of a busy log returns. */
const maxKeptBytes = 12 * 1024 * 1024;
/** The space before each pooled array, for `withPrefix`. */
const maxPrefixBytes = 64;

/** The limit on the free small arrays, each of which counts with `arrayOverheadBytes` more than its length. */
const maxKeptSmallBytes = 4 * 1024 * 1024;
const arrayOverheadBytes = 100;

/**
 * Keeps small arrays for copies of exactly the same length, because a buffer and a view for each would cost as much as they save. New
 * arrays would survive a collection of new objects, which lengthens its pause and brings the next full collection closer.
 */
class SmallArrays {
  keptBytes = 0;
  readonly #free: Map<number, { readonly arrays: Uint8Array[]; isUsed: boolean }> = new Map();

  take(length: number): Uint8Array | undefined {
    const free = this.#free.get(length);
    if (free === undefined || free.arrays.length === 0) {
      return undefined;
    }
    free.isUsed = true;
    this.keptBytes -= length + arrayOverheadBytes;
    return free.arrays.pop();
  }

  give(bytes: Uint8Array): void {
    const cost = bytes.length + arrayOverheadBytes;
    if (bytes.length > 0 && this.keptBytes + cost <= maxKeptSmallBytes) {
      const free = this.#free.get(bytes.length) ?? { arrays: [], isUsed: true };
      free.arrays.push(bytes.fill(0));
      this.#free.set(bytes.length, free);
      this.keptBytes += cost;
    }
  }

  releaseIdle(): void {
    for (const [length, free] of this.#free) {
      if (!free.isUsed) {
        this.#free.delete(length);
        this.keptBytes -= (length + arrayOverheadBytes) * free.arrays.length;
      }
      free.isUsed = false;
    }
  }
}

export class BufferPool {
  readonly #small: SmallArrays = new SmallArrays();
  /** The free buffers by length. */
  readonly #free: Map<number, ArrayBuffer[]> = new Map();
  readonly #lent: WeakSet<ArrayBufferLike> = new WeakSet();
  #keptBytes = 0;
  /** The lengths that were needed since the last call of `releaseIdle`. */
  readonly #used: Set<number> = new Set();

  get keptBytes(): number {
    return this.#keptBytes + this.#small.keptBytes;
  }

  /** Returns a copy of bytes[start, end). Its buffer may be longer. */
  copy(bytes: Uint8Array, start: number, end: number): Uint8Array {
    const length = end - start;
    const copy = isPooled(length)
      ? this.take(length).subarray(0, length)
      : this.#small.take(length);
    if (copy === undefined) {
      return bytes.slice(start, end);
    }
    copy.set(bytes.subarray(start, end));
    return copy;
  }

  /** Returns an array of at least `length` bytes, which may hold old data. */
  take(length: number): Uint8Array {
    if (!isPooled(length)) {
      return new Uint8Array(length);
    }
    // Lengths are rounded up to a quarter of a power of two, so that buffers are interchangeable.
    const needed = maxPrefixBytes + length;
    const step = 1 << (29 - Math.clz32(needed));
    const rounded = Math.ceil(needed / step) * step;
    const free = this.#free.get(rounded)?.pop();
    this.#keptBytes -= free === undefined ? 0 : rounded;
    this.#used.add(rounded);
    const buffer = free ?? new ArrayBuffer(rounded);
    this.#lent.add(buffer);
    return new Uint8Array(buffer, maxPrefixBytes);
  }

  /**
   * Returns a view of `prefix` followed by `bytes`, without copying `bytes`. It is valid until the next call. Returns null unless
   * `bytes` is the beginning of a pooled array and the prefix is short.
   */
  withPrefix(prefix: Uint8Array, bytes: Uint8Array): Uint8Array | null {
    const start = maxPrefixBytes - prefix.length;
    if (start < 0 || bytes.byteOffset !== maxPrefixBytes || !this.#lent.has(bytes.buffer)) {
      return null;
    }
    const joined = new Uint8Array(bytes.buffer, start, prefix.length + bytes.length);
    joined.set(prefix);
    return joined;
  }

  /**
   * Takes over an array that nothing else refers to any more. A large result of `copy` or `take` becomes empty, and other large arrays are
   * ignored. A small array is zeroed if it is kept, and must be given only once.
   */
  give(bytes: Uint8Array): void {
    if (bytes.length < minPooledBytes) {
      this.#small.give(bytes);
      return;
    }
    if (!this.#lent.delete(bytes.buffer)) {
      return;
    }
    const buffer = (bytes.buffer as ArrayBuffer).transfer();
    if (this.#keptBytes + buffer.byteLength > maxKeptBytes) {
      buffer.transfer(0);
      return;
    }
    const others = this.#free.get(buffer.byteLength) ?? [];
    others.push(buffer);
    this.#free.set(buffer.byteLength, others);
    this.#keptBytes += buffer.byteLength;
  }

  /** Called about once a second. Frees the buffers whose length was not needed since the previous call. */
  releaseIdle(): void {
    for (const [length, buffers] of this.#free) {
      if (!this.#used.has(length)) {
        this.#free.delete(length);
        this.#keptBytes -= length * buffers.length;
        for (const buffer of buffers) {
          buffer.transfer(0);
        }
      }
    }
    this.#used.clear();
    this.#small.releaseIdle();
  }
}

function isPooled(length: number): boolean {
  return length >= minPooledBytes && length <= maxPooledBytes;
}

/** The pool for Raft entries. All servers in a process share it. */
export const entryBuffers: BufferPool = new BufferPool();
