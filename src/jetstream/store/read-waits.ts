// Repeats reads that were "unavailable". Background work waits for as long as it takes, and a
// client's request for a limited time.

import { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import type { MessageStore } from "./message-store.ts";
import type { MessageView } from "./message-view.ts";

/**
 * How long a get waits for its download. Clients give up after five seconds by default, and should
 * receive the error before that.
 */
export const maxGetWaitMillis = 4000;
/** The most requests per stream that wait for downloads. Further ones fail at once. */
const maxWaitingRequests = 8192;

type Readable = Pick<MessageStore, "whenReadable">;

/** Repeats a read when its download has ended, or with backoff if the store is not downloading. */
export class ReadRetry implements Disposable {
  readonly #timers: Timers;
  readonly #timer = new Timer();
  #download: Disposable | null = null;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /**
   * False while waiting for a download, because reading again is then harmless, and may find that
   * the message was removed.
   */
  get isBackingOff(): boolean {
    return this.#timer.isRunning;
  }

  /** Call it directly after the read that failed. It replaces an earlier wait for a download. */
  again(store: Readable, action: () => void): void {
    const former = this.#download;
    this.#download = store.whenReadable(action);
    former?.[Symbol.dispose]();
    if (this.#download === null) {
      this.later(action);
    }
  }

  /** Retries with backoff, unless such a retry is already scheduled. */
  later(action: () => void): void {
    this.#timer.retry(this.#timers, action);
  }

  succeeded(): void {
    this.#timer.succeeded();
  }

  /** Cancels the wait. The object can be used again afterwards. */
  [Symbol.dispose](): void {
    this.#timer.stop();
    this.#download?.[Symbol.dispose]();
    this.#download = null;
  }
}

/**
 * Whether a read into this view was "unavailable" because the object that contains the message is
 * missing or corrupt.
 */
export function isInDamagedObject({ tier }: MessageStore, { sequence }: MessageView): boolean {
  return (tier?.reads.damaged ?? []).some(
    ({ object }) => sequence >= object.firstSequence && sequence <= object.lastSequence,
  );
}

const waitingRequests: WeakMap<Readable, number> = new WeakMap();

export interface DownloadWaitDeps {
  readonly store: Readable;
  readonly timers: Timers;
  readonly maxWaitMillis: number;
  /** Called if the download fails to arrive in time, or if there is none to wait for. */
  readonly onFailed: () => void;
}

/**
 * Call it directly after a read was "unavailable". It calls `attempt` after each download, until
 * that returns true to say that the request no longer waits. Disposing the result ends the wait
 * silently.
 */
export function awaitDownload(deps: DownloadWaitDeps, attempt: () => boolean): Disposable | null {
  const { store, timers, maxWaitMillis, onFailed } = deps;
  const count = (change: number): number => {
    const waiting = (waitingRequests.get(store) ?? 0) + change;
    waitingRequests.set(store, waiting);
    return waiting;
  };
  const onReadable = (): void => {
    const isDone = attempt();
    download = isDone || wait.disposed ? null : store.whenReadable(onReadable);
    if (download === null) {
      end(!isDone);
    }
  };
  let download = count(0) < maxWaitingRequests ? store.whenReadable(onReadable) : null;
  if (download === null) {
    onFailed();
    return null;
  }
  const wait = new DisposableStack();
  const end = (hasFailed: boolean): void => {
    const isReported = hasFailed && !wait.disposed;
    wait.dispose();
    if (isReported) {
      onFailed();
    }
  };
  count(1);
  wait.use(timers.after(maxWaitMillis, () => end(true)));
  wait.defer(() => {
    count(-1);
    download?.[Symbol.dispose]();
  });
  return wait;
}
