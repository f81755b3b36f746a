// Tells tiered streams to reject messages shortly before the disk is full. A full disk stops JetStream until space is freed, whereas with
// some space left the streams can still commit their uploads, which frees the disk again.

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";

/** The space that stays free: this share of the volume, up to `maxHeadroomBytes`. */
const headroomShare = 1 / 5;
const maxHeadroomBytes = 256 * 1024 * 1024;
/** The volume is measured again after this time, or when this share of its room was used, because files are larger than their messages. */
const measureMillis = 250;
const measureShare = 1 / 8;
const alertEveryMillis = 10_000;

/** Returns null if the volume cannot be measured. */
export type DiskSpace = () => { readonly free: number; readonly total: number } | null;

export class DiskHeadroom {
  readonly #space: DiskSpace;
  readonly #clock: Clock;
  readonly #log: Log;
  #measured = { millis: Number.NEGATIVE_INFINITY, room: 0, usedBytes: 0 };
  #alertMillis = Number.NEGATIVE_INFINITY;

  constructor(space: DiskSpace, clock: Clock, log: Log) {
    this.#space = space;
    this.#clock = clock;
    this.#log = log;
  }

  /** The bytes that may still be stored. `usedBytes` is the usage of the server's file streams. */
  room(usedBytes: number): number {
    const millis = this.#clock.monotonicMillis();
    const last = this.#measured;
    const growth = Math.max(usedBytes - last.usedBytes, 0);
    if (millis - last.millis < measureMillis && growth <= last.room * measureShare) {
      return last.room - growth;
    }
    const space = this.#space();
    const room =
      space === null
        ? Number.POSITIVE_INFINITY
        : Math.max(space.free - Math.min(space.total * headroomShare, maxHeadroomBytes), 0);
    this.#measured = { millis, room, usedBytes };
    return room;
  }

  alert(): void {
    const now = this.#clock.monotonicMillis();
    if (now - this.#alertMillis > alertEveryMillis) {
      this.#alertMillis = now;
      this.#log.error(
        "JetStream: the disk is almost full, so tiered streams reject messages until uploads or an operator free some space",
      );
    }
  }
}
