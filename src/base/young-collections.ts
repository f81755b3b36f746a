// Requests a collection of young objects at intervals while large buffers are being used up. Left
// to itself, the runtime lets hundreds of megabytes of them accumulate.

const intervalBytes: number = 4 * 1024 * 1024;

export class YoungCollections {
  readonly #memory: { collectYoung(): void };
  #uncollectedBytes = 0;

  constructor(memory: { collectYoung(): void }) {
    this.#memory = memory;
  }

  /** Counts bytes that have become garbage, or soon will. */
  add(bytes: number): void {
    this.#uncollectedBytes += bytes;
    if (this.#uncollectedBytes >= intervalBytes) {
      this.#uncollectedBytes = 0;
      this.#memory.collectYoung();
    }
  }
}
