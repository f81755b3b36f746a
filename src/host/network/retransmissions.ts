// Stops Linux from doubling a connection's retransmission timeout during an outage. A repaired
// network would otherwise stay unused for as long again as the outage lasted. The connection keeps
// its data and, after the outage, its usual settings (decision 0084).

import { exitingOnError } from "../fatal-errors.ts";
import { option, type TcpOptions } from "./tcp-options.ts";

/** Offsets in struct tcp_info. */
const infoAt = {
  retransmits: 2,
  backoff: 4,
  timeout: 8,
  lastSent: 44,
  lastAck: 56,
  rtt: 68,
  variance: 72,
};
const infoBytes = 76;
const microsPerMilli = 1000;

/**
 * The range that Linux accepts for the longest retransmission timeout. The upper end is its
 * default.
 */
const [shortestMillis, longestMillis] = [1000, 120_000];
/**
 * Linux gives up after about this long. It counts retransmissions, so it would give up early if
 * they are frequent.
 */
const giveUpMillis = 900_000;
const checkMillis = 250;
/**
 * A moving deadline closes the connection if the process stalls, so it is used only in an outage
 * that has lasted this long.
 */
const deadlineFromMillis = 8000;

interface Outage {
  readonly retransmits: number;
  /**
   * An estimate of the time since the first retransmission. If it is too low, the moving deadline
   * closes the connection.
   */
  readonly elapsedMillis: number;
  /** An interval that is long enough for the connection's round trip. */
  readonly intervalMillis: number;
}

export class Retransmissions {
  readonly #tcp: TcpOptions;
  #timer: ReturnType<typeof setInterval> | null = null;

  constructor(tcp: TcpOptions) {
    this.#tcp = tcp;
  }

  /**
   * Lasts until the peer's system acknowledges data. A peer that is only slow to read is not
   * affected.
   */
  hasten(): void {
    const tcp = this.#tcp;
    // This sends the data that could not leave the machine, for example while it had no route.
    tcp.set(option.noDelay, 1);
    const outage = this.#timer === null ? this.#outage() : null;
    if (outage === null) {
      return;
    }
    const beganMillis = performance.now() - outage.elapsedMillis;
    const usual = Int32Array.of(longestMillis);
    const isLimited =
      tcp.get(option.maxTimeout, usual) &&
      tcp.set(option.userTimeout, giveUpMillis) &&
      tcp.set(option.maxTimeout, outage.intervalMillis);
    let { retransmits } = outage;
    const check = (): void => {
      const before = retransmits;
      const elapsedMillis = performance.now() - beganMillis;
      retransmits = this.#outage()?.retransmits ?? 0;
      if (retransmits < before) {
        tcp.set(option.maxTimeout, usual[0] ?? longestMillis);
        tcp.set(option.userTimeout, 0);
        clearInterval(this.#timer ?? undefined);
        this.#timer = null;
      } else if (!isLimited && elapsedMillis >= deadlineFromMillis) {
        // Linux never sets its timer beyond the user timeout. If that has moved on when the timer
        // fires, it retransmits.
        tcp.set(option.userTimeout, elapsedMillis + outage.intervalMillis + shortestMillis);
      }
    };
    this.#timer = setInterval(exitingOnError, checkMillis, check).unref();
  }

  /** Returns null unless the connection is retransmitting after a timeout. */
  #outage(): Outage | null {
    const info = new DataView(new ArrayBuffer(infoBytes));
    const retransmits = this.#tcp.get(option.info, info) ? info.getUint8(infoAt.retransmits) : 0;
    if (retransmits === 0) {
      return null;
    }
    const millisAt = (offset: number): number => info.getUint32(offset, true) / microsPerMilli;
    const backoff = info.getUint8(infoAt.backoff);
    // Each timeout was twice the one before, so those that have expired add up to almost the
    // present one.
    const expiredShare = Math.max(0, 1 - 2 ** (1 - backoff));
    // An ICMP "unreachable" undoes a doubling (RFC 6069), so the timeout no longer shows how long
    // the outage has lasted.
    const undone = Math.max(0, retransmits - backoff);
    const roundTripMillis = millisAt(infoAt.rtt) + 4 * millisAt(infoAt.variance);
    return {
      retransmits,
      elapsedMillis: Math.max(
        millisAt(infoAt.timeout) * (expiredShare + undone) + info.getUint32(infoAt.lastSent, true),
        undone > 0 ? info.getUint32(infoAt.lastAck, true) : 0,
      ),
      intervalMillis: Math.min(Math.max(shortestMillis, 2 * roundTripMillis), longestMillis),
    };
  }
}
