// Proposes the operations that time causes: delayed wills, session expiry, and detaching the
// sessions of servers that have stopped. Every server proposes them, and the first entry takes
// effect.

import { Timer } from "../../base/timer.ts";
import type { Host } from "../../ports/host.ts";
import type { LogReader } from "./log-reader.ts";
import type { LogWriter } from "./log-writer.ts";
import { maxEntryOperations } from "./session-state.ts";
import { dueAtMillis, expiresAtMillis, type StoredSession } from "./stored-session.ts";

/**
 * The interval of `tick`, and of the heartbeats of a server that has sessions attached or wills
 * pending.
 */
export const tickMillis = 2000;
/**
 * A server is considered stopped after this many ticks without a heartbeat during which the log was
 * readable.
 */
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
  readonly #timer = new Timer();
  #armedForMillis = Number.POSITIVE_INFINITY;
  #isScanning = false;
  #isChecking = false;
  /** The default expiry for which the scan was scheduled. */
  #defaultSeconds: number | undefined;

  constructor(deps: SessionTimersDeps) {
    this.#deps = deps;
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
    this.#isScanning = true;
  }

  /** Makes sure that there is a scan at the deadline of a detached session. */
  expect(session: StoredSession): void {
    this.#scanAt(this.#dueAt(session));
  }

  /** The time that has certainly been reached. */
  get #nowMillis(): number {
    const { clock } = this.#deps;
    return Math.max(0, clock.wallMillis() - (clock.maxAheadMillis ?? 0));
  }

  /**
   * The deadline in terms of `#nowMillis`. A will follows this server's own clock, unless its entry
   * would also end the session.
   */
  #dueAt(session: StoredSession): number {
    const { clock } = this.#deps;
    const { maxAheadMillis = 0 } = clock;
    const due = dueAtMillis(session, this.#defaultSeconds);
    if (maxAheadMillis === 0 || !Number.isFinite(maxAheadMillis)) {
      return due;
    }
    const end = expiresAtMillis(session, this.#defaultSeconds);
    return end > Math.max(due, clock.wallMillis()) ? due - maxAheadMillis : due;
  }

  #scanAt(atMillis: number): void {
    const { timers } = this.#deps;
    const now = this.#nowMillis;
    const at = Math.max(atMillis, now + scanMillis);
    if (at < this.#armedForMillis && !this.#isScanning) {
      this.#armedForMillis = at;
      const waitMillis = Math.ceil(Math.min(at - now, longestWaitMillis));
      this.#timer.start(timers, waitMillis, () => this.#scan());
    }
  }

  /** Schedules the scan for the earliest deadline of all sessions. */
  expectAll(): void {
    this.#defaultSeconds = this.#deps.writer.defaultExpirySeconds;
    let earliest = Number.POSITIVE_INFINITY;
    for (const sessions of this.#withDeadlines()) {
      for (const session of sessions) {
        earliest = Math.min(earliest, this.#dueAt(session));
      }
    }
    this.#scanAt(earliest);
  }

  #withDeadlines(): ReadonlySet<StoredSession>[] {
    const { timed, withDefaultExpiry } = this.#deps.reader.state;
    return this.#defaultSeconds === undefined ? [timed] : [timed, withDefaultExpiry];
  }

  #scan(): void {
    const { writer } = this.#deps;
    const now = this.#nowMillis;
    this.#armedForMillis = Number.POSITIVE_INFINITY;
    this.#isScanning = true;
    const isDue = (session: StoredSession): boolean => this.#dueAt(session) <= now;
    const due = this.#withDeadlines()
      .values()
      .flatMap((sessions) => sessions.values().filter(isDue));
    for (const session of due.take(maxEntryOperations)) {
      writer.submit({
        operation: { kind: "due", session: session.number },
        isNeeded: () =>
          this.#withDeadlines().some((sessions) => sessions.has(session)) && isDue(session),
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

  /**
   * Applies a changed default expiry, and counts the silence of other servers. A server that cannot
   * read the log counts nothing, because it may be the isolated one.
   */
  tick(): void {
    const { reader, writer, server } = this.#deps;
    if (this.#defaultSeconds !== writer.defaultExpirySeconds) {
      this.expectAll();
    }
    // The timer is late if the clock has stepped forward.
    if (this.#armedForMillis < this.#nowMillis - tickMillis && !this.#isScanning) {
      this.#timer.stop();
      this.#scan();
    }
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
