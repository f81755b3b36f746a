// Keeps the message ids of the duplicate window in a journal when their messages are removed. After
// a restart, the other ids come from the store's checkpoint or from the messages. Changes are
// written no later than the store's record of the removal, and synced within a second.
//
// A replica needs more, because a power cut can keep the removal of a message and lose its id.
// Before the Raft log drops entries, the replica appends all ids that those entries added to this
// journal, as a checkpoint that is separate from the store's. From then on every id is in a
// checkpoint or in the log.
//
// A snapshot and each change are a version byte followed by ids as DuplicateWindow writes them. A
// checkpoint ends with a marker: an id with sequence 0 whose time is the Raft index. Earlier
// releases skip it as an expired id.
//
// A tiered stream also keeps the ids of its uploaded messages here before it deletes their local
// copies. A change with version byte 2 contains the sequence (f64) and the full id of what was then
// the last message.

import { concatBytes } from "../../../base/bytes.ts";
import { textAt, utf8Bytes } from "../../../base/text.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import { Timer } from "../../../base/timer.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { StateJournal } from "../../store/state-journal.ts";
import { type DuplicateWindow, writtenIdBytes } from "./duplicate-window.ts";
import { IdList } from "./id-list.ts";

const version = 1;
/**
 * A rewritten journal keeps this many of the newest IDs even if the store's checkpoint has them,
 * because that file is disposable.
 */
const minKeptIds = 65_536;
/** Like `minKeptIds`, for the IDs of uploaded messages, which are counted separately. */
const minUploadedIds: number = 2 ** 21;
const lastIdVersion = 2;
const lastIdAt = 9;
/** A larger buffer for the changes of a turn is not kept. */
const keptChangeBytes = 1 << 20;
/**
 * The journal is rewritten when it has this many more ids than one and a half times those that it
 * must keep.
 */
const maxExpiredIds = 2048;
/**
 * Replaces `maxExpiredIds` once the window is empty, when a rewrite costs little and no later one
 * may follow.
 */
const maxIdleIds = 256;
const syncAfterMillis = 1000;
const firstIds = 16;
const markerSequence = 0;
const timeAt = 20;

/** Opens the journal. Returns null if it does not exist and `isWanted` is false. */
export type OpenIds = (isWanted: boolean) => StateJournal | null;

export class RemovedIds {
  /** The Raft index of the last checkpoint in the journal, or 0 if there is none. */
  checkpointIndex = 0;
  readonly #duplicates: DuplicateWindow;
  readonly #timers: Timers;
  readonly #open: OpenIds;
  /** A stale journal takes no changes, so a removal cannot wait for the scheduled rewrite. */
  readonly #flush: () => void = () => (this.#isStale ? this.#settle() : this.#write());
  #journal: StateJournal | null;
  /** The IDs of the messages removed in this turn. */
  #change: DataView<ArrayBuffer> = idsView(0);
  #count = 0;
  /** True if the whole journal must be rewritten. */
  #isStale = false;
  /** True after a bulk removal, until all ids are in the journal. */
  #isBehind = false;
  /** The ids of all lower sequences are in the journal or in the store's checkpoint. */
  #journaledBelow = 0;
  /**
   * The store's checkpoint has the ids of all lower sequences, and the one that is being written
   * has those below `#saving`.
   */
  #savedBelow = 0;
  #saving: { below: number } = { below: 0 };
  #snapshotBytes = 0;
  #isSuspended = false;
  #isSettleDue = false;
  readonly #timer = new Timer();
  /** `checkpoint()`, which only replicas call, has covered the ids of all lower sequences. */
  #checkpointedBelow = 0;
  /**
   * The ids of lower sequences are kept because their messages may have no local copy. 0 unless the
   * stream is tiered.
   */
  #uploadedBelow = 0;
  /** The ids of lower sequences were written by `keepUploaded` since the start. */
  #keptBelow = 0;
  /** The change that contains the last message's id. */
  #lastId: Uint8Array | null = null;
  readonly #waiting: TicketQueue<() => void> = new TicketQueue();

  constructor(duplicates: DuplicateWindow, timers: Timers, open: OpenIds) {
    this.#duplicates = duplicates;
    this.#timers = timers;
    this.#open = open;
    this.#journal = open(false);
  }

