// Applies changes to files in order, without letting a stalled disk stop the event loop. The caller
// waits briefly for each system call. If one takes longer, it and all later changes continue in the
// background (docs/decisions/0082-file-changes-wait-briefly.md).

import { constants } from "node:os";
import { DiskError } from "../../base/server-error.ts";
import type { DiskQueue, OnSynced } from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import type { CallRunner, SystemCall } from "./call-thread.ts";

/** How long the event loop waits for a system call that changes a file. */
const maxCallWaitMillis = 20;
/** The changes that wait for a stalled disk. Beyond it, the event loop waits too. */
const maxQueuedChanges = 16_384;
/** The data of the writes that wait for a stalled disk. Beyond it, the event loop waits too. */
const maxQueuedBytes = 64 * 1024 * 1024;
/**
 * The interval at which a stalled call is checked, and the time that one turn spends on the queue
 * afterwards.
 */
const [pollMillis, catchUpMillis] = [1, 4];
/**
 * A completed sync shows for this long that the device responds. It exceeds the pause between the
 * syncs of a sequential publisher's replicas.
 */
const responsiveMillis = 10;
/**
 * A lone client's sync blocks in any stall, and not only during a commit, so it needs more recent
 * evidence.
 */
const justSyncedMillis = 2;
/** After a call has blocked, none skips the thread for this long. */
const distrustMillis = 1000;

/** The queue maintains `tick` and `isJournaled`. */
interface WrittenFile {
  readonly descriptor: number;
  tick: number;
  isJournaled: boolean | null;
}

/** Yields system calls, and receives their results. Throws DiskError. */
export type Steps = Generator<SystemCall, void, number>;

interface Change {
  readonly steps: Steps;
  readonly bytes: number;
  /** True if it also runs after a failure. */
  readonly isUnconditional: boolean;
}

export class ChangeQueue implements DiskQueue {
  /**
   * The first error that its caller could not be told. Later changes may depend on that one, so
   * none of them is made.
   */
  failure: DiskError | null = null;
  freeSpace: (attempt: number, isQuota: boolean) => boolean = () => false;
  /** How often the current call has found the volume full. */
  #spaceAttempts = 0;
  readonly #runner: CallRunner;
  readonly #now: () => number;
  readonly #changes: (Change | (() => void))[] = [];
  #bytes = 0;
  /** The running call, which belongs to the first change. */
  #call: SystemCall | null = null;
  #poll: ReturnType<typeof setInterval> | undefined;
  #state: "new" | "started" | "closed" = "new";
  #onFailed: ((failure: DiskError) => void) | undefined;
  #runningSyncs = 0;
  #blockedMillis = Number.NEGATIVE_INFINITY;
  #syncedMillis = Number.NEGATIVE_INFINITY;

  constructor(runner: CallRunner, now: () => number = () => performance.now()) {
    this.#runner = runner;
    this.#now = now;
  }

  get isStarted(): boolean {
    return this.#state === "started";
  }

  get isStalled(): boolean {
    return this.#changes.length > 0;
  }

  /**
   * True if a change may skip the thread. A change blocks while the file system commits its
   * journal, which syncs cause. None is running, and the device has just responded.
   */
  get isResponsive(): boolean {
    return !this.isStarted || (this.isQuiet && this.#now() - this.#syncedMillis < responsiveMillis);
  }

  get hasJustSynced(): boolean {
    return this.#now() - this.#syncedMillis < justSyncedMillis;
  }

  /** True if no sync is running, and no call has blocked recently. */
  get isQuiet(): boolean {
    return this.#runningSyncs === 0 && this.#isTrusted;
  }

  get #isTrusted(): boolean {
    return !this.isStalled && this.#now() - this.#blockedMillis >= distrustMillis;
  }

  /**
   * Like `isResponsive`, for a write. Only a file's first write in each tick updates its time, and
   * thus the file system's journal.
   */
  mayWriteHere(file: WrittenFile): boolean {
    if (this.isResponsive) {
      return true;
    }
    file.isJournaled ??= this.#runner.mayHaveJournal(file.descriptor);
    if (!file.isJournaled) {
      return this.#isTrusted;
    }
    const previous = file.tick;
    file.tick = this.#runner.fileTimeTick();
    return this.isQuiet && file.tick === previous;
  }

  /**
   * Records the duration of a write that skipped the thread. With too many dirty pages, the kernel
   * slows a writer before it stops it.
   */
  wroteHere(millis: number): void {
    if (millis >= maxCallWaitMillis) {
      this.#blockedMillis = this.#now();
    }
  }

  start(onFailed?: (failure: DiskError) => void): void {
    this.#onFailed = onFailed;
    this.#state = this.#state === "new" ? "started" : this.#state;
  }

  close(): void {
    this.waitWhile(() => true);
    this.#state = "closed";
    this.#runner[Symbol.dispose]();
  }

  throwIfFailed(): void {
    if (this.failure !== null) {
      throw this.failure;
    }
  }

