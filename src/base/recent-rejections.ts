// Counts the connections, messages and requests that were rejected recently, so that the diagnosis
// can report a limit while it affects clients, and no longer than that.

export type RejectionCause =
  | "descriptors"
  | "serverConnections"
  | "accountConnections"
  | "credentials"
  | "tlsHandshake"
  | "loginTimeout"
  | "permissions"
  | "subscriptions"
  | "payload"
  | "controlLine"
  /** The message is delayed rather than rejected. */
  | "rateLimit"
  | "serverStorage"
  | "serverMemory"
  | "accountStorage"
  | "streamFull"
  | "messageSize"
  | "publishBacklog"
  | "waitingPulls"
  | "pullSize"
  | "streamCount"
  | "consumerCount"
  | "reservation";

/**
 * Rejections with one cause and target, each of which followed the previous one within
 * `recentMillis`.
 */
export interface RejectionSeries {
  readonly cause: RejectionCause;
  /**
   * The name of an account or a stream, "<stream> <consumer>", or "" if the rejections concern no
   * particular one.
   */
  readonly target: string;
  count: number;
  lastMillis: number;
}

const recentMillis = 60_000;
/** Per cause. The target whose series began first is forgotten. */
const maxRejectionTargets = 1000;

export class RecentRejections {
  readonly #clock: { monotonicMillis(): number };
  readonly #series: Map<RejectionCause, Map<string, RejectionSeries>> = new Map();

  constructor(clock: { monotonicMillis(): number }) {
    this.#clock = clock;
  }

  /** A null cause is an expected rejection, and is not counted. */
  note(cause: RejectionCause | null, target = ""): void {
    if (cause === null) {
      return;
    }
    const now = this.#clock.monotonicMillis();
    const byTarget = this.#series.getOrInsertComputed(cause, () => new Map());
    const series = byTarget.get(target);
    if (series !== undefined && now - series.lastMillis <= recentMillis) {
      series.count += 1;
      series.lastMillis = now;
      return;
    }
    byTarget.delete(target);
    if (byTarget.size >= maxRejectionTargets) {
      byTarget.delete(byTarget.keys().next().value ?? "");
    }
    byTarget.set(target, { cause, target, count: 1, lastMillis: now });
  }

  current(): readonly Readonly<RejectionSeries>[] {
    const since = this.#clock.monotonicMillis() - recentMillis;
    const all = this.#series.values().flatMap((byTarget) => byTarget.values());
    return all.filter(({ lastMillis }) => lastMillis >= since).toArray();
  }
}
