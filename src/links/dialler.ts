// Dials a list of addresses until one connects. The caller owns the protocol and calls `redial`
// after a disconnect. Retries start fast and back off exponentially.

import { backoffMillis } from "../base/backoff.ts";
import type { NetworkError } from "../base/server-error.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import { hostAndPort } from "../formats/address.ts";
import type { Host } from "../ports/host.ts";
import type { DialAddress, Network, Socket, SocketHandlers } from "../ports/network.ts";
import { tlsError } from "../tls/dial-security.ts";

export const firstRetryMillis = 25;
/** The longest interval between attempts to reach a server that is expected to be there. */
export const steadyRetryMillis = 1000;
/** The longest interval with `connect_backoff`, and for addresses that are probably out of use. */
export const slowRetryMillis = 30_000;
/** The back-off reaches `steadyRetryMillis` after this many rounds. */
export const fastRounds: number = Math.ceil(Math.log2(steadyRetryMillis / firstRetryMillis));
/**
 * Only a connection that lasted this long resets the back-off, so a flapping link cannot cause a
 * busy loop.
 */
export const stableMillis = 1000;
/**
 * The timeout of the extra attempt that follows a timed-out one, for a line whose round trip
 * exceeds the usual timeout.
 */
const longDialTimeoutMillis = 10_000;
/** Each wait is shortened at random by up to this share, so that servers do not retry in step. */
const jitterShare = 0.25;

export interface DiallerDeps extends Pick<Host, "clock" | "timers" | "random"> {
  readonly network: Pick<Network, "dial">;
}

export interface DialUrl extends LinkUrl {
  /** One of the addresses that `host` resolves to. */
  readonly ip?: string;
}

export interface DialPlan {
  /** Called before each attempt. A round tries every address once, in this order. */
  addresses(): readonly DialUrl[];
  readonly dialTimeoutMillis: number;
  /** The first wait of the back-off. Defaults to `firstRetryMillis`. */
  readonly minWaitMillis?: number;
  /** The current ceiling of the back-off, given how many rounds have failed. */
  maxWaitMillis(rounds: number): number;
  /** `round` counts from 1, and restarts after a stable connection. */
  trying?(to: DialUrl, round: number): void;
  open(socket: Socket, to: DialUrl): SocketHandlers;
  failed(to: DialUrl, error: NetworkError, round: number): void;
}

const words: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connect: connection refused",
  ECONNRESET: "connect: connection reset by peer",
  EHOSTUNREACH: "connect: no route to host",
  ENETUNREACH: "connect: network is unreachable",
  ENOTFOUND: "lookup: no such host",
  ETIMEDOUT: "i/o timeout",
};

export class Dialler implements Disposable {
  readonly #deps: DiallerDeps;
  readonly #plan: DialPlan;
  #state: "idle" | "waiting" | "dialling" | "disposed" = "idle";
  /** The timer or the connection attempt in progress. */
  #pending: Disposable | null = null;
  /**
   * The attempt with the long timeout. It runs beside the rounds, so that it does not delay the
   * discovery of a healed network.
   */
  #longAttempt: Disposable | null = null;
  #longAttempts = 0;
  #rounds = 0;
  /** The exponent of the back-off. Unlike `#rounds`, it is also reset by `dialNow`. */
  #backOff = 0;
  #openedMillis: number | null = null;

  constructor(deps: DiallerDeps, plan: DialPlan) {
    this.#deps = deps;
    this.#plan = plan;
  }

  /** True while it is dialling or waiting to retry. */
  get isActive(): boolean {
    return this.#state === "waiting" || this.#state === "dialling";
  }

  /** Starts a round after the given delay, replacing any attempt in progress. */
  dial(afterMillis = 0): void {
    if (this.#state === "disposed") {
      return;
    }
    this.#pending?.[Symbol.dispose]();
    this.#pending = null;
    const start = (): void => this.#attempt(0, this.#deps.clock.monotonicMillis());
    if (afterMillis > 0) {
      this.#state = "waiting";
      this.#pending = this.#deps.timers.after(afterMillis, start);
    } else {
      start();
    }
  }

