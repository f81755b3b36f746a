// Decides whether a sync may run on the main thread, which is faster than any sync in the
// background but stops the event loop. It may while the only active client sends one request at a
// time and waits for its sync, and the disk is fast.

import { quickChunkBytes } from "../network/fair-reading.ts";

/** All other traffic must have been absent for this long. */
const aloneMillis = 1000;
/**
 * A job has three requests. A client that sends more between two syncs has traffic that does not
 * wait for them.
 */
const maxChunksPerSync = 4;
/** The limit on the moving average of sync times, and the weight of the latest sync in it. */
const maxAverageMillis = 2;
const latestWeight = 1 / 8;
/** After a sync that took this long, all syncs run in the background for `distrustMillis`. */
const stallMillis = 100;
const distrustMillis = 600_000;

/** `now` is the monotonic time in milliseconds. */
export class LoneClient {
  /**
   * Set by the executable, unless the server is in a cluster. A program that embeds the server has
   * its own use for the event loop.
   */
  isEnabled = false;
  /** The socket that was read last. */
  #socket: object | null = null;
  /** The chunks since the last sync began. */
  #chunks = 0;
  #hasOtherTraffic = false;
  #runningSyncs = 0;
  /** When a sync last ended, or began while none was running. */
  #progressMillis = 0;
  #averageMillis = 0;
  /** No sync runs on the main thread before this time. */
  #notBeforeMillis = 0;

  onRead(socket: object, chunkBytes: number): void {
    this.#chunks++;
    if (socket !== this.#socket || chunkBytes >= quickChunkBytes) {
      this.#socket = socket;
      this.#hasOtherTraffic = true;
    }
  }

  /** Called when a sync begins. Returns whether it may run on the main thread. */
  onSyncStarted(now: number): boolean {
    if (this.#hasOtherTraffic || this.#chunks > maxChunksPerSync) {
      this.#pause(now + aloneMillis);
    }
    // A sync that follows no request is background work.
    const isAwaited = this.#chunks > 0 && this.#runningSyncs === 0;
    this.#hasOtherTraffic = false;
    this.#chunks = 0;
    this.#progressMillis = this.#runningSyncs === 0 ? now : this.#progressMillis;
    this.#runningSyncs++;
    const isFast = this.#averageMillis <= maxAverageMillis;
    return this.isEnabled && isAwaited && isFast && now >= this.#notBeforeMillis;
  }

  /** True if syncs are running and none has ended for a long time. */
  isDiskStalled(now: number): boolean {
    return this.#runningSyncs > 0 && now - this.#progressMillis >= stallMillis;
  }

  onSyncEnded(now: number, millis: number): void {
    this.#runningSyncs--;
    this.#progressMillis = now;
    this.#averageMillis += (millis - this.#averageMillis) * latestWeight;
    if (millis >= stallMillis) {
      this.#pause(now + distrustMillis);
    }
  }

  #pause(untilMillis: number): void {
    this.#notBeforeMillis = Math.max(this.#notBeforeMillis, untilMillis);
  }
}

export const loneClient: LoneClient = new LoneClient();
