// Proposes the operations that time causes: delayed wills, session expiry, and detaching the sessions of servers that have stopped.
// Every server proposes them, and the first entry takes effect.

import type { Host } from "../../ports/host.ts";
import type { LogReader } from "./log-reader.ts";
import type { LogWriter } from "./log-writer.ts";
import { maxEntryOperations } from "./session-state.ts";
import { dueAtMillis } from "./stored-session.ts";

/** The interval of `tick`, and of the heartbeats of a server that has sessions attached or wills pending. */
export const tickMillis = 2000;
/** A server is considered stopped after this many ticks without a heartbeat during which the log was readable. */
const silentTicks = 5;
/** Deadlines are looked up by a scan, which is repeated no sooner than this. */
const scanMillis = 100;
const longestWaitMillis = 60 * 60 * 1000;

export interface SessionTimersDeps extends Pick<Host, "clock" | "timers"> {
  readonly reader: LogReader;
  readonly writer: LogWriter;
  readonly server: string;
}

export class SessionTimers implements Disposable {
  readonly #deps: SessionTimersDeps;
  /** For each other server with attached sessions, the ticks since its last heartbeat. */
  #silence: Map<string, number> = new Map();
  #timer: Disposable | null = null;
  #armedForMillis = Number.POSITIVE_INFINITY;
  #isScanning = false;
  #isChecking = false;

  constructor(deps: SessionTimersDeps) {
    this.#deps = deps;
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#isScanning = true;
  }

  /** Makes sure that there is a scan at this wall time. */
  expect(atMillis: number): void {
    const { clock, timers } = this.#deps;
    const now = clock.wallMillis();
    const at = Math.max(atMillis, now + scanMillis);
    if (at < this.#armedForMillis && !this.#isScanning) {
      this.#timer?.[Symbol.dispose]();
      this.#armedForMillis = at;
      this.#timer = timers.after(Math.ceil(Math.min(at - now, longestWaitMillis)), () =>
        this.#scan(),
      );
    }
  }

  /** Schedules the scan for the earliest deadline of all sessions. */
  expectAll(): void {
    this.expect(
      this.#deps.reader.state.timed
        .values()
        .reduce(
          (earliest, session) => Math.min(earliest, dueAtMillis(session)),
          Number.POSITIVE_INFINITY,
        ),
    );
  }

  #scan(): void {
    const { clock, reader, writer } = this.#deps;
    const now = clock.wallMillis();
    this.#armedForMillis = Number.POSITIVE_INFINITY;
    this.#isScanning = true;
    const due = reader.state.timed.values().filter((session) => dueAtMillis(session) <= now);
    for (const session of due.take(maxEntryOperations)) {
      writer.submit({
        operation: { kind: "due", session: session.number },
        isNeeded: () => reader.state.timed.has(session) && dueAtMillis(session) <= now,
      });
    }
    const onDone = (): void => {
      this.#isScanning = false;
      this.expectAll();
    };
    writer.submit({ operation: null, onDone });
  }

  onHeartbeat(server: string): void {
    this.#silence.delete(server);
  }

  /** Counts the silence of other servers. A server that cannot read the log counts nothing, because it may be the isolated one. */
  tick(): void {
    const { reader, writer, server } = this.#deps;
    const others = (): string[] =>
      [...reader.state.activeServers].filter((owner) => owner !== server);
    if (this.#isChecking || others().length === 0) {
      return;
    }
    this.#isChecking = true;
    const onDone = (): void => {
      this.#isChecking = false;
      this.#silence = new Map(
        others().map((owner) => [owner, (this.#silence.get(owner) ?? 0) + 1]),
      );
      for (const [owner, ticks] of this.#silence) {
        if (ticks > silentTicks) {
          writer.submit({ operation: { kind: "abandon", server: owner } });
        }
      }
    };
    writer.submit({ operation: null, onDone });
  }
}
