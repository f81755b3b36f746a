// Passes the outcome of a reload from the server to the command that has sent SIGHUP. The server
// numbers the signals, so that the command never takes the outcome of an earlier one for its own.

import { millisPerSecond } from "../base/time-units.ts";
import type { Timers } from "../ports/timers.ts";

/** systemd waits 90 seconds for a reload command. */
export const maxReloadWaitMillis = 60_000;
const pollMillis = 20;

interface Report {
  /** The number of signals so far. */
  readonly received: number;
  /** The number of the latest signal whose reload has ended. */
  readonly finished: number;
  /** The reason why that reload was rejected, or null. */
  readonly error: string | null;
}

export class ReloadReporter {
  readonly #write: (line: string) => void;
  #report: Report = { received: 0, finished: 0, error: null };

  constructor(write: (line: string) => void) {
    this.#write = write;
    this.#update({});
  }

  /** Call this for each signal. Returns the function that takes its outcome. */
  begin(): (error: string | null) => void {
    const number = this.#report.received + 1;
    this.#update({ received: number });
    return (error) => {
      if (number > this.#report.finished) {
        this.#update({ finished: number, error });
      }
    };
  }

  #update(changes: Partial<Report>): void {
    this.#report = { ...this.#report, ...changes };
    this.#write(JSON.stringify(this.#report));
  }
}

/** Returns null for a line that is just being replaced. */
function reportOf(line: string | null): Report | null {
  try {
    return JSON.parse(line ?? "");
  } catch {
    return null;
  }
}

/**
 * Call this before the signal is sent, and its result afterwards. That resolves to null if the
 * reload has succeeded, and otherwise to the message. Returns null if the report is not readable.
 */
export function watchReload(
  read: () => string | null,
  timers: Pick<Timers, "after">,
): (() => Promise<string | null>) | null {
  const before = reportOf(read()) ?? reportOf(read());
  if (before === null) {
    return null;
  }
  return async () => {
    for (let waited = 0; waited < maxReloadWaitMillis; waited += pollMillis) {
      const line = read();
      if (line === null) {
        return "the server exited before it confirmed the reload";
      }
      const report = reportOf(line);
      if (report !== null && report.finished > before.received) {
        return report.error && `the reload was rejected, and nothing has changed: ${report.error}`;
      }
      await new Promise<void>((resolve) => timers.after(pollMillis, resolve));
    }
    return `the server has not confirmed the reload within ${maxReloadWaitMillis / millisPerSecond} s: see its log`;
  };
}
