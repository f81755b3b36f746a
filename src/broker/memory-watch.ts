// Measures the process's memory for the budget, more often the closer it is to the limit, and frees
// what it can while memory is tight.

import type { MemoryBudget, MemoryStatus } from "../base/memory-budget.ts";
import { Timer } from "../base/timer.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import type { Host } from "../ports/host.ts";

/**
 * The fastest growth that is expected, in bytes per millisecond. The next measurement comes before
 * it could reach the limit.
 */
const maxGrowthRate: number = 2 * 1024 * 1024;
const minIntervalMillis = 10;
const maxIntervalMillis = 5000;
/** While memory is tight, idle buffers are released at this interval. */
const releaseMillis = 100;
/**
 * While memory is tight, garbage is collected after the use has grown, or memory streams have
 * shrunk, by this fraction of the limit.
 */
const growthShare = 1 / 32;
/** The shortest time between two collections that stop the event loop. */
const blockingCollectionMillis = 5000;
const logMillis = 60_000;

export type WatchHost = Pick<Host, "timers" | "clock" | "memory" | "process" | "log">;

export class MemoryWatch implements Disposable {
  readonly #host: WatchHost;
  readonly #budget: MemoryBudget;
  readonly #reported: Disposable;
  readonly #timer = new Timer();
  #socketBytes = 0;
  /** The lowest use since the last collection, less what memory streams have removed. */
  #lowBytes = 0;
  #streamBytes = 0;
  #releasedMillis = Number.NEGATIVE_INFINITY;
  #blockedMillis = Number.NEGATIVE_INFINITY;
  #loggedMillis = Number.NEGATIVE_INFINITY;

  constructor(host: WatchHost, budget: MemoryBudget) {
    this.#host = host;
    this.#budget = budget;
    this.#reported = budget.report("sockets", () => this.#socketBytes);
    this.#check();
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
    this.#reported[Symbol.dispose]();
  }

  #check(): void {
    const budget = this.#budget;
    const now = this.#host.clock.monotonicMillis();
    const wasExhausted = budget.isExhausted;
    let usedBytes = this.#measure();
    if (
      budget.isExhausted &&
      !wasExhausted &&
      now - this.#blockedMillis >= blockingCollectionMillis
    ) {
      // No message is rejected because of garbage. Buffers count as idle when they were not used
      // between two releases.
      this.#blockedMillis = now;
      this.#release(now);
      this.#release(now);
      this.#host.memory.collect();
      usedBytes = this.#measure();
    }
    const { streamBytes } = budget;
    const removedBytes = Math.max(0, this.#streamBytes - streamBytes);
    this.#streamBytes = streamBytes;
    this.#lowBytes = Math.min(this.#lowBytes - removedBytes, usedBytes);
    if (budget.isTight) {
      this.#relieve(usedBytes, now);
    }
    if (budget.isExhausted && now - this.#loggedMillis >= logMillis) {
      this.#loggedMillis = now;
      this.#host.log.warn(
        `Memory is exhausted, streams reject messages: ${describeMemory(budget.status())}`,
      );
    }
    const millis = Math.floor((budget.limitBytes - usedBytes) / maxGrowthRate);
    const waitMillis = Math.max(minIntervalMillis, Math.min(millis, maxIntervalMillis));
    this.#timer.start(this.#host.timers, waitMillis, () => this.#check());
  }

  #measure(): number {
    const { process } = this.#host;
    const use = process.memoryUse?.() ?? { privateBytes: process.residentBytes(), socketBytes: 0 };
    const usedBytes = use.privateBytes + use.socketBytes;
    this.#socketBytes = use.socketBytes;
    this.#budget.measured(usedBytes);
    return usedBytes;
  }

  #relieve(usedBytes: number, now: number): void {
    if (now - this.#releasedMillis >= releaseMillis) {
      this.#release(now);
    }
    if (usedBytes - this.#lowBytes > this.#budget.limitBytes * growthShare) {
      this.#lowBytes = usedBytes;
      this.#host.memory.collectInBackground();
    }
  }

  #release(now: number): void {
    this.#releasedMillis = now;
    for (const release of this.#budget.onTight) {
      release();
    }
  }
}

/**
 * For example, "480 MB of 512 MB are used (memory_streams 380 MB, other 100 MB)". The largest use
 * comes first.
 */
export function describeMemory({
  usedBytes,
  limitBytes,
  uses,
}: Omit<MemoryStatus, "isExhausted">): string {
  const parts = uses
    .filter(({ bytes }) => bytes > 0)
    .sort((one, other) => other.bytes - one.bytes)
    .map(({ use, bytes }) => `${use} ${friendlyBytes(bytes)}`);
  return `${friendlyBytes(usedBytes)} of ${friendlyBytes(limitBytes)} are used (${parts.join(", ")})`;
}
