// Decides which servers are unfit because their clock disagrees with a majority. Every server
// rates all clocks itself.

import { millisPerSecond, nanosPerSecond } from "../base/time-units.ts";
import { goDuration } from "../formats/go-time.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import { ClusterClock } from "./cluster-clock.ts";
import type { PeerId } from "./replica-id.ts";

/** A disagreement must last this long, because clocks that are set together step one by one. */
const confirmMillis = 3000;

export class ClockFitness {
  readonly clock: ClusterClock;
  /** Returns the servers whose clocks count towards a majority. */
  voters: () => readonly PeerId[] = () => [];
  readonly #self: PeerId;
  readonly #log: Log;
  /** Since when each wrong clock has been wrong. */
  readonly #wrongSince: Map<PeerId, number> = new Map();
  #reviewMillis = 0;
  #logged: "agrees" | "differs" | "unconfirmed" = "agrees";
  /** When a majority was last found or still expected. */
  #agreedMillis: number | null = null;

  /** If `clock` is a ClusterClock, the comparisons correct it. Any other clock is only rated. */
  constructor(self: PeerId, clock: Clock, log: Log) {
    this.#self = self;
    this.clock = clock instanceof ClusterClock ? clock : new ClusterClock(clock);
    this.#log = log;
  }

  /** How far the server's clock is ahead of the majority's, or 0 unless it is known to be wrong. */
  offsetOf(peer: PeerId): number {
    const sinceMillis = this.#wrongSince.get(peer) ?? this.#reviewMillis;
    return this.#reviewMillis - sinceMillis >= confirmMillis ? this.#measure(peer) : 0;
  }

  receive(peer: PeerId, wallMillis: number, isRecent: boolean): void {
    this.clock.receive(peer, wallMillis, isRecent);
    // Streams start right after the first heartbeats, and should not wait for a tick.
    if (this.clock.maxAheadMillis > 0 || this.clock.agreement === "pending") {
      this.review();
    }
    this.#rate(peer);
  }

  review(): void {
    this.#reviewMillis = this.clock.monotonicMillis();
    this.clock.review(this.#self, this.voters());
    this.#rate(this.#self);
    if (this.clock.agreement === "none") {
      this.#logDisagreement();
      return;
    }
    this.#agreedMillis = this.#reviewMillis;
    const offset = this.offsetOf(this.#self);
    if (offset !== 0 && this.#logged !== "differs") {
      this.#log.warn(
        `JetStream cluster: the clock is ${describeClockOffset(offset)} a majority of the servers; this server uses their time for schedules and pauses, and transfers its leaderships where possible`,
      );
      this.#logged = "differs";
    } else if (this.clock.offsetMillis === 0 && this.#logged !== "agrees") {
      this.#log.notice("JetStream cluster: the clock agrees with a majority of the servers again");
      this.#logged = "agrees";
    }
  }

  #logDisagreement(): void {
    this.#agreedMillis ??= this.#reviewMillis;
    if (
      this.#logged !== "unconfirmed" &&
      this.#reviewMillis - this.#agreedMillis >= confirmMillis
    ) {
      this.#logged = "unconfirmed";
      this.#log.warn(
        "JetStream cluster: no majority of the servers confirms the clock, because they are down or their clocks differ; schedules and pauses follow this server's own clock, and expiry may be late",
      );
    }
  }

  #measure(peer: PeerId): number {
    return peer === this.#self ? this.clock.offsetMillis : this.clock.offsetOf(peer);
  }

  #rate(peer: PeerId): void {
    if (this.#measure(peer) === 0) {
      this.#wrongSince.delete(peer);
    } else if (!this.#wrongSince.has(peer)) {
      this.#wrongSince.set(peer, this.#reviewMillis);
    }
  }
}

/** Returns a phrase such as "24h0m0s ahead of" or "15s behind". */
export function describeClockOffset(millis: number): string {
  const duration = goDuration(Math.round(Math.abs(millis) / millisPerSecond) * nanosPerSecond);
  return `${duration} ${millis > 0 ? "ahead of" : "behind"}`;
}
