// Finds the receivers that keep a publisher suspended for most of the time, and names them in the
// log and for monitoring.

import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Publisher, Receiver } from "./receiver.ts";

/** A publisher is paced if it is suspended for more than half of this period. */
const periodMillis = 10_000;
/** The minimum interval between log messages about one receiver. */
const quietMillis = 60_000;
/** The receivers that the log and monitoring name at a time for pacing their publishers. */
const maxPacingReceivers = 20;

/** A receiver that paces a publisher. Both are named by their labels in the log. */
export interface PacingReceiver {
  readonly cid: number;
  readonly receiver: string;
  readonly publisher: string;
  /** Both are "" for a route or gateway. An import can connect different accounts. */
  readonly account: string;
  readonly publisherAccount: string;
}

interface Found extends Pick<PacingReceiver, "publisher" | "publisherAccount"> {
  readonly foundAt: number;
  readonly loggedAt: number;
}

interface Period {
  readonly startedAt: number;
  totalMillis: number;
  /** The publisher's waiting time by the receiver's connection ID. */
  readonly millisByCid: Map<number, number>;
  longestMillis: number;
  longest: Receiver;
}

export class PacingReport {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #periods: WeakMap<Publisher, Period> = new WeakMap();
  readonly #found: Map<Receiver, Found> = new Map();

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  get receivers(): readonly PacingReceiver[] {
    this.#expire();
    return Array.from(
      this.#found,
      ([{ cid, label, session }, { publisher, publisherAccount }]) => ({
        cid,
        receiver: label,
        publisher,
        account: session?.account?.name ?? "",
        publisherAccount,
      }),
    );
  }

  noteWait(publisher: Publisher, receiver: Receiver, millis: number, now: number): void {
    let period = this.#periods.get(publisher);
    if (period === undefined || now - period.startedAt >= periodMillis) {
      period = {
        startedAt: now,
        totalMillis: 0,
        millisByCid: new Map(),
        longestMillis: 0,
        longest: receiver,
      };
      this.#periods.set(publisher, period);
    }
    const sum = (period.millisByCid.get(receiver.cid) ?? 0) + millis;
    period.millisByCid.set(receiver.cid, sum);
    if (sum > period.longestMillis) {
      period.longestMillis = sum;
      period.longest = receiver;
    }
    period.totalMillis += millis;
    if (period.totalMillis > periodMillis / 2) {
      this.#periods.delete(publisher);
      this.#report(publisher, period.longest, now);
    }
  }

  #report({ label: publisher, session }: Publisher, receiver: Receiver, now: number): void {
    this.#expire();
    let loggedAt = this.#found.get(receiver)?.loggedAt;
    if (loggedAt === undefined && this.#found.size >= maxPacingReceivers) {
      return;
    }
    if (loggedAt === undefined || now - loggedAt >= quietMillis) {
      loggedAt = now;
      this.#log.warn(
        `${receiver.label} - Slow receiver has stalled a publisher for most of the last 10s: ${publisher}`,
      );
    }
    const publisherAccount = session?.account?.name ?? "";
    this.#found.set(receiver, { publisher, publisherAccount, foundAt: now, loggedAt });
  }

  #expire(): void {
    const now = this.#clock.monotonicMillis();
    for (const [receiver, { foundAt }] of this.#found) {
      if (receiver.isClosed || now - foundAt >= 2 * periodMillis) {
        this.#found.delete(receiver);
      }
    }
  }
}
