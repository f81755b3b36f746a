// Tracks how many messages a mirror or source still has to store, and for how long it has not been
// gaining on its origin.

export class OriginLag {
  messages = 0;
  /** The start of the current observation, the lag then, and the messages stored since. */
  #sinceMillis = 0;
  #firstMessages = 0;
  #stored = 0;
  #hasStored = false;
  /** The number of consecutive checks before which a message was stored. */
  #busyChecks = 0;

  /** Whether nothing is missing, or messages arrive without long pauses. */
  get isFlowing(): boolean {
    return this.messages === 0 || this.#busyChecks > 1;
  }

  /** `pending` is the number of messages that the origin has after this one. */
  stored(pending: number): void {
    this.messages = pending;
    this.#stored += 1;
    this.#hasStored = true;
  }

  /**
   * Call this regularly. The observation restarts when the lag is lower, or all messages that were
   * missing at its start are stored.
   */
  check(nowMillis: number): void {
    this.#busyChecks = this.#hasStored ? this.#busyChecks + 1 : 0;
    this.#hasStored = false;
    if (this.messages < this.#firstMessages || this.#stored >= this.#firstMessages) {
      this.#sinceMillis = nowMillis;
      this.#firstMessages = this.messages;
      this.#stored = 0;
    }
  }

  notGainingMillis(nowMillis: number): number {
    return this.#firstMessages === 0 ? 0 : nowMillis - this.#sinceMillis;
  }
}
