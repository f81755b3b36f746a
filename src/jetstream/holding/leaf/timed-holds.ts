// Keeps the holds of streams whose next leader may be across a leaf node link. Its notice may never arrive, so each hold ends by itself.

import type { InternalClient } from "../../../broker/internal-client.ts";
import type { HoldingDeps } from "../holding-deps.ts";
import { maxHoldMillis, StreamHold, type StreamHoldDeps } from "../stream-hold.ts";

/** Without a notice of the next leader, the messages are forwarded anyway, and those that find no receiver are refused this much later. */
const lastAttemptMillis = 500;

interface Gates extends Pick<StreamHoldDeps, "stream" | "key" | "skipsPulls" | "skips"> {
  readonly account: string;
}

interface Entry<Cause> {
  readonly gates: Gates;
  readonly hold: StreamHold;
  readonly cause: Cause;
  timer: Disposable;
}

/** A `Cause` is the caller's state for one request to hold. A later request for the same stream replaces it. */
export class TimedHolds<Cause> implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #total: { bytes: number };
  readonly #onOver: ((cause: Cause) => void) | undefined;
  readonly #entries: Map<string, Entry<Cause>> = new Map();
  #subjects = 0;

  /** `total` is shared by all holds of this server. `onOver` is called when a cause is replaced, forwarded or ended, possibly twice. */
  constructor(deps: HoldingDeps, total: { bytes: number }, onOver?: (cause: Cause) => void) {
    this.#deps = deps;
    this.#total = total;
    this.#onOver = onOver;
  }

  /** The subjects of all held streams, and one more for each stream. */
  get subjects(): number {
    return this.#subjects;
  }

  causeOf(id: string): Cause | undefined {
    return this.#entries.get(id)?.cause;
  }

  /** An open hold keeps its gates, and its time limit starts again. Returns null if this server does not have the account. */
  hold(id: string, gates: Gates, cause: Cause): StreamHold | null {
    const { timers } = this.#deps;
    const earlier = this.#entries.get(id);
    const hold = earlier?.hold ?? this.#open(id, gates);
    if (hold === null) {
      return null;
    }
    if (earlier !== undefined) {
      earlier.timer[Symbol.dispose]();
      this.#onOver?.(earlier.cause);
    }
    const timer = timers.after(maxHoldMillis, () => {
      this.forward(id, cause);
      entry.timer = timers.after(lastAttemptMillis, () => this.#end(id));
    });
    const entry: Entry<Cause> = { gates: earlier?.gates ?? gates, hold, cause, timer };
    this.#entries.set(id, entry);
    hold.hold();
    return hold;
  }

  /** Does nothing if another cause has replaced this one. */
  forward(id: string, cause: Cause | undefined): void {
    const entry = this.#entries.get(id);
    if (entry !== undefined && entry.cause === cause) {
      this.#onOver?.(entry.cause);
      entry.hold.forward();
    }
  }

  #open(id: string, gates: Gates): StreamHold | null {
    const client = this.#deps.clientOf(gates.account);
    if (client === null) {
      return null;
    }
    this.#subjects += gates.stream.subjects.length + 1;
    return new StreamHold({
      ...this.#deps,
      ...gates,
      client,
      // The followers continue to serve direct gets.
      stream: { ...gates.stream, allowsDirect: false },
      isReopening: false,
      total: this.#total,
      onPullRefused: () => undefined,
      onEnded: () => this.#end(id),
    });
  }

  #end(id: string): void {
    const entry = this.#entries.get(id);
    if (entry !== undefined) {
      this.#entries.delete(id);
      this.#subjects -= entry.gates.stream.subjects.length + 1;
      entry.timer[Symbol.dispose]();
      this.#onOver?.(entry.cause);
      entry.hold.abandon();
    }
  }

  /** Call before the account is closed. */
  dropAccount(name: string, client: InternalClient): void {
    for (const [id, { gates, hold }] of this.#entries) {
      gates.account === name ? this.#end(id) : hold.dropFrom(client.account);
    }
  }

  [Symbol.dispose](): void {
    for (const id of this.#entries.keys()) {
      this.#end(id);
    }
  }
}
