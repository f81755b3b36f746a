// Limits how many asynchronous tasks run at once. The others wait in the order of their arrival.

export class Semaphore {
  readonly #maxRunning: number;
  readonly #waiting: (() => void)[] = [];
  #running = 0;

  constructor(maxRunning: number) {
    this.#maxRunning = maxRunning;
  }

  /** The number of running and waiting tasks. The caller must limit it. */
  get size(): number {
    return this.#running + this.#waiting.length;
  }

  /** An urgent task goes to the front of the queue. */
  async run<Value>(task: () => Value | Promise<Value>, isUrgent = false): Promise<Value> {
    if (this.#running < this.#maxRunning) {
      this.#running++;
    } else {
      await new Promise<void>((start) => this.#waiting[isUrgent ? "unshift" : "push"](start));
    }
    try {
      return await task();
    } finally {
      const startNext = this.#waiting.shift();
      if (startNext === undefined) {
        this.#running--;
      } else {
        startNext();
      }
    }
  }
}
