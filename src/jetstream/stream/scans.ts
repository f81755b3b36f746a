// Runs a stream's searches and counts. Each takes its first step at once if the turn has time, which usually finishes it. The rest take
// turns within one job of the scheduler, so that a stream with thousands of them does not delay other streams.

import { atOnce, type Gradual } from "../../base/gradual.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import { attemptRead } from "../store/unreadable.ts";

/** The most unfinished scans of a stream. Beyond it, a request that needs one fails; a consumer's scan is always accepted. */
const maxScans = 8192;

/** "unavailable" means that a message could not be read, or that the stream was closed. */
export type OnScanned<Result> = (result: Result | "unavailable") => void;

/** An unfinished scan. Disposing of it cancels it silently. */
export interface Scan extends Disposable {
  /** Takes its next step out of turn, for a caller that waits for the result. Returns false once it has ended. */
  advance(): boolean;
  /** Takes all remaining steps. */
  finish(): void;
}

export class Scans {
  /** For a stream that runs nothing in the background: every scan ends at once. */
  static immediate(): Scans {
    return new Scans(null);
  }

  readonly #work: Pick<JobQueue, "add" | "isSpent"> | null;
  /** In the order of their next steps, each with its `onDone`. */
  readonly #scans: Map<Scan, OnScanned<never>> = new Map();
  /** The same scans, oldest first. The oldest gets every other step; in strict rotation, a burst of requests would all time out together. */
  readonly #byAge: Set<Scan> = new Set();
  #isOldestNext = false;
  #isScheduled = false;
  /** Set by `failAll`. Work that pauses between its scans must then stop. */
  isEnded = false;

  constructor(work: Pick<JobQueue, "add" | "isSpent"> | null) {
    this.#work = work;
  }

  /** Calls `onDone` directly after the last step, so the result is still current. Returns null if that has happened already. */
  run<Result>(work: Gradual<Result>, onDone: OnScanned<Result>): Scan | null {
    const step = (): boolean => {
      const part = attemptRead(() => work.next());
      if (part !== "unavailable" && part.done !== true) {
        return true;
      }
      onDone(part === "unavailable" ? part : part.value);
      return false;
    };
    const jobs = this.#work;
    const mustWait = jobs?.isSpent === true && this.#scans.size < maxScans;
    while (mustWait || step()) {
      if (jobs !== null) {
        this.#schedule(jobs);
        return this.#add(work, step, onDone);
      }
    }
    return null;
  }

  /** Like `run`, for work on the stream's own state. Its first step never waits, and no step does once the stream is closed. */
  runNow<Result>(work: Gradual<Result>, onDone: OnScanned<Result>): Scan | null {
    const first = work.next();
    if (first.done !== true && !this.isEnded) {
      return this.run(work, onDone);
    }
    onDone(first.done === true ? first.value : atOnce(work));
    return null;
  }

  /** Like `run`, for a client's request, which fails if too many scans are unfinished. */
  request<Result>(work: Gradual<Result>, onDone: OnScanned<Result>): void {
    const scan = this.run(work, onDone);
    if (scan !== null && this.#scans.size > maxScans) {
      scan[Symbol.dispose]();
      onDone("unavailable");
    }
  }

  /** Ends the unfinished scans, before the store is closed or after it has failed. */
  failAll(): void {
    this.isEnded = true;
    for (const [scan, onDone] of [...this.#scans]) {
      if (this.#scans.has(scan)) {
        scan[Symbol.dispose]();
        onDone("unavailable");
      }
    }
  }

  #add(work: Gradual<unknown>, step: () => boolean, onDone: OnScanned<never>): Scan {
    const scans = this.#scans;
    const scan: Scan = {
      advance: (): boolean => {
        const isUnfinished = scans.delete(scan) && step();
        if (isUnfinished) {
          scans.set(scan, onDone);
        } else {
          this.#byAge.delete(scan);
        }
        return isUnfinished;
      },
      finish: (): void => {
        while (scan.advance()) {}
      },
      [Symbol.dispose]: (): void => {
        scans.delete(scan);
        this.#byAge.delete(scan);
        work.return(undefined);
      },
    };
    scans.set(scan, onDone);
    this.#byAge.add(scan);
    return scan;
  }

  #schedule(work: Pick<JobQueue, "add" | "isSpent">): void {
    if (this.#isScheduled) {
      return;
    }
    this.#isScheduled = true;
    work.add("search", () => {
      do {
        this.#isOldestNext = !this.#isOldestNext;
        const [scan] = this.#isOldestNext ? this.#byAge : this.#scans.keys();
        scan?.advance();
      } while (this.#scans.size > 0 && !work.isSpent);
      this.#isScheduled = this.#scans.size > 0;
      return this.#isScheduled;
    });
  }
}
