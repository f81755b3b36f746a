// Tracks peers that are known to be up although this server has no working link to them. Messages
// for them are lost, so they are reported in the log, by /healthz?details=1 and as a metric.

import type { Log } from "../ports/log.ts";
import type { Timers } from "../ports/timers.ts";

/**
 * Links are briefly missing after every restart. Only those that stay missing this long are logged.
 */
const logAfterMillis = 2000;

export interface MissingLink {
  readonly kind: "route" | "gateway";
  /** The server's name for a route, the cluster's name for a gateway. */
  readonly name: string;
  /** A full sentence for operators. */
  readonly problem: string;
}

export class MissingLinkLog implements Disposable {
  readonly #deps: { readonly timers: Timers; readonly log: Log };
  readonly #current: () => readonly MissingLink[];
  /** By name: the timer that will log the link, or null once it has been logged. */
  readonly #known: Map<string, { readonly link: MissingLink; readonly timer: Disposable | null }> =
    new Map();
  #isDisposed = false;

  constructor(
    deps: { readonly timers: Timers; readonly log: Log },
    current: () => readonly MissingLink[],
  ) {
    this.#deps = deps;
    this.#current = current;
  }

  /** Called whenever the set of missing links may have changed. */
  update(): void {
    if (this.#isDisposed) {
      return;
    }
    const { timers, log } = this.#deps;
    const missing = new Map(this.#current().map((link) => [link.name, link]));
    for (const [name, { link, timer }] of this.#known) {
      if (!missing.has(name)) {
        this.#known.delete(name);
        timer?.[Symbol.dispose]();
        if (timer === null) {
          log.notice(`The ${link.kind} to ${JSON.stringify(name)} is no longer missing`);
        }
      }
    }
    for (const [name, link] of missing) {
      const report = (): void => {
        this.#known.set(name, { link, timer: null });
        log.warn((this.#current().find((now) => now.name === name) ?? link).problem);
      };
      if (!this.#known.has(name)) {
        this.#known.set(name, { link, timer: timers.after(logAfterMillis, report) });
      }
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    for (const { timer } of this.#known.values()) {
      timer?.[Symbol.dispose]();
    }
  }
}
