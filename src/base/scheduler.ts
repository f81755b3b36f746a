// Divides the time of each turn of the event loop among the work that could make it long. Jobs run
// in short steps, by priority and in rotation within a priority, and all of them draw on one
// budget.

import { assert } from "./assert.ts";
import type { Gradual } from "./gradual.ts";
import { type LoadCause, loadKind } from "./load-cause.ts";
import { LoadMeter } from "./load-meter.ts";

/**
 * The time of one turn for all priorities together. After it, each priority gets only its minimum.
 */
export const turnBudgetMillis = 8;

/**
 * The time that one priority gets in a turn. The minimum keeps it from starving, and the maximum
 * keeps a quiet turn short.
 */
interface Share {
  readonly minMillis: number;
  readonly maxMillis: number;
}

export type Priority =
  /** Timers that are due together. */
  | "timers"
  /** Raft groups that send and apply entries. */
  | "replication"
  /** Input from sockets that are usually quiet. */
  | "steady"
  /** Work that keeps a stream unavailable until it ends. */
  | "recovery"
  /** Consumers. */
  | "delivery"
  /** API, system and monitoring requests. */
  | "requests"
  /** Bursts of connects, disconnects and changes of interest. */
  | "connections"
  /** Input from busy sockets. */
  | "reading"
  /**
   * Publishers in the middle of a read. Pausing one costs a copy of its remaining input, so they
   * may use the whole turn.
   */
  | "publishing"
  /** Searches, large removals, uploads and reloads. */
  | "background";

const usualShare: Share = { minMillis: 1, maxMillis: 2 };

export const shares: Readonly<Record<Priority, Share>> = {
  timers: usualShare,
  replication: { minMillis: 3, maxMillis: 4 },
  steady: usualShare,
  recovery: { minMillis: 3, maxMillis: 6 },
  delivery: usualShare,
  requests: usualShare,
  connections: usualShare,
  reading: usualShare,
  publishing: { minMillis: 1, maxMillis: turnBudgetMillis },
  background: usualShare,
};

/** The jobs of the other priorities keep the kind of the work that queued them. */
const kinds: Readonly<Partial<Record<Priority, string>>> = {
  replication: loadKind.replication,
  delivery: loadKind.delivering,
};

/** These priorities can have jobs in every turn, so their time is sampled. */
const frequent: readonly Priority[] = [
  "replication",
  "delivery",
  "steady",
  "reading",
  "publishing",
];

/** A queue is compacted when this many finished jobs have accumulated at its front. */
const maxFinishedJobs = 1024;

/**
 * Takes about a millisecond at most, or checks `isSpent`. Returns true if work remains, and is then
 * called again in a later turn.
 */
export type Step = () => unknown;

interface TurnClock {
  monotonicMillis(): number;
}

export interface SchedulerStatus {
  readonly jobs: number;
  readonly oldest: { readonly name: string; readonly ageMillis: number } | null;
}

export class Scheduler {
  readonly clock: TurnClock;
  readonly load: LoadMeter = new LoadMeter();
  /** In the order of their priority, which is that of the fields below. */
  readonly #queues: JobQueue[] = [];
  readonly timers: JobQueue = this.#queueOf("timers");
  readonly replication: JobQueue = this.#queueOf("replication");
  readonly steady: JobQueue = this.#queueOf("steady");
  readonly recovery: JobQueue = this.#queueOf("recovery");
  readonly requests: JobQueue = this.#queueOf("requests");
  readonly connections: JobQueue = this.#queueOf("connections");
  readonly reading: JobQueue = this.#queueOf("reading");
  readonly publishing: JobQueue = this.#queueOf("publishing");
  readonly background: JobQueue = this.#queueOf("background");
  readonly #attached: Set<JobQueue> = new Set();
  readonly #loop: { endOfTurn(action: () => void): void };
  #isAwake = false;
  /** When the budget of this turn ends; Infinity until it is first used. */
  #endMillis: number = Number.POSITIVE_INFINITY;

  constructor(clock: TurnClock, loop: { endOfTurn(action: () => void): void }) {
    this.clock = clock;
    this.#loop = loop;
  }

  /**
   * Creates a queue for jobs that must run at a certain point of the turn. After `wake`, its owner
   * must call `runTurn` there.
   */
  attach(priority: Priority, wake: () => void): JobQueue {
    const queue = new JobQueue(this, priority, wake);
    this.#attached.add(queue);
    return queue;
  }

