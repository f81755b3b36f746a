// Tracks how recently a quorum has confirmed one leadership. An entry that commits shows that no
// other leader had been elected when it was appended, so a busy leader renews its lease without
// extra messages. Commits never rely on the lease.

import type { ProposalRefusal } from "../raft/leadership.ts";

/**
 * How long after a confirmed moment no other leader can be serving. It is below the 50 ms for which
 * followers keep a leader whose connection has closed
 * (`nearGoneMillis` in jetstream/meta-group/system-transport.ts).
 */
const leaseMillis = 40;
/**
 * If a commit takes this much longer than a round trip, this process may have been frozen while the
 * responses waited, so they prove nothing about the present.
 */
const slowCommitMillis = 250;

export interface LeaseGroup {
  readonly paths: { readonly maxRoundTripMillis: number };
  readonly refusal: ProposalRefusal | null;
  read(onReady: (isGood: boolean) => void): void;
}

interface Appended {
  readonly index: number;
  readonly millis: number;
}

interface Waiting {
  readonly sinceMillis: number;
  readonly onConfirmed: () => void;
}

export class Lease {
  /** True once the leadership is over. A later leadership has its own lease. */
  hasEnded = false;
  readonly #group: LeaseGroup;
  readonly #clock: { readonly monotonicMillis: number };
  #endMillis = Number.NEGATIVE_INFINITY;
  /** The entries that are not committed yet, in log order. */
  readonly #appended: Appended[] = [];
  /** In the order of the calls. While there are any, a Raft read is in progress. */
  readonly #waiting: Waiting[] = [];

  constructor(group: LeaseGroup, clock: { readonly monotonicMillis: number }) {
    this.#group = group;
    this.#clock = clock;
  }

  get nowMillis(): number {
    return this.#clock.monotonicMillis;
  }

  /**
   * True during a leadership transfer, because the transferee is elected without any delay, and
   * after the leadership.
   */
  get isLeaving(): boolean {
    const { refusal } = this.#group;
    return this.hasEnded || (refusal !== null && refusal !== "full");
  }

  /**
   * Whether no other leader can be serving at this time, provided that the monotonic clock has kept
   * running.
   */
  isValidAt(millis: number): boolean {
    return millis < this.#endMillis && !this.isLeaving;
  }

  /**
   * Calls back once the leadership is known to have lasted until `sinceMillis`, and never if it
   * ends first. Callbacks run in the order of the calls.
   */
  whenConfirmed(sinceMillis: number, onConfirmed: () => void): void {
    if (this.#waiting.length === 0 && sinceMillis < this.#endMillis) {
      onConfirmed();
    } else if (this.#waiting.push({ sinceMillis, onConfirmed }) === 1) {
      this.#read();
    }
  }

  appended(index: number): void {
    this.#appended.push({ index, millis: this.nowMillis });
  }

  committed(index: number): void {
    const appended = this.#appended;
    let newest: Appended | undefined;
    while (appended[0] !== undefined && appended[0].index <= index) {
      newest = appended.shift();
    }
    if (newest !== undefined) {
      const excessMillis = this.nowMillis - newest.millis - slowCommitMillis;
      const isSlow = excessMillis > 0 && excessMillis > this.#group.paths.maxRoundTripMillis;
      this.#endMillis = isSlow ? Number.NEGATIVE_INFINITY : this.#extendedFrom(newest.millis);
    }
  }

  end(): void {
    this.hasEnded = true;
  }

  #extendedFrom(confirmedMillis: number): number {
    return Math.max(this.#endMillis, confirmedMillis + leaseMillis);
  }

  #read(): void {
    const beganMillis = this.nowMillis;
    this.#group.read((isConfirmed) => {
      if (!isConfirmed || this.hasEnded) {
        return;
      }
      this.#endMillis = this.#extendedFrom(beganMillis);
      const waiting = this.#waiting;
      const later = waiting.findIndex(({ sinceMillis }) => sinceMillis >= this.#endMillis);
      const confirmed = waiting.splice(0, later < 0 ? waiting.length : later);
      if (waiting.length > 0) {
        this.#read();
      }
      for (const { onConfirmed } of confirmed) {
        onConfirmed();
      }
    });
  }
}
