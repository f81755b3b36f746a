// Reuses the memory of byte arrays that live for a few seconds, such as Raft entries. The allocator
// returns freed pages to the kernel so soon that each new array would have to fault its pages in.

/** Smaller arrays are cheaper to leave to the garbage collector. */
const minReusedBytes = 256;
/**
 * Arrays in this range have space for a prefix, and become empty when they are returned. Larger
 * ones are rare, because `max_payload` should not exceed 8 MiB.
 */
const minPooledBytes = 16 * 1024;
const maxPooledBytes = 9 * 1024 * 1024;
/** The limit on the free buffers in a pool. It covers what one compaction of a busy log returns. */
const maxKeptBytes = 12 * 1024 * 1024;
/** The space before each pooled array, for `withPrefix`. */
const maxPrefixBytes = 64;

export class BufferPool {
  /**
   * Whether a small copy of the content at `start` will be given back. If not, it needs no
   * ArrayBuffer, thousands of which make a garbage collection's pause several times as long.
   */
  isGivenBack: (bytes: Uint8Array, start: number) => boolean = () => true;
  /** The free buffers by length. */
  readonly #free: Map<number, ArrayBuffer[]> = new Map();
  readonly #lent: WeakSet<ArrayBufferLike> = new WeakSet();
  #keptBytes = 0;
  /** The lengths that were needed since the last call of `releaseIdle`. */
  readonly #used: Set<number> = new Set();
  readonly #maxKeptBytes: number;

  constructor(limitBytes: number = maxKeptBytes) {
    this.#maxKeptBytes = limitBytes;
  }

  get keptBytes(): number {
    return this.#keptBytes;
  }

  /** Returns a copy of bytes[start, end). Its buffer may be longer. */
  copy(bytes: Uint8Array, start: number, end: number): Uint8Array {
    const length = end - start;
    const isReused =
      length < minPooledBytes
        ? length >= minReusedBytes && this.isGivenBack(bytes, start)
        : isPooled(length);
    if (!isReused) {
      return bytes.slice(start, end);
    }
    const copy = isPooled(length)
      ? this.take(length).subarray(0, length)
      : new Uint8Array(this.#bufferFor(length), 0, length);
    copy.set(bytes.subarray(start, end));
    return copy;
  }

  /** Returns a copy of the parts as one array. */
  concat(parts: readonly Uint8Array[]): Uint8Array {
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    const whole = this.take(length);
    let at = 0;
    for (const part of parts) {
      whole.set(part, at);
      at += part.length;
    }
    return isPooled(length) ? whole.subarray(0, length) : whole;
  }

  /** Returns an array of at least `length` bytes, which may contain old data. */
  take(length: number): Uint8Array {
    if (!isPooled(length)) {
      return new Uint8Array(length);
    }
    const buffer = this.#bufferFor(maxPrefixBytes + length);
    this.#lent.add(buffer);
    return new Uint8Array(buffer, maxPrefixBytes);
  }

  /**
   * Returns a view of `prefix` followed by `bytes`, without copying `bytes`. It is valid until the
   * next call. Returns null unless `bytes` is the beginning of a pooled array and the prefix is
   * short.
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
   * Takes back a result of `copy` or `take`. A large one becomes empty, so that it can never show
   * another's bytes, and other large arrays are ignored. That would cost more than a small array
   * saves, so a small one is only zeroed. It must have its buffer to itself, and be given only
   * once.
   */
  give(bytes: Uint8Array): void {
    // Check the length first, because reading `buffer` of a tiny array allocates one.
    if (bytes.length < minReusedBytes) {
      return;
    }
    const buffer = bytes.buffer as ArrayBuffer;
    if (bytes.length < minPooledBytes && buffer.byteLength === roundedUp(bytes.length)) {
      bytes.fill(0);
      this.#keep(buffer);
    } else {
      this.giveLarge(bytes);
    }
  }

  /** Like `give`, but ignores a small array, so `bytes` may be one that the caller does not own. */
  giveLarge(bytes: Uint8Array): void {
    if (bytes.length >= minPooledBytes && this.#lent.delete(bytes.buffer)) {
      this.#keep((bytes.buffer as ArrayBuffer).transfer());
    }
  }

  #bufferFor(length: number): ArrayBuffer {
    const rounded = roundedUp(length);
    const free = this.#free.get(rounded)?.pop();
    this.#keptBytes -= free === undefined ? 0 : rounded;
    this.#used.add(rounded);
    return free ?? new ArrayBuffer(rounded);
  }

  #keep(buffer: ArrayBuffer): void {
    if (this.#keptBytes + buffer.byteLength > this.#maxKeptBytes) {
      buffer.transfer(0);
      return;
    }
    const others = this.#free.get(buffer.byteLength) ?? [];
    others.push(buffer);
    this.#free.set(buffer.byteLength, others);
    this.#keptBytes += buffer.byteLength;
  }

  /**
   * Called about once a second. Frees the buffers whose length was not needed since the previous
   * call.
   */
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
  }
}

/** Rounds a length up to a quarter of a power of two, so that buffers are interchangeable. */
function roundedUp(length: number): number {
  const step = 1 << (29 - Math.clz32(length));
  return Math.ceil(length / step) * step;
}

function isPooled(length: number): boolean {
  return length >= minPooledBytes && length <= maxPooledBytes;
}

/** The pool for Raft entries. All servers in a process share it. */
export const entryBuffers: BufferPool = new BufferPool();