  /** Returns the journaled IDs. `uploadedSequence` is 0 unless the stream is tiered. */
  takeRecovered(uploadedSequence = 0): IdList {
    this.#uploadedBelow = uploadedSequence > 0 ? uploadedSequence + 1 : 0;
    const recovered = this.#journal?.takeRecovered() ?? null;
    this.#snapshotBytes = recovered?.snapshot.length ?? 0;
    const records = recovered === null ? [] : [recovered.snapshot, ...recovered.changes];
    const lastId = records.findLast((one) => one[0] === lastIdVersion && one.length >= lastIdAt);
    this.#lastId = lastId?.slice() ?? null;
    const found = new IdList(records.map(idBytesOf));
    // A checkpoint contains only the ids added since the one before, so any unreadable record
    // invalidates it.
    this.#isStale = this.#journal?.isDamaged === true;
    const hasMarker = found.sequence === markerSequence;
    this.checkpointIndex = hasMarker && !this.#isStale ? found.timeMicros : 0;
    if (hasMarker) {
      found.advance();
    }
    return found;
  }

  /**
   * Reports that a checkpoint of the store has captured the ids up to this sequence. The result is
   * called when that is durable.
   */
  saving(lastSequence: number): () => void {
    const saving = { below: lastSequence + 1 };
    this.#saving = saving;
    return () => {
      this.#savedBelow = saving === this.#saving ? saving.below : this.#savedBelow;
    };
  }

  /**
   * Reports an id that was added after the store had passed its sequence, so that the checkpoints
   * up to now lack it.
   */
  unsaved(sequence: number): void {
    this.#checkpointedBelow = Math.min(this.#checkpointedBelow, sequence);
    this.#journaledBelow = Math.min(this.#journaledBelow, sequence);
    this.#savedBelow = Math.min(this.#savedBelow, sequence);
    this.#saving.below = Math.min(this.#saving.below, sequence);
  }

  /**
   * Records ids that a snapshot from another replica has added to the window, as `idsFrom` encodes
   * them.
   */
  learned(change: Uint8Array, firstSequence: number): void {
    this.unsaved(firstSequence);
    this.#append(change);
    this.#settleSoon();
  }

  /**
   * False if `removed` has nothing to do, because there are no IDs or a replica's checkpoints keep
   * them.
   */
  get recordsEach(): boolean {
    return this.#checkpointedBelow === 0 && this.#duplicates.size > 0;
  }

