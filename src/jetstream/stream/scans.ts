// Runs a stream's searches and counts. Each takes its first step at once if the turn has time, which usually finishes it. The rest take
// turns in the background, so that no turn does work in proportion to the stream.

import type { Gradual } from "../../base/gradual.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import { attemptRead } from "../store/unreadable.ts";

/** The most unfinished scans of a stream. Beyond it, a request that needs one fails; a consumer's scan is always accepted. */
const maxScans = 8192;

/** "unavailable" means that a message could not be read, or that the stream was closed. */
export type OnScanned<Result> = (result: Result | "unavailable") => void;

interface Scan {
  /** Returns true if it has ended. */
  step(): boolean;
  fail(): void;
}

export class Scans {
  /** For a stream that runs nothing in the background: every scan ends at once. */
  static immediate(): Scans {
    return new Scans(null);
  }

  readonly #work: Pick<JobQueue, "add" | "isSpent"> | null;
  /** In the order of their next steps. */
  readonly #scans: Set<Scan> = new Set();
  #isScheduled = false;
  /** Set by `failAll`. Work that pauses between its scans must then stop. */
  isEnded = false;

  constructor(work: Pick<JobQueue, "add" | "isSpent"> | null) {
    this.#work = work;
  }

  /**
   * Calls `onDone` directly after the last step, so the result is still current. Returns null if that has happened already.
   * Otherwise, disposing the result cancels the scan silently.
   */
  run<Result>(work: Gradual<Result>, onDone: OnScanned<Result>): Disposable | null {
    const cancel = (): void => {
      this.#scans.delete(scan);
      work.return(undefined as never);
    };
    const scan: Scan = {
      step: (): boolean => {
        const part = attemptRead(() => work.next());
        if (part !== "unavailable" && part.done !== true) {
          return false;
        }
        onDone(part === "unavailable" ? part : part.value);
        return true;
      },
      fail: (): void => {
        cancel();
        onDone("unavailable");
      },
    };
    const turns = this.#work;
    const mustWait = turns?.isSpent === true && this.#scans.size < maxScans;
    while (mustWait || !scan.step()) {
      if (turns !== null) {
        this.#scans.add(scan);
        this.#schedule(turns);
        return { [Symbol.dispose]: cancel };
      }
    }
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
    for (const scan of [...this.#scans]) {
      if (this.#scans.has(scan)) {
        scan.fail();
      }
    }
  }

  #schedule(work: Pick<JobQueue, "add" | "isSpent">): void {
    if (this.#isScheduled) {
      return;
    }
    this.#isScheduled = true;
    work.add("search", () => {
      // A scan that is put back is visited again by this loop.
      for (const scan of this.#scans) {
        this.#scans.delete(scan);
        if (!scan.step()) {
          this.#scans.add(scan);
        }
        if (work.isSpent) {
          break;
        }
      }
      this.#isScheduled = this.#scans.size > 0;
      return this.#isScheduled;
    });
  }
}
