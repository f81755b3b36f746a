// Represents the period in which this server uploads for one stream. Every wait of the uploader
// goes through it, so that none of its code runs on after the leadership has ended or the stream
// has closed.

import type { StreamCore } from "../../stream/stream-core.ts";
import type { TierEntry } from "../../stream/stream-entry.ts";

const busyLogPauseMillis = 100;

export class UploadTerm {
  isOver = false;
  readonly #stream: StreamCore;
  /** Ends the current wait. The uploader waits for one thing at a time. */
  #interrupt: (() => void) | null = null;

  constructor(stream: StreamCore) {
    this.#stream = stream;
  }

  end(): void {
    this.isOver = true;
    this.#interrupt?.();
  }

  /** Throws once the term is over, as every wait does. */
  check(): void {
    if (this.isOver) {
      throw new Error("this server no longer uploads for the stream");
    }
  }

  /** Waits for a callback that cannot be cancelled. */
  after(begin: (done: () => void) => void): Promise<void> {
    return this.until((done) => {
      begin(done);
      return undefined;
    });
  }

  /** Waits for a callback. What `begin` returns is disposed of when the wait ends. */
  async until(begin: (done: () => void) => Disposable | undefined): Promise<void> {
    const waiting = await this.acquire(begin);
    waiting?.[Symbol.dispose]();
    this.check();
  }

  /** Like `until`, but the caller disposes of the result unless the term has ended. */
  async acquire<Resource extends Disposable | undefined>(
    begin: (done: () => void) => Resource,
  ): Promise<Resource> {
    this.check();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#interrupt = resolve;
    const resource = begin(() => resolve());
    await promise;
    if (this.isOver) {
      resource?.[Symbol.dispose]();
    }
    this.check();
    return resource;
  }

  pause(millis: number): Promise<void> {
    return this.until((done) => this.#stream.timers.after(millis, done));
  }

  /**
   * Resolves to true when a quorum has confirmed the leadership, by committing an entry without an
   * effect. It may stay pending if the leadership ends.
   */
  confirm(): Promise<boolean> {
    const stream = this.#stream;
    const { refusal } = stream.committer;
    if (this.isOver || refusal === "leaving" || refusal === "replaced") {
      return Promise.resolve(false);
    }
    return new Promise((resolve) => stream.propose({ kind: "skip", next: 1 }, () => resolve(true)));
  }

  /** Resolves when the entry is applied. */
  async commit(entry: TierEntry): Promise<void> {
    const stream = this.#stream;
    // A new source's position must be known before the headers that it is read from leave the disk.
    const isReady = (): boolean =>
      stream.committer.refusal === null &&
      (entry.change === "epoch" || stream.origins.checkpoint());
    while (!isReady()) {
      await this.pause(busyLogPauseMillis);
      this.check();
    }
    await this.after((done) => stream.propose(entry, done));
  }
}
