// Checks every minute whether the certificate files on disk have been renewed, and warns about
// certificates that expire soon or that peers may reject.

import { messageOrRethrow } from "../base/server-error.ts";
import { bigNanosPerMilli } from "../base/time-units.ts";
import { goTime } from "../formats/go-time.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { Timers } from "../ports/timers.ts";

const checkIntervalMillis = 60 * 1000;
const dayMillis = 24 * 60 * 60 * 1000;
const warnDays = 14;

/** A set of certificates that can be reloaded from disk. */
export interface Renewable {
  /** The earliest expiry time of the certificates in use, or null if there are none. */
  readonly earliestExpiryMillis: number | null;
  /** One line for each certificate in use that peers may reject. */
  readonly warnings: ReadonlySet<string>;
  /**
   * Reloads the files. Returns false if they are unchanged. Throws ServerError if they are
   * unusable.
   */
  renew(): boolean;
}

export class CertificateWatch implements Disposable {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #renewable: Renewable;
  readonly #timer: Disposable;
  #error: string | null = null;
  #isErrorReported = false;
  #warnedAtMillis = 0;
  #loggedWarnings: ReadonlySet<string> = new Set();

  constructor(
    { clock, timers, log }: { clock: Clock; timers: Timers; log: Log },
    renewable: Renewable,
  ) {
    this.#clock = clock;
    this.#log = log;
    this.#renewable = renewable;
    this.#warnOfExpiry();
    this.#logNewWarnings();
    this.#timer = timers.every(checkIntervalMillis, () => this.#check());
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }

  #check(): void {
    try {
      if (this.#renewable.renew()) {
        this.#log.notice("Renewed TLS certificates are now in use");
      }
      this.#error = null;
      this.#isErrorReported = false;
    } catch (failure) {
      this.#warn(messageOrRethrow(failure));
    }
    this.#warnOfExpiry();
    this.#logNewWarnings();
  }

  #logNewWarnings(): void {
    const { warnings } = this.#renewable;
    for (const warning of warnings.difference(this.#loggedWarnings)) {
      this.#log.warn(warning);
    }
    this.#loggedWarnings = warnings;
  }

  /**
   * Logs an error once, on its second consecutive occurrence, because a certificate may be written
   * shortly before its key.
   */
  #warn(error: string): void {
    if (error !== this.#error) {
      this.#error = error;
      this.#isErrorReported = false;
    } else if (!this.#isErrorReported) {
      this.#isErrorReported = true;
      this.#log.error(
        `TLS certificates were not renewed, the previous ones remain in use: ${error}`,
      );
    }
  }

  /** Warns at most once a day. */
  #warnOfExpiry(): void {
    const now = this.#clock.wallMillis();
    const expiry = this.#renewable.earliestExpiryMillis;
    const isSoon = expiry !== null && expiry - now < warnDays * dayMillis;
    if (isSoon && now - this.#warnedAtMillis >= dayMillis) {
      this.#warnedAtMillis = now;
      const when = goTime(BigInt(expiry) * bigNanosPerMilli);
      this.#log.warn(
        `A TLS certificate ${expiry > now ? "expires" : "expired"} at ${when}: replace the file with a renewed certificate; the server loads it within a minute`,
      );
    }
  }
}
