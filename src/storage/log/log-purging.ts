// Removes the records of a complete purge from a log's files. The purge itself deletes all segments
// but the active one. That one is finished after a delay, so that frequent purges share the cost,
// and is rewritten if no purge has emptied it after another delay. Meanwhile an empty file records
// the unfinished work for the next start.

import { backoffMillis } from "../../base/backoff.ts";
import { failureOf } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { Segment } from "../segment/segment.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { LogCompaction } from "./log-compaction.ts";
import type { LogDeps } from "./log-deps.ts";
import type { LogOwner } from "./log-owner.ts";

/** The delay before a segment with purged records is finished, and before it is rewritten. */
const purgedDelayMillis = 10_000;
/** The first pause between two checks of whether the records are gone. */
const firstCheckMillis = 1000;
const markerName = "purged";

export interface PurgingLog {
  readonly list: SegmentList;
  readonly directory: string;
  readonly compaction: LogCompaction;
  /** Appends nothing more to this segment. */
  finish(segment: Segment): void;
  dropHead(): void;
  /** Fails the log after an exception. */
  failAfter(error: unknown): void;
}

export class LogPurging {
  /** True if the marker file must be created with the next batch. */
  needsMarker = false;
  readonly #deps: LogDeps;
  readonly #log: PurgingLog;
  readonly #owner: Pick<LogOwner, "onErasing" | "whenSynced">;
  readonly #timer = new Timer();
  /** The records below this sequence are gone, or will be. */
  #below = 0;
  #isPending = false;

  constructor(deps: LogDeps, log: PurgingLog, owner: Pick<LogOwner, "onErasing" | "whenSynced">) {
    this.#deps = deps;
    this.#log = log;
    this.#owner = owner;
  }

  /** Continues the work of an earlier process. All messages below `first` are removed. */
  resume(first: number): void {
    if (this.#deps.disk.exists(this.#markerPath)) {
      this.#below = first;
      this.#isPending = true;
      this.#after(firstCheckMillis, () => this.#begin(firstCheckMillis));
    }
  }

  /** The removal of all messages below `below` must be among the log's changes so far. */
  want(below: number): void {
    if (below <= this.#below) {
      return;
    }
    this.#below = below;
    if (!this.#isPending) {
      this.#isPending = true;
      this.needsMarker = true;
      this.#after(purgedDelayMillis, () => this.#begin(purgedDelayMillis));
    }
  }

  /**
   * The caller syncs the directory. A failure is ignored, because a purge must free a full disk.
   */
  writeMarker(): void {
    const { files } = this.#deps;
    this.needsMarker = false;
    failureOf(() => {
      files.file(this.#markerPath, "create");
      files.close(this.#markerPath);
    });
  }

  close(): void {
    this.#isPending = false;
    this.#timer.close();
  }

  get #markerPath(): string {
    return `${this.#log.directory}/${markerName}`;
  }

  #after(millis: number, work: () => void): void {
    this.#timer.start(this.#deps.timers, millis, () => {
      try {
        work();
      } catch (error) {
        this.#log.failAfter(error);
      }
    });
  }

  #withPurged(below: number): readonly Segment[] {
    const { segments } = this.#log.list;
    return segments.filter((one) => Math.max(one.firstSequence, one.compactedBelow) < below);
  }

  #begin(rewriteMillis: number): void {
    const [log, below] = [this.#log, this.#below];
    const { last } = log.list;
    if (last !== undefined && this.#withPurged(below).includes(last)) {
      log.finish(last);
    }
    log.dropHead();
    this.#after(rewriteMillis, () => this.#check(below, 0));
  }

  /** Each check also syncs the log, which deletions and rewrites of segments wait for. */
  #check(below: number, checks: number): void {
    const log = this.#log;
    log.dropHead();
    const left = this.#withPurged(below);
    for (const segment of left) {
      log.compaction.want(segment);
    }
    this.#owner.onErasing();
    const isDone = left.length === 0 && !log.compaction.mayHaveCopy(null);
    const checkAgain = (): void =>
      this.#after(backoffMillis(firstCheckMillis, purgedDelayMillis, checks), () =>
        this.#check(below, checks + 1),
      );
    this.#owner.whenSynced(() => {
      if (!(isDone && this.#isPending)) {
        checkAgain();
      } else if (this.#below > below) {
        this.#end(below);
      } else {
        // A power failure would bring a deleted segment back until its directory is synced.
        this.#deps.directories.sync(log.directory, (failure) =>
          failure === null ? this.#end(below) : checkAgain(),
        );
      }
    });
  }

  #end(below: number): void {
    if (this.#below > below) {
      this.#after(0, () => this.#begin(purgedDelayMillis));
    } else if (this.#isPending) {
      this.#isPending = false;
      this.needsMarker = false;
      // A marker that stays only repeats the work at the next start.
      failureOf(() => this.#deps.disk.remove(this.#markerPath));
    }
  }
}