  /** Dials again after a disconnect, with back-off unless the connection was stable. */
  redial(minMillis = 0): void {
    const now = this.#deps.clock.monotonicMillis();
    if (now - (this.#openedMillis ?? now) >= stableMillis) {
      this.#rounds = 0;
      this.#backOff = 0;
    }
    this.#openedMillis = null;
    this.dial(Math.max(this.#nextWaitMillis(), minMillis));
  }

  /** The peer is known to be up: ends the current wait and restarts the back-off. */
  dialNow(): void {
    if (this.isActive) {
      this.#backOff = 0;
    }
    if (this.#state === "waiting") {
      this.dial();
    }
  }

  /** Stops dialling, and passes a connection to the plan. */
  adopt(socket: Socket, to: DialUrl): SocketHandlers {
    this.stop();
    this.#openedMillis = this.#deps.clock.monotonicMillis();
    return this.#plan.open(socket, to);
  }

  /** Cancels the attempt or wait in progress. An open connection is not affected. */
  stop(): void {
    this.#pending?.[Symbol.dispose]();
    this.#pending = null;
    this.#longAttempt?.[Symbol.dispose]();
    this.#longAttempt = null;
    if (this.#state !== "disposed") {
      this.#state = "idle";
    }
  }

  [Symbol.dispose](): void {
    this.stop();
    this.#state = "disposed";
  }

  #attempt(index: number, roundStartMillis: number): void {
    const { network, clock } = this.#deps;
    const to = this.#plan.addresses()[index];
    if (to === undefined) {
      // Time spent on connect timeouts counts towards the wait.
      const spentMillis = clock.monotonicMillis() - roundStartMillis;
      this.#rounds += 1;
      this.dial(Math.max(1, Math.round(this.#nextWaitMillis() - spentMillis)));
      return;
    }
    this.#state = "dialling";
    this.#plan.trying?.(to, this.#rounds + 1);
    this.#pending = network.dial(
      dialAddress(to, this.#plan.dialTimeoutMillis),
      (socket) => {
        this.#pending = null;
        return this.adopt(socket, to);
      },
      (error) => {
        this.#pending = null;
        this.#plan.failed(to, error, this.#rounds + 1);
        if (this.#state === "dialling" && this.#pending === null) {
          this.#attempt(index + 1, roundStartMillis);
          if (error.code === "ETIMEDOUT") {
            this.#attemptLong();
          }
        }
      },
    );
  }

  #attemptLong(): void {
    const addresses = this.#plan.addresses();
    const to = addresses[this.#longAttempts % addresses.length];
    if (to === undefined || this.#longAttempt !== null || this.#rounds === 0 || !this.isActive) {
      return;
    }
    this.#longAttempts += 1;
    this.#longAttempt = this.#deps.network.dial(
      dialAddress(to, longDialTimeoutMillis),
      (socket) => {
        this.#longAttempt = null;
        return this.adopt(socket, to);
      },
      () => {
        this.#longAttempt = null;
      },
    );
  }

  #nextWaitMillis(): number {
    const { minWaitMillis = firstRetryMillis } = this.#plan;
    const maxMillis = this.#plan.maxWaitMillis(this.#backOff);
    const wait = backoffMillis(minWaitMillis, maxMillis, Math.min(this.#backOff++, 16));
    return Math.max(1, wait - this.#deps.random.below(Math.max(1, Math.floor(wait * jitterShare))));
  }
}

function dialAddress({ host, port, ip }: DialUrl, timeoutMillis: number): DialAddress {
  return { host, port, timeoutMillis, ...(ip === undefined ? {} : { ip }) };
}

/** Formats a failure to dial another server with the wording found in nats-server logs. */
export function dialError(to: LinkUrl, { code, message }: NetworkError): string {
  if (code === tlsError) {
    return message;
  }
  return `dial tcp ${hostAndPort(to)}: ${words[code] ?? message}`;
}
