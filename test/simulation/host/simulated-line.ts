// Simulates the bottleneck of a long or thin line in one direction: a fixed rate, and a queue that
// all its connections share.

export interface LineConditions {
  readonly roundTripMillis: number;
  /** The rate of each direction. The default is unlimited. */
  readonly bitsPerSecond?: number;
  /**
   * How full a busy connection keeps the bottleneck's queue, which delays all other connections.
   * The default is 20.
   */
  readonly queueMillis?: number;
  /**
   * The bytes that a socket accepts before the peer has read them. The default is twice the line's
   * capacity, from 256 KiB to 6 MiB.
   */
  readonly windowBytes?: number;
}

export const minWindowBytes: number = 256 * 1024;
/** The default limit of a receive buffer on Linux. */
const maxWindowBytes = 6 * 1024 * 1024;
/**
 * Data arrives in packets that take this long, so that a fast line does not cost an event for every
 * 1,400 bytes.
 */
const packetMillis = 10;
const minPacketBytes = 1400;

export class SimulatedLine {
  /** All bytes that have entered the line. */
  carriedBytes = 0;
  readonly queueMillis: number;
  readonly packetBytes: number;
  readonly windowBytes: number;
  readonly #bytesPerMilli: number;
  #busyUntil = 0;

  constructor(conditions: LineConditions) {
    this.#bytesPerMilli = (conditions.bitsPerSecond ?? Number.POSITIVE_INFINITY) / 8000;
    this.queueMillis = conditions.queueMillis ?? 20;
    this.packetBytes = Math.max(minPacketBytes, Math.ceil(this.#bytesPerMilli * packetMillis));
    const millis = Math.max(1, conditions.roundTripMillis + this.queueMillis);
    const capacity = Math.ceil(this.#bytesPerMilli * millis);
    this.windowBytes =
      conditions.windowBytes ?? Math.min(maxWindowBytes, Math.max(minWindowBytes, 2 * capacity));
  }

  /**
   * Queues a packet, and returns the milliseconds until its last byte has left the queue, rounded
   * down.
   */
  enqueue(bytes: number, now: number): number {
    this.carriedBytes += bytes;
    this.#busyUntil = Math.max(this.#busyUntil, now) + bytes / this.#bytesPerMilli;
    return Math.floor(this.#busyUntil - now);
  }
}
