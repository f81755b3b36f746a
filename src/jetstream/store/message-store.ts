// Defines the interface of a stream's message store, in memory or in files. A store handles
// sequences, subjects, times and bytes, but no stream rules, consumers or accounts. All calls are
// synchronous; only durability comes later, and is reported through tickets.

import type { RecordRange } from "../../base/delivery-batch.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { SequenceSet } from "../../base/sequence-set.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import type { MessageContent } from "../../storage/log/record.ts";
import type { DiskBudget } from "../../storage/space/disk-budget.ts";
import type { WalkPosition } from "../../subjects/subject-walk.ts";
import type { ClockShifts } from "./clock-shifts.ts";
import type { OnChanged } from "./kept-counts.ts";
import type { MessageView } from "./message-view.ts";
import type { PinnedMessages } from "./pinned-messages.ts";
import type { RemovalLoads } from "./removal-loads.ts";
import type { StoreCheckpoints } from "./store-checkpoints.ts";
import type { StoreIntegrity } from "./store-integrity.ts";
import type { StoreTier } from "./store-tier.ts";
import type { SubjectFilter } from "./subject-filter.ts";
import type { TimeSpans } from "./time-spans.ts";

export interface NewMessage extends MessageContent {
  subject: string;
}

/**
 * Consecutive messages on one subject. Their sequences and timestamps increase by one, and
 * otherwise only their headers and bodies differ. Either all of them have headers or none does.
 */
export interface MessageRun {
  /** The number of messages; at least one. */
  readonly count: number;
  readonly subject: TextBytes;
  /** The total size of all subjects, headers and bodies. */
  readonly contentBytes: number;
  /**
   * For runs with equal tags that are appended in a row: the number of all their messages in the
   * first run, and 0 in the others. The store may then index the tags once.
   */
  readonly taggedCount?: number;
  /** Returns one message of the run, valid until the next call. */
  select(index: number): MessageContent;
}

const noBytes: Uint8Array = new Uint8Array(0);

/** Creates a blank message for the caller to fill in. */
export function emptyMessage(): NewMessage {
  return {
    sequence: 0,
    timeMicros: 0,
    restNanos: 0,
    subject: "",
    headerBytes: noBytes,
    headerStart: 0,
    headerLength: 0,
    bodyBytes: noBytes,
    bodyStart: 0,
    bodyLength: 0,
    expiresMicros: 0,
    tags: 0,
  };
}

const subjectOfOne: TextBytes = new TextBytes();

/** The result is valid until the next call. */
export function runOfOne(message: NewMessage): MessageRun {
  const subject = subjectOfOne.set(message.subject);
  const contentBytes = subject.length + message.headerLength + message.bodyLength;
  return { count: 1, subject, contentBytes, select: () => message };
}

export const messageTag = {
  /** The message has `Nats-Msg-Id`, which is needed to rebuild the duplicate window. */
  messageId: 1,
  /** The message has `Nats-Schedule`. */
  schedule: 2,
  /** The message has `Nats-Stream-Source`, which is needed to recover a source's position. */
  sourced: 4,
  /**
   * The atomic batch continues with the next message; every stored message of a batch but the last
   * has this tag. If the log ends inside a batch, recovery truncates it before the batch's first
   * message.
   */
  batchContinues: 8,
} as const;

/**
 * A store's state, which is updated in place, so a reference always shows current values. The first
 * time is 0 if there are no messages. The last time is that of the last message stored, even if it
 * was removed, as in nats-server.
 */
export interface StoreState {
  readonly messages: number;
  /**
   * The sum of `messageCost` over all messages, which matches nats-server's accounting for file or
   * memory storage.
   */
  readonly bytes: number;
  /** In an empty store, this is `lastSequence` + 1. */
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly firstTimeMicros: number;
  readonly firstRestNanos: number;
  readonly lastTimeMicros: number;
  readonly lastRestNanos: number;
  readonly subjects: number;
  /** The number of sequences between the first and the last that have no message. */
  readonly deleted: number;
}

export interface SubjectTotals {
  readonly messages: number;
  readonly first: number;
  readonly last: number;
}

/** Messages that were stored and never removed, and that this store cannot read. */
export interface LostMessages {
  /** The lowest 65,536 lost sequences. */
  readonly sequences: readonly number[];
  readonly bytes: number;
}