  /**
   * Makes a change, or queues it. Throws DiskError if it fails while the caller waits. `isHere`
   * makes the calls on this thread.
   */
  change(steps: Steps, isHere: boolean, bytes = 0): void {
    this.throwIfFailed();
    this.#add({ steps, bytes, isUnconditional: false }, isHere);
    if (this.isStalled) {
      this.waitWhile(() => this.#changes.length > maxQueuedChanges || this.#bytes > maxQueuedBytes);
      this.throwIfFailed();
    }
  }

  /**
   * Makes a call whose errors the caller handles. `onResult` is called before this returns, or in a
   * later turn.
   */
  call(call: SystemCall, onResult: (result: number) => void): void {
    let result: number | null = null;
    let isLate = false;
    function* steps(): Steps {
      const own = yield call;
      result = own;
      if (isLate) {
        setImmediate(exitingOnError, () => onResult(own));
      }
    }
    this.#add({ steps: steps(), bytes: 0, isUnconditional: true }, false);
    isLate = true;
    if (result !== null) {
      onResult(result);
    }
  }

  /**
   * Runs `action` after the queued changes, even if they fail. That may be within any call on the
   * disk.
   */
  inOrder(action: () => void): void {
    if (this.isStalled) {
      this.#changes.push(action);
    } else {
      action();
    }
  }

  /**
   * Starts background work after the queued changes. If they or `start` fail, `onFailed` is called
   * in a later turn.
   */
  begin(start: () => void, onFailed: OnSynced): void {
    this.inOrder(() => {
      try {
        this.throwIfFailed();
        start();
      } catch (failure) {
        const cause = diskErrorOf(failure);
        setImmediate(exitingOnError, () => onFailed(cause));
      }
    });
  }

  /**
   * Like `begin`, for work that ends when the device has responded. A direct write does not commit
   * the file system's journal.
   */
  beginSync(kind: "sync" | "direct", start: (onEnded: OnSynced) => void, onDone: OnSynced): void {
    const count = kind === "sync" ? 1 : 0;
    const onEnded: OnSynced = (failure) => {
      this.#runningSyncs -= count;
      this.#syncedMillis = this.#now();
      onDone(failure);
    };
    this.#runningSyncs += count;
    this.begin(() => start(onEnded), onEnded);
  }

  whenWritten(onDone: OnSynced): void {
    this.begin(() => setImmediate(exitingOnError, () => onDone(null)), onDone);
  }

  /** Blocks while changes are queued and the condition is true. */
  waitWhile(condition: () => boolean): void {
    while (this.isStalled && condition()) {
      this.#advanceFirst(maxCallWaitMillis);
    }
  }

  #add(change: Change, isHere: boolean): void {
    if (
      this.isStalled ||
      !this.#advance(change.steps, isHere || !this.isStarted, maxCallWaitMillis)
    ) {
      this.#changes.push(change);
      this.#bytes += change.bytes;
      this.#poll ??= setInterval(exitingOnError, pollMillis, this.#catchUp);
    }
  }

  readonly #catchUp = (): void => {
    const endMillis = this.#now() + catchUpMillis;
    let isAdvancing = true;
    while (isAdvancing && this.isStalled && this.#now() < endMillis) {
      isAdvancing = this.#advanceFirst(this.#call === null ? pollMillis : 0);
    }
    if (!this.isStalled) {
      clearInterval(this.#poll);
      this.#poll = undefined;
    }
  };

  /** Returns whether the first change has ended. */
  #advanceFirst(waitMillis: number): boolean {
    const [first] = this.#changes;
    this.#blockedMillis = this.#now();
    if (typeof first !== "object") {
      this.#changes.shift();
      first?.();
      return true;
    }
    try {
      const isSkipped = this.failure !== null && !first.isUnconditional;
      if (!(isSkipped || this.#advance(first.steps, false, waitMillis))) {
        return false;
      }
    } catch (failure) {
      const cause = diskErrorOf(failure);
      this.failure = cause;
      setImmediate(exitingOnError, () => this.#onFailed?.(cause));
    }
    this.#changes.shift();
    this.#bytes -= first.bytes;
    return true;
  }

  /** Returns false if a call is still running after `waitMillis`. */
  #advance(steps: Steps, isHere: boolean, waitMillis: number): boolean {
    let call = this.#call ?? steps.next().value;
    while (call !== undefined) {
      const result = isHere ? this.#runner.runHere(call) : this.#resultOf(call, waitMillis);
      if (result === null) {
        return false;
      }
      if (!this.#mustRepeat(call, result)) {
        this.#spaceAttempts = 0;
        call = steps.next(result).value;
      }
    }
    return true;
  }

  /** Linux releases the descriptor even if `close` fails. */
  #mustRepeat([name]: SystemCall, result: number): boolean {
    const { EINTR, ENOSPC, EDQUOT } = constants.errno;
    const isQuota = result === -EDQUOT;
    const lacksSpace = isQuota || result === -ENOSPC;
    return (
      name !== "close" &&
      (result === -EINTR || (lacksSpace && this.freeSpace(this.#spaceAttempts++, isQuota)))
    );
  }

  #resultOf(call: SystemCall, waitMillis: number): number | null {
    if (this.#call === null) {
      this.#runner.start(call);
    }
    const result = this.#runner.resultWithin(waitMillis);
    this.#call = result === null ? call : null;
    return result;
  }
}

/** Any other exception is a bug, and is thrown again. */
function diskErrorOf(failure: unknown): DiskError {
  if (failure instanceof DiskError) {
    return failure;
  }
  throw failure;
}
