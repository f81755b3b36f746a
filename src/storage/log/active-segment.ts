// Tracks the segment that a log appends to, and begins the next one when it is full. Nothing here
// touches the disk.

import { Segment, segmentName } from "../segment/segment.ts";
import { isSegmentFull, type SegmentLimits } from "../segment/segment-size.ts";
import { SegmentTable } from "../segment/segment-table.ts";
import type { SegmentedLogContext } from "./log-owner.ts";

/**
 * A new segment stalls its log for about ten device waits. Above this latency, segments therefore
 * age more slowly, by up to `maxAgeFactor`, unless disk space is low.
 */
const slowDeviceMillis = 4;
/** On a slow device, the minimum age of a full segment is up to this many times as high. */
const maxAgeFactor = 8;

export class ActiveSegment {
  /**
   * The last segment of the list. Its table is always in memory, and its `end` is the offset of the
   * next batch.
   */
  segment: Segment;
  /** True until the segment's first batch is closed. */
  isNew = false;
  /** The previous active segment, while this one is new. */
  finished: Segment | null = null;
  /** True if the segment must be rewritten, so that the next batch must start a new one. */
  mustRoll = false;
  #begunAtMillis: number;
  readonly #log: Pick<SegmentedLogContext, "deps" | "directory" | "sealer" | "list">;

  constructor({ deps, directory, sealer, list, firstSegment, nextSequence }: SegmentedLogContext) {
    this.#log = { deps, directory, sealer, list };
    this.#begunAtMillis = deps.clock.monotonicMillis();
    const { last } = list;
    // Sealed frames and plain records are never mixed in one file.
    const isContinued = last?.isSealed === (sealer !== null) && last.lastNumber <= last.number;
    this.segment = isContinued
      ? last
      : this.#begin(last?.lastNumber ?? Math.max(0, (firstSegment ?? 0) - 1), nextSequence);
  }

  isFull(limits: SegmentLimits, liveBytes: number): boolean {
    const { clock, group, space } = this.#log.deps;
    const slowness = (group.redo?.baseMillis ?? 0) / slowDeviceMillis;
    const factor = slowness <= 1 || space.isLow ? 1 : Math.min(maxAgeFactor, slowness);
    const age = (clock.monotonicMillis() - this.#begunAtMillis) / factor;
    return !this.isNew && (isSegmentFull(limits, this.segment, liveBytes, age) || this.mustRoll);
  }

  roll(nextSequence: number): Segment {
    this.mustRoll = false;
    this.finished = this.segment;
    this.segment = this.#begin(this.segment.lastNumber, nextSequence);
    this.#begunAtMillis = this.#log.deps.clock.monotonicMillis();
    return this.segment;
  }

  batchClosed(): void {
    this.isNew = false;
    this.finished = null;
  }

  #begin(previousNumber: number, nextSequence: number): Segment {
    const { directory, sealer, list } = this.#log;
    const number = previousNumber + 1;
    const segment = new Segment({
      number,
      lastNumber: number,
      path: `${directory}/${segmentName(number)}`,
      isSealed: sealer !== null,
      firstSequence: nextSequence,
    });
    segment.table = new SegmentTable();
    list.add(segment);
    this.isNew = true;
    return segment;
  }
}
