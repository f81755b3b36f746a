// Logs the largest cause of the load while the event loop is saturated. It has no timer, and loads
// the check only when the loop has been busy.

import type { LoadPeriod } from "../base/load-history.ts";
import type { ServerView } from "../monitor/server-view.ts";
import type { Host } from "../ports/host.ts";
import { loadLoadChecks } from "./on-demand.ts";

const quietMillis = 60_000;
/** The check runs after a period with this much work. */
const busyPeriodMillis = 800;

export class SaturationLog implements Disposable {
  readonly #host: Pick<Host, "clock" | "timers" | "log">;
  readonly #view: ServerView;
  #quietUntilMillis = 0;
  #job: Disposable | null = null;

  constructor(host: Pick<Host, "clock" | "timers" | "log">, view: ServerView) {
    this.#host = host;
    this.#view = view;
    host.timers.scheduler.load.listeners.add(this.#onPeriod);
  }

  [Symbol.dispose](): void {
    this.#host.timers.scheduler.load.listeners.delete(this.#onPeriod);
    this.#job?.[Symbol.dispose]();
  }

  readonly #onPeriod = ({ measuredMillis, cpuMillis }: LoadPeriod): void => {
    const { clock, timers } = this.#host;
    const isBusy = Math.max(measuredMillis, cpuMillis) >= busyPeriodMillis;
    if (isBusy && clock.monotonicMillis() >= this.#quietUntilMillis) {
      this.#job ??= timers.scheduler.background.add("load check", () => this.#check());
    }
  };

  #check(): void {
    const { clock, log } = this.#host;
    // Recovery uses the whole loop on purpose.
    const isReady = this.#view.notReady() === null;
    const finding = isReady ? loadLoadChecks().checkSaturation(this.#view) : null;
    this.#job = null;
    if (finding !== null) {
      this.#quietUntilMillis = clock.monotonicMillis() + quietMillis;
      log.warn(`Server saturated: ${finding.problem}`);
    }
  }
}