  detach(queue: JobQueue): void {
    this.#attached.delete(queue);
  }

  get status(): SchedulerStatus {
    let jobs = 0;
    let oldest: Job | null = null;
    for (const queue of [...this.#queues, ...this.#attached]) {
      for (const job of queue.waiting) {
        jobs++;
        oldest = oldest === null || job.addedMillis < oldest.addedMillis ? job : oldest;
      }
    }
    const now = this.clock.monotonicMillis();
    return { jobs, oldest: oldest && { name: oldest.name, ageMillis: now - oldest.addedMillis } };
  }

  /** Returns the end of a slice that begins now. */
  grant({ minMillis, maxMillis }: Share, now: number): number {
    if (this.#isAwake) {
      this.charge(now);
    }
    return Math.max(now + minMillis, Math.min(now + maxMillis, this.#endMillis));
  }

  /** Counts the time since then against the budget of this turn. */
  charge(sinceMillis: number): void {
    this.#wake();
    this.#endMillis = Math.min(this.#endMillis, sinceMillis + turnBudgetMillis);
  }

  #queueOf(priority: Priority): JobQueue {
    const queue = new JobQueue(this, priority, () => this.#wake());
    this.#queues.push(queue);
    return queue;
  }

  #wake(): void {
    if (!this.#isAwake) {
      this.#isAwake = true;
      this.#loop.endOfTurn(this.#runTurn);
    }
  }

  readonly #runTurn = (): void => {
    try {
      for (const queue of this.#queues) {
        if (queue.isAwake) {
          queue.runSteps();
        }
      }
    } finally {
      this.#isAwake = false;
      this.#endMillis = Number.POSITIVE_INFINITY;
      for (const queue of this.#queues) {
        if (queue.isAwake) {
          queue.endTurn();
        }
      }
    }
  };
}

/**
 * A priority's part of one turn's budget. A loop that runs at a fixed point of the turn can use one
 * without a queue. It wakes the scheduler only when it is used up, so that a short turn costs no
 * further callback.
 */
export class TimeSlice {
  readonly #scheduler: Scheduler;
  readonly #share: Share;
  #isOpen = false;
  #startMillis = 0;
  #endMillis = 0;

  constructor(scheduler: Scheduler, priority: Priority) {
    this.#scheduler = scheduler;
    this.#share = shares[priority];
  }

  /** The first read after `renew` opens the slice. */
  get isSpent(): boolean {
    const now = this.open();
    if (now < this.#endMillis) {
      return false;
    }
    this.#scheduler.charge(this.#startMillis);
    return true;
  }

  /** Ensures that the minimum remains. Other work may have taken the time since the slice began. */
  extend(): void {
    const now = this.open();
    this.#endMillis = Math.max(this.#endMillis, now + this.#share.minMillis);
  }

  renew(): void {
    this.#isOpen = false;
  }

  /** Begins the slice unless it has begun. Returns the current time. */
  open(): number {
    const now = this.#scheduler.clock.monotonicMillis();
    if (!this.#isOpen) {
      this.#isOpen = true;
      this.#startMillis = now;
      this.#endMillis = this.#scheduler.grant(this.#share, now);
    }
    return now;
  }
}

/** Disposing of a job cancels its remaining steps. */
export class Job implements Disposable {
  /**
   * A fixed text for the kind of work. It is a label in the metrics, so it must not contain the
   * names of users' objects.
   */
  readonly name: string;
  readonly addedMillis: number;
  /** The work that queued the job, to which its time is charged. */
  readonly cause: LoadCause;
  step: Step | null;

  constructor(name: string, step: Step, addedMillis: number, cause: LoadCause) {
    this.cause = cause;
    this.name = name;
    this.step = step;
    this.addedMillis = addedMillis;
  }

  [Symbol.dispose](): void {
    this.step = null;
  }
}

/** The jobs of one priority. */
export class JobQueue {
  /** Whether the queue has requested the end of this turn. Only the queue writes it. */
  isAwake = false;
  readonly #scheduler: Scheduler;
  readonly #slice: TimeSlice;
  readonly #wake: () => void;
  readonly #kind: string | undefined;
  readonly #isFrequent: boolean;
  readonly #jobs: Job[] = [];
  /** The steps of `addOnce` that are waiting. */
  readonly #merging: Set<Step> = new Set();
  /** The index of the next job to run. Earlier entries are finished. */
  #next = 0;

