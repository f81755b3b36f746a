// Keeps the process small by returning idle outbox memory to the operating system and by triggering
// garbage collection. The runtime counts the fabric's reserved address space as live heap, so on
// its own it would let gigabytes of garbage build up before a full collection. Under load, outbox
// memory is pre-faulted instead: a stalled subscriber soon accumulates max_pending bytes, and other
// subscribers should not wait while the kernel allocates that many pages.

import type { Gradual } from "../base/gradual.ts";
import { MemoryBudget } from "../base/memory-budget.ts";
import { Timer } from "../base/timer.ts";
import type { Host } from "../ports/host.ts";
import type { OutboxMemory } from "../wasm/fabric.ts";

/** Outbox memory that has been idle this long is released. */
const idleMillis = 2000;
const watchMillis = 250;
/**
 * Twice the bytes that were sent in the last `watchMillis` beyond `quietBytes` are kept
 * pre-faulted, up to `maxReadyBytes`. With less traffic, a backlog grows so slowly that its page
 * faults delay no other subscriber noticeably.
 */
const quietBytes: number = 48 * 1024 * 1024;
export const maxReadyBytes: number = 72 * 1024 * 1024;
/** Memory is pre-faulted in small steps, to avoid noticeable pauses. */
const stepMillis = 4;
const stepBlocks = 4;
/**
 * Garbage is collected once resident memory exceeds its low point by both this size and this
 * fraction.
 */
const growthBytes: number = 32 * 1024 * 1024;
const growthShare = 1 / 8;
/**
 * New objects are collected after this much growth. The runtime's own timer is set to a long
 * interval, because every collection pauses the server for a few milliseconds however little it
 * finds.
 */
const youngGrowthBytes: number = 4 * 1024 * 1024;
/**
 * Under a moderate load, that collection waits for `youngMillis` after the previous one, so that
 * fewer than one message in a hundred meets a pause on any of three servers. The wait ends at
 * `maxYoungBytes` of growth, or at this share of the memory that the process may use.
 */
const youngMillis = 5000;
const maxYoungBytes: number = 16 * 1024 * 1024;
const maxYoungShare = 1 / 64;
/**
 * Growth of `youngGrowthBytes` within this time is a heavy load, for which waiting would gain
 * little.
 */
const heavyLoadMillis = 600;
/** Minimum interval between collections, since each one traverses the whole live heap. */
const collectingMillis = 1000;
/**
 * After `slowMillis` without a full collection, this much growth is enough for one, if collecting
 * new objects has not undone it.
 */
const slowGrowthBytes: number = 8 * 1024 * 1024;
const slowMillis = 20_000;
/**
 * After `quietMillis`, no growth is needed if the process is this much larger than at its start:
 * expired consumers and closed connections leave garbage without any growth.
 */
const keptBytes: number = 16 * 1024 * 1024;
const quietMillis = 30_000;
/** The process has settled after this much rest. The garbage of its startup is collected then. */
const settleMillis = 5000;
/**
 * A collection can keep the process from resting for this long, which is no reason for another one.
 */
const ownWorkMillis = 3000;
/**
 * Replaces `quietMillis` once a collection has run in a settled process, because further ones find
 * little.
 */
const restingMillis = 300_000;
/**
 * For a process above this size, both times grow in proportion, as the cost of a collection does.
 */
const smallProcessBytes: number = 256 * 1024 * 1024;

export type MemoryHost = Pick<Host, "timers" | "clock" | "memory" | "process">;

export class MemoryManager implements Disposable {
  readonly #host: MemoryHost;
  readonly #outboxMemory: OutboxMemory;
  readonly #budget: MemoryBudget;
  readonly #timers: DisposableStack = new DisposableStack();
  /**
   * The low points of resident memory since the last full collection, and since the last one of any
   * kind.
   */
  #smallest: number;
  #smallestYoung: number;
  /**
   * Returning a gigabyte to the operating system takes hundreds of milliseconds. A new release
   * replaces an unfinished one.
   */
  #releasing: Gradual<void> | null = null;
  #readyBlocks = 0;
  readonly #preparing = new Timer();
  readonly #startBytes: number;
  /** The time of the last full collection, on the monotonic clock. */
  #collectedMillis: number;
  /** Like `#collectedMillis`, but for a collection of any kind. */
  #collectedYoungMillis = Number.NEGATIVE_INFINITY;
  /** Whether a collection has ever run while the process had settled. */
  #hasSettled = false;
  /** When the process was last not at rest. */
  #busyMillis: number;

