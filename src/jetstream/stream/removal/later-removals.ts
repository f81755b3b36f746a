// Retries removals that failed because the disk could not read the messages. Until they succeed,
// the stream stores more than it should and keeps accepting messages. An entry that could only be
// applied in part is applied again on this server alone: it is already committed, and other
// replicas have applied it.

import { Timer } from "../../../base/timer.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { PurgeEntry, RemoveEntry, StreamEntry } from "../stream-entry.ts";

/**
 * The most purges, and separately the most single removals, that are queued for a retry. Further
 * ones are dropped, unless retention finds them again.
 */
const maxUnfinished = 10_000;

export interface LaterRemovalsDeps {
  readonly store: MessageStore;
  readonly timers: Timers;
  readonly apply: (entry: StreamEntry) => void;
  /** Whether this server leads the stream and has started it. The next two calls require that. */
  readonly isRunning: () => boolean;
  /** Enforces the limits. */
  readonly enforce: () => void;
  /** Removes the messages from this sequence on that no consumer needs. */
  readonly removeUnneeded: (from: number) => void;
}

export class LaterRemovals implements Disposable {
  readonly #deps: LaterRemovalsDeps;
  readonly #retry = new Timer();
  readonly #purges: PurgeEntry[] = [];
  readonly #removals: Map<number, RemoveEntry> = new Map();
  /** 0 if there is nothing to retry. */
  #unneededFrom = 0;

  constructor(deps: LaterRemovalsDeps) {
    this.#deps = deps;
  }

  /** Queues a removal that was interrupted by a read error. */
  add(entry: PurgeEntry | RemoveEntry): void {
    if (entry.kind === "purge") {
      if (this.#purges.length < maxUnfinished) {
        this.#purges.push(entry);
      }
    } else if (this.#removals.size < maxUnfinished) {
      this.#removals.set(entry.sequence, entry);
    } else {
      this.retryUnneeded(entry.sequence);
    }
    this.retry();
  }

  /** A read failed while unneeded messages from this sequence on were being removed. */
  retryUnneeded(from: number): void {
    this.#unneededFrom = this.#unneededFrom === 0 ? from : Math.min(this.#unneededFrom, from);
    this.retry();
  }

  /** Every retry also enforces the limits. */
  retry(): void {
    this.#retry.retry(this.#deps.timers, () => this.#run());
  }

  /** Call this when the stream starts. Its recovery may have failed to read unneeded messages. */
  resumeUnneeded(): void {
    if (this.#unneededFrom > 0) {
      this.retry();
    }
  }

  /** Call this when the stream stops. It may start again without a consumer that needs them. */
  cancelUnneeded(): void {
    this.#unneededFrom = 0;
  }

  [Symbol.dispose](): void {
    this.#retry.stop();
  }

  #run(): void {
    if (this.#deps.store.failure !== null) {
      return;
    }
    const unfinished = [...this.#purges.splice(0), ...this.#removals.values()];
    this.#removals.clear();
    for (const entry of unfinished) {
      this.#deps.apply(entry);
    }
    if (this.#deps.isRunning()) {
      this.#deps.enforce();
    }
    const from = this.#unneededFrom;
    if (from > 0 && this.#deps.isRunning()) {
      this.#unneededFrom = 0;
      this.#deps.removeUnneeded(from);
    }
    if (!this.#retry.isRunning) {
      this.#retry.succeeded();
    }
  }
}
