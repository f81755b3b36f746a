// Tracks which pages of simulated files have been read, and counts the reads that would have made
// the event loop wait.

const pageBytes = 4096;

export class SimulatedPageCache {
  loadMillis: number;
  /** False simulates a machine so short of memory that it drops pages before they are used. */
  keepsPages = true;
  blockingReads = 0;
  loads = 0;
  loadedBytes = 0;
  maxConcurrentLoads = 0;
  #running = 0;
  readonly #pages: WeakMap<object, Set<number>> = new WeakMap();

  constructor(loadMillis: number) {
    this.loadMillis = loadMillis;
  }

  /** The length of the range's cached start. */
  cachedBytes(file: object, position: number, length: number): number {
    let page = Math.floor(position / pageBytes);
    while (page * pageBytes < position + length && this.#pages.get(file)?.has(page)) {
      page++;
    }
    return Math.max(0, Math.min(length, page * pageBytes - position));
  }

  read(file: object, position: number, length: number): void {
    this.blockingReads += this.cachedBytes(file, position, length) < length ? 1 : 0;
    this.#add(file, position, length);
  }

  /** Returns the function that completes the load. */
  beginLoad(file: object, position: number, length: number): () => void {
    this.loads++;
    this.loadedBytes += length;
    this.maxConcurrentLoads = Math.max(this.maxConcurrentLoads, ++this.#running);
    return () => {
      this.#running--;
      this.#add(file, position, length);
    };
  }

  #add(file: object, position: number, length: number): void {
    const pages = this.#pages.get(file) ?? new Set();
    this.#pages.set(file, pages);
    for (
      let page = Math.floor(position / pageBytes);
      this.keepsPages && page * pageBytes < position + length;
      page++
    ) {
      pages.add(page);
    }
  }
}
