// Decides from the latency of direct writes how many may be in flight. Overlap hides the latency of
// a network volume, but it spends operations and padding, so a fast disk and a volume at its limit
// get fewer and larger writes.

const maxWritesInFlight = 12;
/** Each write in flight must hide this much latency to be worth its CPU time. */
const millisPerWrite = 0.25;
/** On a faster device, writes do not overlap. */
export const minOverlapMillis: number = 2 * millisPerWrite;
/** A write that takes this many times the base latency has waited in a queue. */
const queuedRatio = 1.5;
/**
 * The base latency is measured again after this many writes, without overlap, so that a standing
 * queue cannot pass for it.
 */
const writesPerWindow = 2048;
/**
 * At this mean ratio, bandwidth or CPU time limits the rate, and extra bytes cost more than the
 * waits that they save.
 */
const saturatedRatio = 3;
const saturatedMillis = 10_000;
/**
 * The cap on one write's ratio and its weight in the mean, with which a single stall does not count
 * as saturation.
 */
const cappedRatio = 6;
const latestWeight = 1 / 32;
/**
 * A write of this size measures the bandwidth. The best recent result counts, because other writes
 * share the device.
 */
const bandwidthSampleBytes = 512 * 1024;
const bandwidthDecay = 7 / 8;
/**
 * If a device transfers less than this within its latency, as an SD card does, padding and zeros
 * cost more than overlap saves.
 */
const minBytesPerWait = 40 * 1024;

export class DevicePace {
  /** The lowest recent latency, or null before the first write. */
  baseMillis: number | null = null;
  hasLowBandwidth = false;
  #windowMillis = Number.POSITIVE_INFINITY;
  #writes = 0;
  #depth = 1;
  #meanRatio = 1;
  #bytesPerMilli = 0;
  #saturatedUntilMillis = Number.NEGATIVE_INFINITY;

  /** The number of writes that may be in flight. */
  get depth(): number {
    return Math.floor(this.#depth);
  }

  /**
   * True if the next write should be a small one, whose latency does not depend on the bandwidth.
   */
  get needsProbe(): boolean {
    return this.#writes === 0;
  }

  isSaturated(nowMillis: number): boolean {
    return nowMillis < this.#saturatedUntilMillis;
  }

  /** Records a buffered write and its sync. */
  noteSynced(bytes: number, millis: number, nowMillis: number): void {
    if (bytes < bandwidthSampleBytes || millis <= 0 || this.baseMillis === null) {
      return;
    }
    this.#bytesPerMilli = Math.max(bytes / millis, this.#bytesPerMilli * bandwidthDecay);
    this.hasLowBandwidth = this.#bytesPerMilli * this.baseMillis < minBytesPerWait;
    if (this.hasLowBandwidth) {
      this.#saturatedUntilMillis = nowMillis + saturatedMillis;
    }
  }

  /** Records a direct write. `isAlone` means that no other one is in flight. */
  note(millis: number, nowMillis: number, isAlone: boolean): void {
    const base = Math.min(this.baseMillis ?? millis, millis);
    const ratio = base > 0 ? millis / base : 1;
    this.baseMillis = base;
    this.#windowMillis = Math.min(this.#windowMillis, millis);
    this.#meanRatio += (Math.min(ratio, cappedRatio) - this.#meanRatio) * latestWeight;
    if (this.#meanRatio > saturatedRatio) {
      this.#saturatedUntilMillis = nowMillis + saturatedMillis;
      this.#meanRatio = queuedRatio;
    }
    this.#writes++;
    const isWindowOver = this.#writes >= writesPerWindow;
    const max =
      isWindowOver || this.hasLowBandwidth ? 1 : Math.min(maxWritesInFlight, base / millisPerWrite);
    this.#depth = Math.max(1, Math.min(max, this.#depth + (ratio > queuedRatio ? -0.5 : 0.5)));
    if (isWindowOver && isAlone) {
      this.baseMillis = this.#windowMillis;
      this.#windowMillis = Number.POSITIVE_INFINITY;
      this.#writes = 0;
    }
  }
}