  constructor(
    host: MemoryHost,
    outboxMemory: OutboxMemory,
    budget: MemoryBudget = new MemoryBudget(),
  ) {
    const { timers, memory, process } = host;
    this.#host = host;
    this.#outboxMemory = outboxMemory;
    this.#budget = budget;
    this.#smallest = process.residentBytes();
    this.#smallestYoung = this.#smallest;
    this.#startBytes = this.#smallest;
    this.#collectedMillis = host.clock.monotonicMillis() - collectingMillis;
    this.#busyMillis = host.clock.monotonicMillis();
    const turns = timers.scheduler.background;
    const releaseIdle = (): void => {
      const steps = outboxMemory.releaseIdle((bytes, offset, length) =>
        memory.release(bytes, offset, length),
      );
      this.#releasing = steps;
      turns.run("memory release", steps, () => this.#releasing === steps);
    };
    this.#timers.use(timers.every(idleMillis, releaseIdle, "shared"));
    budget.onTight.add(releaseIdle);
    this.#timers.defer(() => budget.onTight.delete(releaseIdle));
    const watch = (plannedMillis = watchMillis): void => {
      // The host lengthens the wait only while the process is at rest.
      if (plannedMillis <= watchMillis) {
        this.#noteBusy();
      }
      this.#watchTraffic();
      this.#watchGrowth();
    };
    this.#timers.use(timers.every(watchMillis, watch, "shared"));
  }

  #noteBusy(): void {
    const now = this.#host.clock.monotonicMillis();
    if (!this.#hasSettled || now - this.#collectedMillis > ownWorkMillis) {
      this.#busyMillis = now;
    }
  }

  #watchTraffic(): void {
    const excess = Math.max(0, this.#outboxMemory.takenBytes() - quietBytes);
    const wanted = Math.min(
      2 * excess,
      // A backlog grows no faster than publishers send. A consumer that replays a stream waits for
      // its reader instead.
      2 * this.#outboxMemory.ingestedBytes(),
      maxReadyBytes,
      this.#budget.isTight ? 0 : this.#budget.share("outboxes") / 4,
    );
    this.#readyBlocks = Math.floor(wanted / this.#outboxMemory.blockBytes);
    if (!this.#prepare()) {
      this.#preparing.repeat(this.#host.timers, stepMillis, () => {
        if (this.#prepare()) {
          this.#preparing.stop();
        }
      });
    }
  }

  /** Pre-faults one step's worth of blocks. Returns whether all wanted blocks are ready. */
  #prepare(): boolean {
    const { memory } = this.#host;
    return this.#outboxMemory.keepReady(this.#readyBlocks, stepBlocks, (bytes, offset, length) => {
      memory.prepare(bytes, offset, length);
      // This growth is not garbage, so it must not trigger a collection.
      this.#smallest += length;
      this.#smallestYoung += length;
    });
  }

  #watchGrowth(): void {
    const { process, clock, memory } = this.#host;
    const bytes = process.residentBytes();
    this.#smallest = Math.min(this.#smallest, bytes);
    this.#smallestYoung = Math.min(this.#smallestYoung, bytes);
    const now = clock.monotonicMillis();
    if (this.#isCollectionDue(bytes, now)) {
      memory.collectInBackground();
      this.#hasSettled ||= now - this.#busyMillis >= settleMillis;
      this.#collectedMillis = now;
      this.#collectedYoungMillis = now;
      // The collection will soon shrink the process below this size, and growth is then measured
      // from the new low point.
      this.#smallest = bytes;
      this.#smallestYoung = bytes;
    } else if (this.#isYoungDue(bytes - this.#smallestYoung, now - this.#collectedYoungMillis)) {
      this.#collectedYoungMillis = now;
      memory.collectYoung();
      this.#smallestYoung = bytes;
    }
  }

  #isYoungDue(growth: number, sinceMillis: number): boolean {
    const maxGrowth = Math.min(maxYoungBytes, this.#host.process.memoryBytes * maxYoungShare);
    const mayWait =
      sinceMillis > heavyLoadMillis &&
      sinceMillis < youngMillis &&
      growth < maxGrowth &&
      !this.#budget.isTight;
    return growth > youngGrowthBytes && !mayWait;
  }

  #isCollectionDue(bytes: number, now: number): boolean {
    const sinceMillis = now - this.#collectedMillis;
    const growth = bytes - this.#smallest;
    const scale = Math.max(1, bytes / smallProcessBytes);
    const hasGrownMuch = growth > Math.max(growthBytes, this.#smallest * growthShare);
    const hasRested = this.#collectedMillis - this.#busyMillis >= settleMillis;
    const repeatMillis = hasRested ? restingMillis : quietMillis;
    const hasFirstSettled = !this.#hasSettled && now - this.#busyMillis >= settleMillis;
    return (
      (hasGrownMuch && sinceMillis >= collectingMillis) ||
      (this.#smallestYoung - this.#smallest > slowGrowthBytes &&
        sinceMillis >= slowMillis * scale) ||
      (bytes - this.#startBytes > keptBytes &&
        (hasFirstSettled || sinceMillis >= repeatMillis * scale))
    );
  }

  [Symbol.dispose](): void {
    this.#preparing.stop();
    this.#releasing = null;
    this.#timers.dispose();
  }
}