/** The queries that a store's index answers by itself, and which therefore never fail. */
export interface StoreIndex {
  readonly times: Pick<TimeSpans, "newestFrom" | "firstAfter">;
  /** The stream maintains these, and a file store keeps them in its checkpoint. */
  readonly shifts: ClockShifts;
  /**
   * While it is set, the sequence of each removed message is appended to the lists that it returns
   * for the message's subject. It must not use the store.
   */
  removedLists: ((subject: TextBytes) => readonly number[][]) | null;
  /**
   * Counts the changes that `onRemoved` misses: emptying the store at once, and losing or restoring
   * a message.
   */
  readonly unobservedChanges: number;
  /**
   * Counts the subjects that have got their first message, each of which can lengthen a walk of the
   * subjects.
   */
  readonly addedSubjects: number;
  /** Returns the first sequence at or after `from` that has no message. */
  nextAbsent(from: number): number;
  /** Returns the number of messages from `first` to `last` inclusive. */
  countBetween(first: number, last: number): number;
  /** The number of matching messages from a sequence on, or null if that needs a search. */
  countAtOnce(filter: SubjectFilter, from: number): number | null;
  /** Visits the last sequence of each matching subject, as far as the position allows. */
  eachLast(filter: SubjectFilter, position: WalkPosition, visit: (last: number) => void): void;
  /** Like `eachSubject`, with bounds for the first and last sequence. It never reads a message. */
  eachBounds(
    filter: SubjectFilter,
    position: WalkPosition,
    visit: (messages: number, first: number, last: number, subject: { text: string }) => boolean,
  ): void;
  /** Returns the number of messages on a literal subject. */
  messagesOf(subject: TextBytes): number;
  /** Returns a copy of the deleted sequences between the first and the last. */
  copyGaps(): SequenceSet;
  /** Visits the ranges of deleted sequences between the first and the last, in order. */
  eachGap(visit: (first: number, last: number) => boolean | undefined): void;
  /** Visits the messages with the tag in order, from `from` on. Used during recovery. */
  eachTagged(tag: number, from: number, visit: (sequence: number) => boolean | undefined): void;
  /** The earliest expiry time from a per-message TTL; 0 if there is none. */
  readonly nextExpiryMicros: number;
  /**
   * Drops some expiry times of removed messages. Until this returns true, reading
   * `nextExpiryMicros` can take long.
   */
  trimExpiries(): boolean;
  /**
   * Returns at most `max` sequences whose TTL has expired, earliest first. They stay in the store
   * until they are removed.
   */
  expired(nowMicros: number, max: number): readonly number[];
}

/**
 * The searches whose cost grows with the stream. They run in short steps (stream/scans.ts), between
 * which the store may change. A result is right for the moment of the last step. All throw
 * UnreadableError, and none downloads.
 */
export interface StoreSearch {
  /**
   * The view that `seekNext`, `seekPrevious` and `count` read into. A caller may change its
   * `coldMode` for one step, and must then use `whenReadable` if the step sets `isCold`.
   */
  readonly stepView: MessageView;
  /**
   * Visits the last sequence of each matching subject at least once, unless it is stored after the
   * first step.
   */
  eachLast(filter: SubjectFilter, visit: (last: number) => void): Gradual<void>;
  /**
   * Runs a walk of the subjects. New subjects can keep it from ever ending, so once they have added
   * more work than a scan takes, it is abandoned. `visit` then gets each matching message that was
   * stored before the first step, until it returns false.
   */
  walkOrScan(
    walk: Gradual<void>,
    filter: SubjectFilter,
    visit: (message: MessageView) => boolean,
  ): Gradual<void>;
  /**
   * Reports the matching messages that are stored, or removed one by one, until the result is
   * disposed of. `onChanged` must not use the store.
   */
  watch(filter: SubjectFilter, onChanged: OnChanged): Disposable;
  /**
   * The work of all searches so far (search-costs.ts), including those that a removal needs. It
   * does not include counts.
   */
  readonly cost: number;
  /**
   * Returns the first match at or after `from`, Infinity if there is none, or 0 if only `seekNext`
   * can tell.
   */
  nextNearby(filter: SubjectFilter, from: number, view?: MessageView): number;
  /**
   * Like `nextNearby`, for a single lookup. Its match is rarely near, so it reads only a few
   * records and consults the subject tree.
   */
  firstNearby(filter: SubjectFilter, from: number, view?: MessageView): number;
  /**
   * If few messages match, lists those up to `upTo`. Searches then skip all others, until the
   * result is disposed of.
   */
  cacheMatches(filter: SubjectFilter, upTo: number): Gradual<Disposable | null>;
  /** Returns the first match from `from` to `upTo`, or Infinity. */
  seekNext(filter: SubjectFilter, from: number, upTo?: number): Gradual<number>;
  /**
   * Returns the last match at or before `upTo`, or 0. Repeating a long search with `previous` is
   * then cheap.
   */
  seekPrevious(filter: SubjectFilter, upTo: number): Gradual<number>;
  /**
   * Counts the matching messages from `from` on. Counts that run at the same time share their
   * scans.
   */
  count(filter: SubjectFilter, from: number): Gradual<number>;
}

