// Keeps the process small: outbox memory that idles goes back to the system, and garbage is collected in time. The runtime
// counts the fabric's reserved addresses as live heap and would wait for gigabytes of garbage before it collects all. Under load
// it keeps outbox memory ready instead: a receiver that stops is owed max_pending soon, and its neighbours should not wait
// while the system finds so many pages.

import type { Host } from "../ports/host.ts";
import type { OutboxMemory } from "../wasm/outbox-memory.ts";

/** Outbox memory that was idle for so long is given up. */
const idleMillis = 2000;
const watchMillis = 250;
/** As much as receivers took between two looks is kept ready, up to this. */
export const maxReadyBytes: number = 72 * 1024 * 1024;
/** It is made ready by steps, that nobody notices. */
const stepMillis = 4;
const stepBlocks = 4;
/** Garbage is collected when the process grew by so much, and by this share, since it was smallest. */
const growthBytes: number = 32 * 1024 * 1024;
const growthShare = 1 / 8;
/** But not more often: what lives is looked through each time. */
const collectingMillis = 1000;

export type MemoryHost = Pick<Host, "timers" | "clock" | "memory" | "process">;

export class MemoryManager implements Disposable {
  readonly #host: MemoryHost;
  readonly #outboxMemory: OutboxMemory;
  readonly #timers: DisposableStack = new DisposableStack();
  #smallest: number;
  #readyBlocks = 0;
  #preparing: Disposable | null = null;
  /** Of the monotonic clock: when garbage may be collected again. */
  #nextMillis = 0;

  constructor(host: MemoryHost, outboxMemory: OutboxMemory) {
    const { timers, memory, process } = host;
    this.#host = host;
    this.#outboxMemory = outboxMemory;
    this.#smallest = process.residentBytes();
    this.#timers.use(
      timers.every(idleMillis, () =>
        outboxMemory.releaseIdle((bytes, offset, length) => memory.release(bytes, offset, length)),
      ),
    );
    this.#timers.use(
      timers.every(watchMillis, () => {
        this.#watchTraffic();
        this.#watchGrowth();
      }),
    );
  }

  #watchTraffic(): void {
    const wanted = Math.min(this.#outboxMemory.takenBytes(), maxReadyBytes);
    this.#readyBlocks = Math.floor(wanted / this.#outboxMemory.blockBytes);
    if (!this.#prepare()) {
      this.#preparing ??= this.#host.timers.every(stepMillis, () => {
        if (this.#prepare()) {
          this.#rest();
        }
      });
    }
  }

  /** One step. Whether all is ready. */
  #prepare(): boolean {
    const { memory } = this.#host;
    return this.#outboxMemory.keepReady(this.#readyBlocks, stepBlocks, (bytes, offset, length) => {
      memory.prepare(bytes, offset, length);
      // The process grows by this, and not by garbage.
      this.#smallest += length;
    });
  }

  #rest(): void {
    this.#preparing?.[Symbol.dispose]();
    this.#preparing = null;
  }

  #watchGrowth(): void {
    const { process, clock, memory } = this.#host;
    const bytes = process.residentBytes();
    if (bytes < this.#smallest) {
      this.#smallest = bytes;
    }
    const now = clock.monotonicMillis();
    const growth = Math.max(growthBytes, this.#smallest * growthShare);
    if (bytes - this.#smallest > growth && now >= this.#nextMillis) {
      memory.collectInBackground();
      this.#nextMillis = now + collectingMillis;
      // What was garbage makes it smaller than this soon; growth counts from there.
      this.#smallest = bytes;
    }
  }

  [Symbol.dispose](): void {
    this.#rest();
    this.#timers.dispose();
  }
}
