// Remembers the correlation data of a client's requests, because a NATS service replies without it. The data is restored only
// while one request with that response topic is open, since replies to several may arrive in any order.

import type { Clock } from "../../ports/clock.ts";

/** The most response topics that are remembered for one connection. */
export const maxOpenRequests = 1024;
const longestRememberedBytes = 1024;
/** A request without a reply is forgotten after this time. */
const requestLifetimeMillis = 30_000;

interface Open {
  /** Null if more than one request was open at once. */
  readonly correlation: string | null;
  readonly atMillis: number;
  count: number;
}

export class OpenRequests {
  readonly #clock: Clock;
  /** By reply subject, oldest first. */
  readonly #open: Map<string, Open> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(reply: string, correlation: string): void {
    const former = this.#find(reply);
    const atMillis = former?.atMillis ?? this.#clock.monotonicMillis();
    if (this.#open.size >= maxOpenRequests) {
      this.#open.delete(this.#open.keys().next().value ?? "");
    }
    if (reply.length + correlation.length <= longestRememberedBytes) {
      this.#open.set(reply, {
        correlation: former === null ? correlation : null,
        atMillis,
        count: (former?.count ?? 0) + 1,
      });
    }
  }

  /** Counts a message on this subject as a reply, and returns the correlation data of its request if that is certain. */
  takeCorrelation(subject: string): string | null {
    const open = this.#find(subject);
    if (open !== null && --open.count === 0) {
      this.#open.delete(subject);
    }
    return open?.correlation ?? null;
  }

  #find(reply: string): Open | null {
    const open = this.#open.get(reply);
    if (
      open !== undefined &&
      this.#clock.monotonicMillis() - open.atMillis > requestLifetimeMillis
    ) {
      this.#open.delete(reply);
      return null;
    }
    return open ?? null;
  }
}