export interface MessageStore {
  readonly state: StoreState;
  /** Null if no message is lost, even if other records were damaged. */
  readonly lost: LostMessages | null;
  /**
   * Only meaningful while the last sequence is 0: whether `removeBelow` has been called, even
   * before a restart.
   */
  readonly wasPurged: boolean;
  /** Absent for a store in memory, which cannot be damaged. */
  readonly integrity?: StoreIntegrity;
  /** Absent for a store in memory. Its `archive` is null unless the stream uses tiered storage. */
  readonly tier?: StoreTier;
  /** Absent for a store in memory. */
  readonly checkpoints?: StoreCheckpoints;
  /** Absent for a store in memory, whose readers never wait. */
  readonly pins?: PinnedMessages;
  /** Absent for a store in memory. */
  readonly removalLoads?: RemovalLoads;

  // --- writing. Every change gets a ticket, and `written` is the latest one.
  /** The whole run gets one ticket. */
  append(run: MessageRun): void;
  /**
   * Ensures that the next message has a sequence of at least `next`. The skipped sequences count as
   * deleted.
   */
  skipTo(next: number): void;
  /**
   * Returns false if there is no such message. If `erases` is set, its bytes are overwritten.
   * Throws UnreadableError if the message cannot be read, and the call must be repeated.
   */
  remove(sequence: number, erases: boolean): boolean;
  /**
   * Erases a message that was removed earlier, if its record is still stored. Throws
   * UnreadableError.
   */
  eraseRemoved?(sequence: number): void;
  /**
   * Has the removed messages below this sequence leave the store's files within half a minute. It
   * must directly follow their removal.
   */
  erasePurged?(below: number): void;
  /**
   * Calls `onDone` when the erasure of a message has ended, with true if its bytes are durably
   * gone. Absent if erasing is immediate.
   */
  whenErased?(sequence: number, onDone: (isErased: boolean) => void): void;
  /** Restores a lost message. Returns false if it is not lost, or cannot be accepted now. */
  restore?(message: NewMessage): boolean;
  /**
   * After an unclean shutdown of an unreplicated stream, returns the lowest sequence whose record
   * may still be stored although the message was removed. Otherwise returns Infinity.
   */
  readonly firstRemovedAfterCrash?: number;
  /**
   * Reads a removed message whose record is still stored and was not erased. Throws
   * UnreadableError.
   */
  readRemoved?(sequence: number, into: MessageView): boolean;
  /**
   * Removes all messages below `first`, and returns their number. Throws UnreadableError at the
   * first one it cannot read.
   */
  removeBelow(first: number): number;
  /**
   * Reads the messages from `from` to before `below` in one pass, and removes the matches. It may
   * stop early instead of throwing, and returns the sequence from which the caller must continue.
   * `onRemoved` must not use the store.
   */
  removeMatching?(
    filter: SubjectFilter,
    from: number,
    below: number,
    onRemoved: (sequence: number) => void,
  ): number;
  /**
   * Announces that the messages below this sequence will be removed one by one, so that the store
   * can read them as one range.
   */
  prepareRemoval?(below: number): void;
  /**
   * Loads the heads of some messages from `from` on, so that removing them reads no record. Returns
   * the sequence after them, which is `from` if it has no head. Throws like `describe`.
   */
  loadHeads?(from: number, view: MessageView): number;
  /**
   * Like `loadHeads`, but brings the records of local messages into the page cache, up to about
   * `below`. It also reads the removed records between them.
   */
  loadRecords?(from: number, below: number, view: MessageView): number;
  /** For one step of a long scan; see `DenseReader`. Returns null if `from` is remote. */
  beginPass?(
    from: number,
    view: MessageView,
  ): { describe(sequence: number, into: MessageView): boolean } | null;
  /**
   * Returns a sequence up to `below`, before which the messages cost at most `maxBytes` together.
   * It may be lower than necessary. Never throws.
   */
  endOfBytes?(maxBytes: number, below: number): number;
  /**
   * Enclose the removals of one entry. The store then frees its leading segments and reads the new
   * first message's timestamp only once, at the end. Neither method throws UnreadableError.
   */
  beginRemovals?(): void;
  endRemovals?(): void;
  /** Writes `index.shifts` soon. Absent for a store in memory. */
  saveShifts?(): void;
  readonly written: number;
  /**
   * All changes up to this ticket are durable: synced or, with a sync interval or async
   * persistence, written.
   */
  readonly durable: number;
  /**
   * Calls `onDone` once all changes so far are synced and erased, regardless of the sync mode. It
   * is never called if the disk fails first.
   */
  whenSynced(onDone: () => void): void;
  /**
   * Keeps all unwritten changes in memory until `resumeWrites`. If the store is closed first, they
   * are dropped as in a crash.
   */
  suspendWrites?(): void;
  /**
   * While writes are suspended: returns a function that writes the changes so far, and no later
   * ones. It must be called before `resumeWrites`.
   */
  closeBatch?(): () => void;
  /** Writes the changes before it returns if `writesNow` is set, and otherwise soon. */
  resumeWrites?(writesNow: boolean): void;
  /** Called before changes are written to a file. The listener must not change the store. */
  onWriting?: () => void;
  /**
   * Called when `durable` has advanced, but never from within a call to this store. There is one
   * listener, which is set once.
   */
  onDurable: () => void;
  /**
   * Called once, when a write or sync has failed. The store then accepts no more changes, and none
   * becomes durable.
   */
  onFailed: (reason: string) => void;
  readonly failure: string | null;
  /** Puts the store into the failed state, unless it has failed before. */
  fail(reason: string): void;

