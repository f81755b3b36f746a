// Adds up the event loop's busy time by kind of work and by account, and produces its metrics.

import type { LoadPeriod } from "../../base/load-history.ts";
import type { LoadMeter } from "../../base/load-meter.ts";
import { millisPerSecond } from "../../base/time-units.ts";
import { labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

type Total = readonly [name: string, millis: number];

export class LoadTotals implements Disposable {
  readonly #meter: LoadMeter;
  readonly #serverId: string;
  readonly #byKind: Map<string, number> = new Map();
  readonly #byAccount: Map<string, number> = new Map();

  constructor(meter: LoadMeter, serverId: string) {
    this.#meter = meter;
    this.#serverId = serverId;
    meter.listeners.add(this.#add);
  }

  *metrics(scrape: Scrape): Generator<string> {
    const { view, exposition, serverLabel, options } = scrape;
    const help = "Share of the last ten seconds for which the event loop was busy";
    yield scrape.single("midge_event_loop_busy_ratio", help, view.load().busy);
    const seconds = ([, millis]: Total): number => millis / millisPerSecond;
    yield* exposition.table<Total>(
      "midge_",
      { busy_seconds: ["Busy time of the event loop, by kind of work", seconds, "counter"] },
      [...this.#byKind],
      ([kind]) => `${serverLabel},${labelled({ kind })}`,
    );
    if (options.accounts) {
      yield* exposition.table<Total>(
        "midge_account_",
        { busy_seconds: ["Busy time of the event loop, by account", seconds, "counter"] },
        scrape.limited("busy_accounts", this.#accounts(scrape)),
        ([account]) => `${serverLabel},${scrape.accountLabels(account)}`,
      );
    }
  }

  [Symbol.dispose](): void {
    this.#meter.listeners.delete(this.#add);
  }

  /** Forgets the accounts that no longer exist. The busiest come first, for the limit on rows. */
  #accounts({ view }: Scrape): readonly Total[] {
    const existing = new Set(view.accountNames());
    for (const account of this.#byAccount.keys()) {
      if (!existing.has(account)) {
        this.#byAccount.delete(account);
      }
    }
    return [...this.#byAccount].sort(([, a], [, b]) => b - a);
  }

  readonly #add = ({ kinds, cpuMillis, measuredMillis }: LoadPeriod): void => {
    for (const { serverId, account, kind, millis } of kinds) {
      increase(this.#byKind, kind, millis);
      if (serverId === this.#serverId) {
        increase(this.#byAccount, account, millis);
      }
    }
    increase(this.#byKind, "unattributed", Math.max(0, cpuMillis - measuredMillis));
  };
}

function increase(totals: Map<string, number>, name: string, millis: number): void {
  totals.set(name, (totals.get(name) ?? 0) + millis);
}