  constructor(scheduler: Scheduler, priority: Priority, wake: () => void) {
    this.#scheduler = scheduler;
    this.#slice = new TimeSlice(scheduler, priority);
    this.#wake = wake;
    this.#kind = kinds[priority];
    this.#isFrequent = frequent.includes(priority);
  }

  /**
   * True if this priority has no time left in this turn, so that work should be queued instead of
   * run.
   */
  get isSpent(): boolean {
    // The end of the turn renews the slice.
    this.#stayAwake();
    return this.#slice.isSpent;
  }

  get isEmpty(): boolean {
    return this.#jobs.length === 0;
  }

  get waiting(): readonly Job[] {
    return this.#jobs.slice(this.#next).filter(({ step }) => step !== null);
  }

  /**
   * Queues the step for the end of a turn, after all others of this priority. It runs at most once
   * per turn.
   */
  add(name: string, step: Step): Disposable {
    const { clock, load } = this.#scheduler;
    const job = new Job(name, step, clock.monotonicMillis(), load.cause);
    this.#jobs.push(job);
    this.#stayAwake();
    return job;
  }

  /** Like `add`, but merges with a waiting job that has the same function. */
  addOnce(name: string, step: Step): void {
    if (this.#claim(step)) {
      this.add(name, () => {
        this.#merging.delete(step);
        return step() === true && this.#claim(step);
      });
    }
  }

  /** Like `add`, but takes the first step at once if the turn has time. */
  begin(name: string, step: Step): void {
    if (this.isSpent || step() === true) {
      this.add(name, step);
    }
  }

  /**
   * Like `begin`, for a generator, which runs for as long as each turn allows. It is dropped when
   * it is no longer wanted.
   */
  run(name: string, work: Gradual<unknown>, isWanted?: () => boolean): void {
    this.begin(name, () => {
      do {
        if (isWanted?.() === false || work.next().done === true) {
          return false;
        }
      } while (!this.isSpent);
      return true;
    });
  }

  /**
   * Like `run`, but returns a promise that settles with the work's result or exception. That of
   * dropped work never settles.
   */
  resultOf<T>(name: string, work: Gradual<T>, isWanted?: () => boolean): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    function* settling(): Gradual<void> {
      try {
        resolve(yield* work);
      } catch (failure) {
        reject(failure);
      }
    }
    this.run(name, settling(), isWanted);
    return promise;
  }

  // --- for the scheduler, and for the owner of an attached queue

  /** In the last turn, every job takes a step regardless of the time. */
  runTurn(isLast = false): void {
    if (this.isAwake) {
      this.runSteps(isLast);
      this.endTurn();
    }
  }

  /** Runs at least one step. Jobs that are added meanwhile wait for the next turn. */
  runSteps(ignoresTime = false): void {
    const jobs = this.#jobs;
    const end = jobs.length;
    if (this.#next === end) {
      return;
    }
    assert(this.isAwake, "a queue has jobs but has not requested a turn");
    this.#slice.extend();
    do {
      const job = jobs[this.#next++];
      if (job !== undefined && this.#takeStep(job)) {
        jobs.push(job);
      }
    } while (this.#next < Math.min(end, jobs.length) && (ignoresTime || !this.#slice.isSpent));
  }

  /** Returns whether work remains. */
  #takeStep({ step, cause }: Job): boolean {
    if (step === null) {
      return false;
    }
    const { load } = this.#scheduler;
    const kind = this.#kind ?? cause.kind;
    const span = this.#isFrequent
      ? load.nest(kind, cause.client, cause.stream)
      : load.time(kind, cause.client, cause.stream);
    const hasMore = step() === true;
    load.end(span);
    return hasMore;
  }

  endTurn(): void {
    const jobs = this.#jobs;
    this.isAwake = false;
    this.#slice.renew();
    if (this.#next > 0 && (this.#next === jobs.length || this.#next >= maxFinishedJobs)) {
      jobs.splice(0, this.#next);
      this.#next = 0;
    }
    if (jobs.length > 0) {
      this.#stayAwake();
    }
  }

  #claim(step: Step): boolean {
    const isNew = !this.#merging.has(step);
    this.#merging.add(step);
    return isNew;
  }

  #stayAwake(): void {
    if (!this.isAwake) {
      this.isAwake = true;
      this.#wake();
    }
  }
}
