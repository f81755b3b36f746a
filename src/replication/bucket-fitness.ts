// Decides whether this server is unfit because it cannot reach the bucket of tiered storage while
// another server can. Servers probe the bucket only after an upload has failed on one of them.

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";

/** The pause between two probes. */
const probeMillis = 2000;
/** A successful probe is reported for this long. */
const validMillis = 5000;

/** Heartbeats carry these numbers. */
export const bucketState = { unknown: 0, reached: 1, failing: 2, unfit: 3 } as const;

export class BucketFitness {
  /** Resolves to whether the bucket has served a request. Null without tiered storage. */
  probe: (() => Promise<boolean>) | null = null;
  readonly #clock: Pick<Clock, "monotonicMillis">;
  readonly #log: Log;
  #state: number = bucketState.unknown;
  #isProbing = false;
  #probedMillis = Number.NEGATIVE_INFINITY;
  /** Since when the probes have failed here and succeeded on another server, or infinity. */
  #outdoneSince = Number.POSITIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMillis">, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  get state(): number {
    const isOutdated = this.#state === bucketState.reached && this.#sinceProbeMillis > validMillis;
    return isOutdated ? bucketState.unknown : this.#state;
  }

  get #sinceProbeMillis(): number {
    return this.#clock.monotonicMillis() - this.#probedMillis;
  }

  /** Probes the bucket, unless that was done recently. */
  check(): void {
    if (this.probe !== null && !this.#isProbing && this.#sinceProbeMillis >= probeMillis) {
      this.#isProbing = true;
      void this.probe().then((isReached) => this.#probed(isReached));
    }
  }

  /** Called on every tick while this server's probes fail. */
  review(isReachedByPeer: boolean, now: number): void {
    this.check();
    this.#outdoneSince = isReachedByPeer
      ? Math.min(this.#outdoneSince, now)
      : Number.POSITIVE_INFINITY;
  }

  #probed(isReached: boolean): void {
    const wasUnfit = this.#state === bucketState.unfit;
    this.#isProbing = false;
    this.#probedMillis = this.#clock.monotonicMillis();
    if (isReached) {
      this.#state = bucketState.reached;
      this.#outdoneSince = Number.POSITIVE_INFINITY;
      if (wasUnfit) {
        this.#log.notice("JetStream cluster: this server reaches the bucket again");
      }
    } else if (!wasUnfit) {
      // The wait rules out a peer's success from before an outage that affects all servers.
      const isUnfit = this.#probedMillis - this.#outdoneSince > validMillis;
      this.#state = isUnfit ? bucketState.unfit : bucketState.failing;
      if (isUnfit) {
        this.#log.warn(
          "JetStream cluster: the bucket of tiered storage is unreachable, but another server reaches it; this server transfers its leaderships where possible",
        );
      }
    }
  }
}
