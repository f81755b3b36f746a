// Retries removals that failed because the disk could not read the messages. Until they succeed, the stream holds more than
// it should and keeps accepting messages. An entry that could only be applied in part is applied again on this server
// alone: it is already committed, and other replicas have applied it.

import type { Timers } from "../../ports/timers.ts";
import { RetryTimer } from "../retry-timer.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { MessageDraft } from "./publish/message-draft.ts";
import type { PurgeEntry, RemoveEntry, StreamEntry } from "./stream-entry.ts";

/** The most purges, and separately the most single removals, that are queued for a retry. Further ones are not retried. */
const maxUnfinished = 10_000;

export interface LaterRemovalsDeps {
  readonly store: MessageStore;
  readonly timers: Timers;
  readonly apply: (entry: StreamEntry) => number;
  /** Enforces the limits, if this server leads the stream. */
  readonly enforce: () => void;
  /** Removes the messages from this sequence on that no consumer needs, if this server leads the stream. */
  readonly removeUnneeded: (from: number) => void;
}

export class LaterRemovals implements Disposable {
  readonly #deps: LaterRemovalsDeps;
  readonly #store: MessageStore;
  readonly #retry: RetryTimer;
  readonly #purges: PurgeEntry[] = [];
  readonly #removals: Map<number, RemoveEntry> = new Map();
  /** 0 if there is nothing to retry. */
  #unneededFrom = 0;

  constructor(deps: LaterRemovalsDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#retry = new RetryTimer(deps.timers);
  }

  /** Applies a committed entry, and remembers it if a read failed meanwhile. Returns how many messages it removed. */
  apply(entry: StreamEntry): number {
    const { failedReads } = this.#store;
    const removed = this.#deps.apply(entry);
    if (this.#store.failedReads !== failedReads) {
      this.#remember(entry);
      this.retry();
    }
    return removed;
  }

  /** A read failed while unneeded messages from this sequence on were being removed. */
  retryUnneeded(from: number): void {
    this.#unneededFrom = this.#unneededFrom === 0 ? from : Math.min(this.#unneededFrom, from);
    this.retry();
  }

  /** Every retry also enforces the limits. */
  retry(): void {
    this.#retry.again(() => this.#run());
  }

  [Symbol.dispose](): void {
    this.#retry[Symbol.dispose]();
  }

  #remember(entry: StreamEntry): void {
    if (entry.kind === "append") {
      this.#addRollup(entry);
    } else if (entry.kind === "batch") {
      for (const draft of entry.drafts) {
        this.#addRollup(draft);
      }
    } else if (entry.kind === "purge" || entry.kind === "clear") {
      this.#addPurge(entry.filter, entry.below);
    } else if (entry.kind === "remove" && this.#removals.size < maxUnfinished) {
      this.#removals.set(entry.sequence, { ...entry });
    }
  }

  #addRollup({ rollup, subject, purgesSchedule, sequence }: MessageDraft): void {
    if (rollup !== "") {
      this.#addPurge(rollup === "sub" ? subject : "", sequence);
    }
    if (purgesSchedule !== "") {
      this.#addPurge(purgesSchedule, sequence);
    }
  }

  #addPurge(filter: string, below: number): void {
    if (below > 1 && this.#purges.length < maxUnfinished) {
      this.#purges.push({ kind: "purge", filter, below, isFew: false });
    }
  }

  #run(): void {
    const store = this.#store;
    const { failedReads } = store;
    if (store.failure !== null) {
      return;
    }
    const unfinished = [...this.#purges.splice(0), ...this.#removals.values()];
    this.#removals.clear();
    for (const entry of unfinished) {
      this.apply(entry);
    }
    this.#deps.enforce();
    const from = this.#unneededFrom;
    if (from > 0) {
      this.#unneededFrom = 0;
      this.#deps.removeUnneeded(from);
    }
    if (store.failedReads === failedReads) {
      this.#retry.succeeded();
    }
  }
}
