// Makes the changes of a store's tier durable, in rounds. A round takes the changes so far, waits
// until the log has synced all that they depend on, writes the new index files, appends to the
// catalog, and only then deletes the files that have become obsolete.

import { assert } from "../../../base/assert.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import type { RemoteHead } from "../../../storage/log/log-compaction.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { Segment } from "../../../storage/segment/segment.ts";
import type { MessageIndex } from "../../store/index/message-index.ts";
import type { RemoteObject } from "../../store/store-tier.ts";
import type { RemoteMessages } from "./remote-messages.ts";
import type { CatalogEntry, TierCatalog } from "./tier-catalog.ts";

export interface TierSavingDeps {
  readonly deps: LogDeps;
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly remote: RemoteMessages;
  readonly catalog: TierCatalog;
  readonly pendingErasures: SequenceSet;
  readonly lastErasedSequence: () => number | null;
  readonly firstSegment: number;
  /** Calls back when the log's changes so far are synced, unless the log fails first. */
  readonly whenLogSynced: (onSynced: () => void) => void;
}

export class TierSaving implements RemoteHead {
  /** The first local sequence according to the durable catalog. */
  savedFirstLocal: number;
  readonly #deps: TierSavingDeps;
  readonly #waiting: TicketQueue<(isSaved: boolean) => void> = new TicketQueue();
  /** Changes are numbered: the latest, the latest durable one, and the latest `adopted` call. */
  #changed = 0;
  #saved = 0;
  #adopted = 0;
  #firstSegment: number;
  /** The catalog records all removals up to this sequence, except those still in `#removed`. */
  #listedUpTo = 0;
  #removed: SequenceSet = new SequenceSet();
  #forgotten: RemoteObject[] = [];
  /** Segments that have left the log, and whose files are not deleted yet. */
  readonly #evicted: Segment[] = [];
  #running: Promise<void> | null = null;
  #wake: () => void = () => {};

  constructor(deps: TierSavingDeps) {
    this.#deps = deps;
    this.#firstSegment = deps.firstSegment;
    this.savedFirstLocal = deps.remote.firstLocalSequence;
  }

  get firstLocal(): number {
    return this.#deps.remote.firstLocalSequence;
  }

  /**
   * False while the store has given up local messages that the durable catalog still expects in the
   * segments.
   */
  get isLogExact(): boolean {
    const { firstLocalSequence } = this.#deps.remote;
    return this.#evicted.length === 0 && this.savedFirstLocal === firstLocalSequence;
  }

  /** Records a change, takes a log ticket for it, and starts saving unless a round is running. */
  changed(): void {
    const { log } = this.#deps;
    if (log.failure === null) {
      log.touch(null);
      this.#changed++;
      this.#running ??= this.#run();
    }
  }

  /**
   * Like `changed`, for an object with messages that the log lacks. The log is blocked until the
   * catalog has the object; otherwise a crash could leave its sequences skipped, so that the
   * messages look removed.
   */
  adopted(): void {
    this.#deps.log.isBlocked = true;
    this.changed();
    this.#adopted = this.#changed;
    this.#wake();
  }

  /**
   * Notes removed messages for the next catalog entry. No round starts, because the log's tombstone
   * records the removal until its segment is deleted.
   */
  removed(first: number, last: number): void {
    if (first <= this.#listedUpTo) {
      this.#removed.addRange(first, Math.min(last, this.#listedUpTo));
    }
  }

  forgotten(object: RemoteObject): void {
    this.#forgotten.push(object);
  }

  evicted(segments: readonly Segment[]): void {
    for (const segment of segments) {
      this.#evicted.push(segment);
    }
    this.changed();
  }

  /**
   * Calls back when all changes so far are durable, or with false when the log has failed first.
   */
  whenSaved(onDone: (isSaved: boolean) => void): void {
    if (this.#running === null) {
      onDone(this.#deps.log.failure === null);
    } else {
      this.#waiting.add(this.#changed, onDone);
    }
  }

  /** Wakes a waiting round. Call this when the log fails or `log.isPaused` is cleared. */
  wake(): void {
    this.#wake();
  }

  async close(): Promise<void> {
    await this.#running;
  }

  async #run(): Promise<void> {
    const { log } = this.#deps;
    // Yield, so that the caller finishes its change before the round reads the state.
    await Promise.resolve();
    while (log.failure === null && this.#saved < this.#changed) {
      try {
        await this.#round();
      } catch (failure) {
        log.failAfter(failure);
      }
      this.#notify(this.#saved, true);
    }
    this.#running = null;
    this.#notify(this.#changed, false);
  }

