// Limits the bytes in flight on a path to what it delivers in one round trip plus a short queue, so
// that a transfer fills the line without making other traffic wait. The sender marks positions in
// its data, and the receiver confirms each mark.

const minWindowBytes = 4 * 1024;
const initialWindowBytes = 32 * 1024;
/** The delay that a full window adds to the round trip. */
const targetQueueMillis = 200;
/**
 * A delay counts as a queue once it has lasted this long. A busy server causes shorter ones, which
 * a smaller window makes worse.
 */
const minQueueLifeMillis = 1000;
/** The window grows to at most this multiple of the bytes that were in flight. */
const maxGrowth = 8;
/** With fewer bytes in flight, such as a heartbeat, the path counts as idle. */
const idleBytes = 1024;
/** So few bytes in flight cause no queue worth avoiding. */
const lightBytes: number = 2 * minWindowBytes;
/**
 * A queue that has lasted this long, and this many round trips, may belong to other traffic, and
 * yielding to that would starve this sender. The window then closes until the path is empty, which
 * costs one round trip and shows the delay that remains.
 */
const drainAfterMillis = 8000;
const drainAfterRoundTrips = 20;

export interface FlowMark {
  /** The total bytes sent, and how many of them were unconfirmed. */
  readonly position: number;
  readonly inFlightBytes: number;
  readonly sentMillis: number;
  /** When the receiver began to receive the unconfirmed bytes, as seen from here. */
  readonly sinceMillis: number;
}

export class FlowWindow {
  bytes: number = initialWindowBytes;
  readonly #maxBytes: number;
  readonly #clock: { readonly monotonicMillis: number };
  #sent = 0;
  #confirmed = 0;
  #sinceMillis = 0;
  /** The round trip without this sender's own queue. */
  #baseMillis = Number.POSITIVE_INFINITY;
  /** True until a queue has shown the line's limit. */
  #isStarting = true;
  #queuedSinceMillis = 0;
  /** Since when every confirmation has shown more than the target queue. */
  #lateSinceMillis: number | null = null;
  /** The window to return to once the path is empty; 0 unless it is being drained. */
  #suspendedBytes = 0;

  constructor(maxBytes: number, clock: { readonly monotonicMillis: number }) {
    this.#maxBytes = Math.max(maxBytes, initialWindowBytes);
    this.#clock = clock;
  }

  /** Zero or less while the sender must wait. */
  get freeBytes(): number {
    return this.bytes - (this.#sent - this.#confirmed);
  }

  sent(bytes: number): void {
    if (this.#sent - this.#confirmed < idleBytes) {
      this.#sinceMillis = this.#clock.monotonicMillis;
    }
    this.#sent += bytes;
  }

  mark(): FlowMark {
    if (this.#suspendedBytes > 0 && this.#sent - this.#confirmed <= lightBytes) {
      this.bytes = this.#suspendedBytes;
      this.#suspendedBytes = 0;
      this.#queuedSinceMillis = this.#clock.monotonicMillis;
    }
    return {
      position: this.#sent,
      inFlightBytes: this.#sent - this.#confirmed,
      sentMillis: this.#clock.monotonicMillis,
      sinceMillis: this.#sinceMillis,
    };
  }

  /**
   * Everything before the mark has arrived or is lost. Marks must be confirmed in order, but some
   * may be skipped.
   */
  confirm({ position, inFlightBytes, sinceMillis }: FlowMark, roundTripMillis: number): void {
    const now = this.#clock.monotonicMillis;
    const isLight = inFlightBytes <= lightBytes;
    this.#confirmed = position;
    this.#sinceMillis = now;
    this.#baseMillis = Math.min(this.#baseMillis, roundTripMillis);
    const queueMillis = roundTripMillis - this.#baseMillis;
    this.#baseMillis = isLight ? roundTripMillis : this.#baseMillis;
    if (isLight || queueMillis < targetQueueMillis / 2) {
      this.#queuedSinceMillis = now;
    } else if (
      now - this.#queuedSinceMillis >
      drainAfterMillis + drainAfterRoundTrips * this.#baseMillis
    ) {
      this.#suspendedBytes ||= this.bytes;
      this.bytes = minWindowBytes;
    }
    if (this.#suspendedBytes > 0) {
      return;
    }
    this.#isStarting &&= isLight || queueMillis < targetQueueMillis / 2;
    // A window below the line's capacity leaves in one burst, whose queue shows the line's rate.
    const burstGrowth = this.#isStarting ? targetQueueMillis / Math.max(1, queueMillis) : 0;
    const spanMillis = Math.max(
      this.#baseMillis + targetQueueMillis,
      Math.min(maxGrowth, burstGrowth) * roundTripMillis,
    );
    const fitting = Math.ceil(
      inFlightBytes * Math.min(maxGrowth, spanMillis / (now - sinceMillis)),
    );
    const isLate = queueMillis > targetQueueMillis && !isLight;
    const kept = this.#mustShrink(isLate, now) ? this.bytes >> 1 : this.bytes;
    this.bytes = Math.min(this.#maxBytes, Math.max(minWindowBytes, kept, fitting));
  }

  #mustShrink(isLate: boolean, now: number): boolean {
    if (!isLate) {
      this.#lateSinceMillis = null;
      return false;
    }
    this.#lateSinceMillis ??= now;
    // The initial window is a guess, whereas the line has carried a larger one.
    return this.bytes <= initialWindowBytes || now - this.#lateSinceMillis >= minQueueLifeMillis;
  }

  /**
   * Starts measuring again, because the path may have changed. The bytes in flight stay counted
   * until a later mark is confirmed.
   */
  restart(): void {
    this.bytes = Math.min(this.bytes, Math.max(initialWindowBytes, this.bytes >> 2));
    this.#baseMillis = Number.POSITIVE_INFINITY;
    this.#isStarting = true;
    this.#suspendedBytes = 0;
  }
}