  /** Records the ID of a message that was removed, or that no consumer wanted. */
  removed(sequence: number): void {
    const isKept = !this.recordsEach || sequence < this.#journaledBelow;
    const entry = isKept ? 0 : this.#duplicates.entryOf(sequence);
    if (entry === 0) {
      return;
    }
    if (this.#count === 0) {
      this.#timers.endOfTurn(this.#flush);
    }
    const at = 1 + this.#count * writtenIdBytes;
    if (at + writtenIdBytes > this.#change.byteLength) {
      const longer = idsView(Math.max(firstIds, this.#count * 2));
      new Uint8Array(longer.buffer).set(new Uint8Array(this.#change.buffer));
      this.#change = longer;
    }
    this.#duplicates.write(entry, this.#change, at);
    this.#count++;
  }

  /**
   * Call this before the store writes its removals. If the process were killed between the two
   * writes, recovery would drop the segments from which the ids could be read. A stale journal
   * may have the ids of lost messages, and is replaced before the store reuses their sequences.
   */
  writeNow(): void {
    if (this.#count > 0 || this.#isStale) {
      this.#flush();
    }
    this.#journal?.writeNow?.();
  }

  /** After a bulk removal, appends all ids that the journal lacks. */
  removedMany(): void {
    if (this.recordsEach) {
      this.#isBehind = true;
      this.#flush();
    }
  }

  /**
   * Schedules a rewrite of the journal, which is incomplete or has ids that are no longer valid.
   */
  rewrite(): void {
    if (this.#duplicates.size > 0 || this.#journal !== null) {
      this.#isStale = true;
      this.#settleSoon();
    }
  }

  /** Called after ids have left the duplicate window, so that the journal shrinks with it. */
  expired(): void {
    if (this.#isOversized) {
      this.#settleSoon();
    }
  }

  /**
   * Makes the ids of all sequences up to `lastSequence` durable. `onDone` is called at once if
   * there is nothing new. It is also called if the journal fails: the missing checkpoint then shows
   * at the next start. These ids are written even while writes are suspended.
   */
  checkpoint(index: number, lastSequence: number, onDone: (checkpointIndex: number) => void): void {
    const ids = this.#idsToKeep(this.#checkpointedBelow, lastSequence + 1, minKeptIds);
    this.#checkpointedBelow = lastSequence + 1;
    if (ids.length > 1 || this.#isStale) {
      this.checkpointIndex = index;
      this.#append(this.#marked(ids));
      if (this.#isSuspended) {
        this.#settleBelow(lastSequence + 1);
      } else {
        this.#settle();
      }
    }
    const { checkpointIndex } = this;
    this.#whenDurable(() => onDone(checkpointIndex));
  }

  /**
   * Makes the ids up to `uploadedSequence` durable, and the id of the last message if that is
   * uploaded.
   */
  keepUploaded(uploadedSequence: number, lastId: string, onDone: () => void): void {
    const below = uploadedSequence + 1;
    const ids = this.#idsToKeep(this.#keptBelow, below, minUploadedIds);
    this.#uploadedBelow = below;
    this.#keptBelow = below;
    if (ids.length > 1) {
      this.#append(ids);
    }
    if (lastId !== "" && lastId !== this.uploadedIdOf(uploadedSequence)) {
      this.#lastId = concatBytes([new Uint8Array(lastIdAt), utf8Bytes(lastId)]);
      this.#lastId[0] = lastIdVersion;
      new DataView(this.#lastId.buffer).setFloat64(1, uploadedSequence, true);
      this.#append(this.#lastId);
    }
    this.#settle();
    this.#whenDurable(onDone);
  }

  /** Returns the id that `keepUploaded` saved for this last sequence, or "". */
  uploadedIdOf(sequence: number): string {
    const saved = this.#lastId;
    return saved !== null && new DataView(saved.buffer).getFloat64(1, true) === sequence
      ? textAt(saved, lastIdAt, saved.length - lastIdAt)
      : "";
  }

  #whenDurable(onDone: () => void): void {
    const journal = this.#journal;
    if (journal === null) {
      onDone();
      return;
    }
    journal.onDurable = (): void => this.#release(journal);
    journal.onFailed = journal.onDurable;
    this.#waiting.add(journal.written, onDone);
    journal.wantDurable();
    this.#release(journal);
  }

  /**
   * See `MessageStore.suspendWrites`. The stored id of a lost message would make its retry a
   * duplicate.
   */
  suspendWrites(): void {
    this.#isSuspended = true;
  }

  resumeWrites(): void {
    this.#isSuspended = false;
    if (this.#isSettleDue) {
      this.#settle();
    } else {
      this.#write();
    }
  }

  async close(): Promise<void> {
    this.#settle();
    this.#timer.stop();
    await this.#journal?.close();
  }

  #write(): void {
    if (this.#isSuspended) {
      return;
    }
    if (this.#isBehind) {
      const ids = this.#idsToKeep(this.#journaledBelow, Number.POSITIVE_INFINITY, minKeptIds);
      this.#isBehind = false;
      this.#journaledBelow = this.#duplicates.newestSequence + 1;
      if (ids.length > 1) {
        this.#append(ids);
        this.#settleSoon();
      }
    }
    if (this.#count === 0) {
      return;
    }
    this.#append(new Uint8Array(this.#change.buffer, 0, 1 + this.#count * writtenIdBytes));
    this.#count = 0;
    this.#change = this.#change.byteLength > keptChangeBytes ? idsView(0) : this.#change;
    this.#settleSoon();
  }

  #append(change: Uint8Array): void {
    this.#journal ??= this.#open(true);
    if (!this.#isStale) {
      this.#journal?.append(change);
    }
  }

  #release({ durable, failure }: StateJournal): void {
    const last = failure === null ? durable : Number.POSITIVE_INFINITY;
    for (const onDone of this.#waiting.takeUpTo(last)) {
      onDone();
    }
  }

  #settleSoon(): void {
    if (!this.#timer.isRunning) {
      this.#timer.start(this.#timers, syncAfterMillis, () => this.#settle());
    }
  }