  #notify(upTo: number, isSaved: boolean): void {
    const done = this.#waiting.takeUpTo(upTo);
    if (done.length > 0) {
      this.#deps.deps.timers.endOfTurn(() => {
        for (const onDone of done) {
          onDone(isSaved);
        }
      });
    }
  }

  /** Saves the changes made so far, then deletes obsolete files. Rejects with DiskError. */
  async #round(): Promise<void> {
    const { deps, log, remote, catalog } = this.#deps;
    const change = this.#changed;
    const isSnapshot = catalog.wantsSnapshot;
    const unsaved = remote.indexes.unsaved;
    const forgotten = this.#forgotten;
    const evicted = [...this.#evicted];
    const entry = this.#takeEntry(isSnapshot);
    const isLogSynced = await this.#logSynced();
    if (log.failure !== null) {
      return;
    }
    // Evicted segments may be deleted only after the following segment is durable.
    const deleted = isLogSynced ? evicted : [];
    assert(
      entry.firstLocalSequence >= this.savedFirstLocal,
      "the first local sequence cannot decrease",
    );
    assert(
      deleted.every(({ firstSequence }) => firstSequence <= entry.firstLocalSequence),
      "a segment after the first local sequence would be deleted",
    );
    this.#firstSegment = Math.max(this.#firstSegment, (deleted.at(-1)?.lastNumber ?? -1) + 1);
    await remote.indexes.write(unsaved);
    await catalog.write({ ...entry, firstSegment: this.#firstSegment }, isSnapshot);
    this.savedFirstLocal = entry.firstLocalSequence;
    // A replay can add an object again after it was replaced.
    const added = new Set(unsaved.map(({ object }) => object.name));
    const unused = forgotten.filter(({ name }) => !added.has(name));
    await remote.indexes.remove(unused.map((object) => remote.indexes.pathOf(object)));
    if (log.isBlocked && this.#adopted <= change) {
      log.isBlocked = false;
      deps.group.mark(log);
    }
    if (deleted.length > 0) {
      log.deleteFiles(deleted);
      await catalog.syncSegmentDirectory();
      this.#evicted.splice(0, deleted.length);
    }
    if (deleted.length === evicted.length) {
      this.#saved = change;
    }
  }

  /**
   * Resolves with true when the log is synced, and with false if it has failed or waits for the
   * catalog.
   */
  async #logSynced(): Promise<boolean> {
    const { log, whenLogSynced } = this.#deps;
    let isSynced = false;
    whenLogSynced(() => {
      isSynced = true;
      this.#wake();
    });
    while (!isSynced && log.failure === null && (log.isPaused || !log.isBlocked)) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return isSynced;
  }

  #takeEntry(isSnapshot: boolean): CatalogEntry {
    const { index, remote, pendingErasures } = this.#deps;
    const { archive, uploadedSequence, firstLocalSequence } = remote;
    const removed = isSnapshot ? new SequenceSet() : this.#removed;
    const from = isSnapshot ? 0 : this.#listedUpTo + 1;
    const upTo = Math.max(uploadedSequence, firstLocalSequence - 1);
    let gap = index.nextAbsent(Math.max(from, index.state.firstSequence));
    while (gap <= Math.min(upTo, index.state.lastSequence)) {
      const next = index.nextPresent(gap);
      removed.addRange(gap, Math.min(next - 1, upTo));
      gap = index.nextAbsent(next);
    }
    const forgotten = isSnapshot ? [] : this.#forgotten.map(({ name }) => name);
    this.#listedUpTo = upTo;
    this.#removed = new SequenceSet();
    this.#forgotten = [];
    return {
      archive,
      uploadedSequence,
      firstLocalSequence,
      firstSegment: this.#firstSegment,
      firstSequence: index.state.firstSequence,
      forgotten,
      objects: isSnapshot
        ? [...remote.objects]
        : remote.indexes.unsaved.map(({ object }) => object),
      removed,
      pendingErasures: SequenceSet.load(pendingErasures.dump()) ?? pendingErasures,
      lastErasedSequence: this.#deps.lastErasedSequence(),
    };
  }
}