  // --- queries of the index, which never fail
  readonly index: StoreIndex;
  isPresent(sequence: number): boolean;
  /** Returns the first present message at or after `from`, or Infinity if there is none. */
  nextPresent(from: number): number;

  // --- reading
  // A read fills the view and returns true, or returns false if there is no such message. Every
  // method of this group throws UnreadableError (unreadable.ts) if the disk fails. message-reads.ts
  // has variants that return "unavailable" instead. A read of a remote message that is not cached
  // starts its download and throws too; see `whenReadable`. So does a read that would wait for the
  // disk, if the `coldMode` of its view allows it. The methods that take a filter search to the end
  // in one call, so callers use `search` unless they know that a match is near.
  readonly search: StoreSearch;
  read(sequence: number, into: MessageView): boolean;
  /**
   * Like `read`, but never downloads. The view has the subject, times and lengths; its headers and
   * body must not be used.
   */
  describe(sequence: number, into: MessageView): boolean;
  /** Like `next`, with a view as for `describe`. It searches no further than `upTo`. */
  describeNext(filter: SubjectFilter, from: number, into: MessageView, upTo?: number): boolean;
  /** Like `previous`, with a view as for `describe`. */
  describePrevious(filter: SubjectFilter, upTo: number, into: MessageView): boolean;
  /**
   * After an UnreadableError, calls back once when a download or a load from disk has ended, so
   * that the read is worth repeating. Returns null if neither is running, and the caller then
   * retries by a timer.
   */
  whenReadable(onReadable: () => void): Disposable | null;
  /** Reads the first matching message at or after `from`. */
  next(filter: SubjectFilter, from: number, into: MessageView): boolean;
  /**
   * Exposes up to `maxBytes` of stored records, beginning with the message that was just read into
   * `first`. There may be fewer, and they may include removed messages. They are valid until the
   * next read of any store. This method never throws.
   */
  readRecords(first: MessageView, maxBytes: number, into: RecordRange): void;
  /**
   * Returns the last sequence on the literal subject in bytes[start, start + length), or 0 if it
   * has no message.
   */
  lastAt(bytes: Uint8Array, start: number, length: number): number;
  /** Reads the last matching message at or before `upTo`. */
  previous(filter: SubjectFilter, upTo: number, into: MessageView): boolean;
  /**
   * Returns the first message from `from` on whose timestamp is at least `timeMicros`, or
   * `lastSequence` + 1 if there is none. Timestamps need not ascend. It reads no message from
   * `limit` on, and returns `limit` if it would have to.
   */
  sequenceAt(timeMicros: number, from?: number, view?: MessageView, limit?: number): number;
  /** Returns null if no message has the literal subject. */
  subjectTotals(subject: string): SubjectTotals | null;
  /**
   * Returns the literal subject's first sequence if it has more than `max` messages, and otherwise
   * 0.
   */
  firstAbove(subject: TextBytes, max: number): number;
  /** Returns the literal subject's first sequence at or after `from`, or 0 if there is none. */
  nextOf(subject: TextBytes, from: number): number;
  /**
   * Visits the matching subjects in byte order, from the position on, until `visit` returns false
   * or the position allows no more. The totals are valid only during that call. Only their `first`
   * and `last` may read from disk.
   */
  eachSubject(
    filter: SubjectFilter,
    visit: (subject: string, totals: SubjectTotals) => boolean | undefined,
    position?: WalkPosition,
  ): void;
  /** Counts the matching messages from `from` on. */
  count(filter: SubjectFilter, from: number): number;

  // --- lifecycle
  /**
   * Releases the store's resources; durable data stays. Resolves when all changes are durable or
   * the store has failed.
   */
  close(): Promise<void>;
  /** The store's memory use excluding the messages themselves, for the monitoring endpoints. */
  readonly memoryBytes: number;
  /** The budget of the volume that has the store's files. A memory store has none. */
  readonly space?: DiskBudget;
  /** The disk space that a copy of the local messages would take. */
  readonly diskBytes?: number;
}

/**
 * The highest sequence that a stream may skip to. It leaves about four billion safe integers for
 * further messages.
 */
export const largestJump: number = 2 ** 53 - 2 ** 32;