  #settle(): void {
    this.#isSettleDue = this.#isSuspended;
    if (!this.#isSuspended) {
      this.#write();
      this.#settleBelow(Number.POSITIVE_INFINITY);
    }
  }

  #settleBelow(below: number): void {
    if (this.#isStale || this.#isOversized) {
      const uploaded = this.#idsToKeep(0, this.#uploadedBelow, minUploadedIds);
      const local = this.#idsToKeep(this.#uploadedBelow, below, minKeptIds);
      const snapshot = this.#marked(concatBytes([uploaded, local.subarray(1)]));
      this.#isStale = false;
      this.#snapshotBytes = snapshot.length;
      this.#journal ??= this.#open(true);
      this.#journal?.replace(snapshot);
      if (this.#lastId !== null) {
        this.#journal?.append(this.#lastId);
      }
    }
    this.#journal?.wantDurable();
  }

  get #isOversized(): boolean {
    const ids = (this.#snapshotBytes + (this.#journal?.changeBytes ?? 0)) / writtenIdBytes;
    if (this.#duplicates.size === 0 || ids <= maxExpiredIds) {
      return this.#duplicates.size === 0 && ids > maxIdleIds;
    }
    const uploaded = this.#entriesToKeep(0, this.#uploadedBelow, minUploadedIds);
    const local = this.#entriesToKeep(this.#uploadedBelow, Number.POSITIVE_INFINITY, minKeptIds);
    return ids > (uploaded.count + local.count) * 1.5 + maxExpiredIds;
  }

  /**
   * Selects the entries in a range of sequences that the store's checkpoint lacks, and at least the
   * newest `min`.
   */
  #entriesToKeep(from: number, below: number, min: number): { first: number; count: number } {
    const duplicates = this.#duplicates;
    const end = duplicates.entryFrom(below);
    const unsaved = Math.min(duplicates.entryFrom(this.#savedBelow), end - min);
    const first = Math.max(duplicates.entryFrom(from), unsaved);
    return { first, count: Math.max(0, end - first) };
  }

  #idsToKeep(from: number, below: number, min: number): Uint8Array {
    const { first, count } = this.#entriesToKeep(from, below, min);
    return encodedIds(this.#duplicates, first, count);
  }

  #marked(ids: Uint8Array): Uint8Array {
    if (this.checkpointIndex === 0) {
      return ids;
    }
    const marked = new Uint8Array(ids.length + writtenIdBytes);
    marked.set(ids);
    new DataView(marked.buffer).setFloat64(ids.length + timeAt, this.checkpointIndex, true);
    return marked;
  }
}

/**
 * Encodes the first `max` IDs in a range of sequences, and returns them with the sequence at which
 * to continue.
 */
export function idsFrom(
  duplicates: DuplicateWindow,
  from: number,
  below: number,
  max: number,
): { readonly bytes: Uint8Array; readonly next: number } {
  const first = duplicates.entryFrom(from);
  const count = Math.max(0, duplicates.entryFrom(below) - first);
  const next = count > max ? duplicates.sequenceOf(first + max) : below;
  return { bytes: encodedIds(duplicates, first, Math.min(count, max)), next };
}

function encodedIds(duplicates: DuplicateWindow, first: number, count: number): Uint8Array {
  const view = idsView(count);
  for (let index = 0; index < count; index++) {
    duplicates.write(first + index, view, 1 + index * writtenIdBytes);
  }
  return new Uint8Array(view.buffer);
}

/** Allocates a buffer with the version byte and space for `count` IDs. */
function idsView(count: number): DataView<ArrayBuffer> {
  const view = new DataView(new ArrayBuffer(1 + count * writtenIdBytes));
  view.setUint8(0, version);
  return view;
}

/**
 * Returns the IDs in a snapshot or change without the version byte, or no bytes if it contains
 * something else.
 */
export function idBytesOf(record: Uint8Array): Uint8Array {
  return record.subarray(1, record[0] === version ? record.length : 1);
}
