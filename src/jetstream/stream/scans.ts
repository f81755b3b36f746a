// Runs a stream's searches and counts. Each takes its first step at once if the turn has time,
// which usually finishes it. The rest take turns within one job of the scheduler, so that a stream
// with thousands of them does not delay other streams.

import { atOnce, type Gradual } from "../../base/gradual.ts";
import { backgroundCause } from "../../base/load-cause.ts";
import type { LoadMeter } from "../../base/load-meter.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";

/**
 * The most unfinished scans of a stream. Beyond it, a request that needs one fails; a consumer's
 * scan is always accepted.
 */
const maxScans = 8192;

/** "unavailable" means that a message could not be read, or that the stream was closed. */
export type OnScanned<Result> = (result: Result | "unavailable") => void;

/** An unfinished scan. Disposing of it cancels it silently. */
export interface Scan extends Disposable {
  /**
   * Takes its next step out of turn, for a caller that waits for the result. Returns false once it
   * has ended.
   */
  advance(): boolean;
  /** Takes all remaining steps. */
  finish(): void;
}

type Progress = "ended" | "unfinished" | "cold";

/** An unfinished scan, as its stream sees it. */
interface Running {
  fail(): void;
  /** Takes its next step in turn. */
  step(): void;
}

export class Scans {
  /** For a stream that runs nothing in the background: every scan ends at once. */
  static immediate(): Scans {
    return new Scans(null);
  }

  readonly #work: Pick<JobQueue, "add" | "isSpent"> | null;
  readonly #meter: LoadMeter | null;
  /** Null for a store that never waits for a disk. */
  readonly #store: MessageStore | null;
  /** The scans that can take a step, in the order of their next steps. */
  readonly #ready: Set<Running> = new Set();
  /**
   * All scans, oldest first. The oldest gets every other step; in strict rotation, a burst of
   * requests would all time out together.
   */
  readonly #scans: Set<Running> = new Set();
  #isOldestNext = false;
  #isScheduled = false;
  /** Set by `failAll`. Work that pauses between its scans must then stop. */
  isEnded = false;

  constructor(
    work: Pick<JobQueue, "add" | "isSpent"> | null,
    store: MessageStore | null = null,
    meter: LoadMeter | null = null,
  ) {
    this.#meter = meter;
    this.#work = work;
    this.#store = work === null || store?.integrity === undefined ? null : store;
  }

  /**
   * Calls `onDone` directly after the last step, so the result is still current. Returns null if
   * that has happened already. With `loadsInBackground`, the scan pauses at cold records. Its steps
   * must then do nothing but search and read.
   */
  run<Result>(
    work: Gradual<Result>,
    onDone: OnScanned<Result>,
    loadsInBackground = false,
  ): Scan | null {
    const view = loadsInBackground ? this.#store?.search.stepView : undefined;
    const step = (mayWait: boolean): Progress => {
      const part = stepWith(work, view, mayWait);
      if (part !== "unavailable" && part.done !== true) {
        return view?.isCold === true ? "cold" : "unfinished";
      }
      onDone(part === "unavailable" ? part : part.value);
      return "ended";
    };
    const jobs = this.#work;
    const mustWait = jobs?.isSpent === true && this.#scans.size < maxScans;
    let progress = mustWait ? "unfinished" : step(true);
    while (jobs === null && progress !== "ended") {
      progress = step(false);
    }
    return jobs === null || progress === "ended"
      ? null
      : this.#add(jobs, work, step, onDone, progress);
  }

  /**
   * Like `run`, for work on the stream's own state. Its first step never waits, and no step does
   * once the stream is closed.
   */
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
    const scan = this.run(work, onDone, true);
    if (scan !== null && this.#scans.size > maxScans) {
      scan[Symbol.dispose]();
      onDone("unavailable");
    }
  }

  /** Ends the unfinished scans, before the store is closed or after it has failed. */
  failAll(): void {
    this.isEnded = true;
    for (const running of [...this.#scans]) {
      running.fail();
    }
  }

  #add(
    jobs: Pick<JobQueue, "add" | "isSpent">,
    work: Gradual<unknown>,
    step: (mayWait: boolean) => Progress,
    onDone: OnScanned<never>,
    first: Progress,
  ): Scan {
    let load: Disposable | null = null;
    /** A cold step without a load to wait for is repeated with blocking reads. */
    let mayWait = true;
    /** Returns false if the scan has ended, or is in the middle of a step. */
    const withdraw = (): boolean => {
      const wasWaiting = this.#ready.delete(running) || load !== null;
      load?.[Symbol.dispose]();
      load = null;
      return wasWaiting;
    };
    const onReady = (): void => {
      load = null;
      this.#ready.add(running);
      this.#schedule(jobs);
    };
    const queue = (progress: Progress): boolean => {
      if (progress === "ended") {
        this.#scans.delete(running);
        return false;
      }
      load = progress === "cold" ? (this.#store?.whenReadable(onReady) ?? null) : null;
      mayWait = progress !== "cold" || load !== null;
      if (load === null) {
        onReady();
      }
      return true;
    };
    const scan: Scan = {
      advance: (): boolean => withdraw() && queue(step(false)),
      finish: (): void => {
        while (scan.advance()) {}
      },
      [Symbol.dispose]: (): void => {
        withdraw();
        this.#scans.delete(running);
        work.return(undefined);
      },
    };
    const stepInTurn = (): boolean => withdraw() && queue(step(mayWait));
    // One job runs the scans of all clients, so each scan keeps its own cause.
    const meter = this.#meter;
    const cause = meter?.cause ?? backgroundCause;
    const running: Running = {
      step: meter === null ? stepInTurn : () => meter.charge(cause, stepInTurn),
      fail: (): void => {
        if (withdraw()) {
          scan[Symbol.dispose]();
          onDone("unavailable");
        }
      },
    };
    this.#scans.add(running);
    queue(first);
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
        const [[oldest], [next]] = [this.#scans, this.#ready];
        (this.#isOldestNext && oldest && this.#ready.has(oldest) ? oldest : next)?.step();
      } while (this.#ready.size > 0 && !work.isSpent);
      this.#isScheduled = this.#ready.size > 0;
      return this.#isScheduled;
    });
  }
}

/** Outside this call the view blocks, because other callers run searches to their end. */
export function stepWith<Result>(
  work: Gradual<Result>,
  view: MessageView | undefined,
  mayWait: boolean,
): IteratorResult<undefined, Result> | "unavailable" {
  if (view === undefined) {
    return attemptRead(() => work.next());
  }
  view.coldMode = mayWait ? "ahead" : "blocking";
  view.isCold = false;
  try {
    return attemptRead(() => work.next());
  } finally {
    view.coldMode = "blocking";
  }
}
