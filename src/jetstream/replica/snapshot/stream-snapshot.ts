// Writes a snapshot of a stream in pieces, for a replica that is too far behind. A piece is a list
// of log entries and snapshot records, each preceded by its length. Changes during the snapshot do
// no harm: the entries after its index follow it, and applying an entry twice changes nothing.
// Every sequence appears as a message, as removed, or as lost; snapshot-receiver.ts reads the
// result. Uploaded messages are not sent: the snapshot lists their objects instead. Nor are the
// messages that the receiver already has.

import { concatBytes } from "../../../base/bytes.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { type SnapshotSource, TermHistory } from "../../../replication/replicated-state.ts";
import { MessageView } from "../../store/message-view.ts";
import { runAt, type SequenceView } from "../../store/store-integrity.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import { tagsOf } from "../../stream/publish/nats-headers.ts";
import { idsFrom } from "../../stream/publish/removed-ids.ts";
import type { Stream } from "../../stream/stream.ts";
import { objectFrom } from "../../tier/upload/upload-plan.ts";
import { entryKind } from "../log/entry-layout.ts";
import { EntryWriter, originEntries } from "../log/entry-writer.ts";

/**
 * A piece ends after the message that reaches this size or count. Publishers wait while a piece is
 * built or applied.
 */
const maxPieceBytes = 256 * 1024;
const maxPieceMessages = 500;
/** A piece also ends after this many steps of encoding a large consumer, even if it is empty. */
const maxPieceSteps = 4;
const maxRecordIds = 4096;

export class StreamSnapshot implements SnapshotSource {
  isBroken = false;
  readonly #stream: Stream;
  readonly #writer: EntryWriter;
  readonly #piece: VarintWriter = new VarintWriter();
  readonly #view: MessageView = new MessageView();
  readonly #draft: MessageDraft = new MessageDraft();
  /** The entries that are sent before the messages, and those sent after them. */
  #head: readonly Uint8Array[];
  #tail: readonly Uint8Array[];
  readonly #consumers: Iterator<Uint8Array, undefined>;
  readonly #last: number;
  readonly #receivedUpTo: number;
  #next: number;
  /** The last sequence of the objects sent so far. */
  #objectsUpTo = 0;
  /** The ids of this range of sequences are sent before anything else. */
  #idsFrom = 0;
  #idsBelow: number;
  #load: Disposable | null = null;
  readonly #readNext = (): boolean =>
    this.#stream.store.next(SubjectFilter.all, this.#next, this.#view) &&
    this.#view.sequence <= this.#last;

  /**
   * `consumers` are the entries that recreate the stream's consumers. Up to `receivedUpTo`, only
   * absent sequences are listed.
   */
  constructor(stream: Stream, consumers: Iterable<Uint8Array>, receivedUpTo = 0) {
    this.#stream = stream;
    this.#consumers = consumers[Symbol.iterator]();
    this.#writer = new EntryWriter(stream.createdNanos);
    const { state, integrity, tier } = stream.store;
    const { lastSequence } = state;
    // The store's first sequence is that of its first readable message. Lost messages before it
    // were not removed.
    const firstLost = integrity?.lost.nextPresent(0) ?? -1;
    const firstSequence = Math.min(state.firstSequence, firstLost < 0 ? Infinity : firstLost);
    this.#next = firstSequence;
    this.#last = lastSequence;
    this.#receivedUpTo = Math.min(receivedUpTo, lastSequence);
    this.#idsBelow = firstSequence;
    const write = (entry: Parameters<EntryWriter["write"]>[0]): Uint8Array =>
      this.#writer.write(entry).slice();
    // A purge would change the `first_seq` that an unused stream reports from 0 to 1.
    const isUnused = lastSequence === 0 && !stream.store.wasPurged;
    this.#head = [
      ...resumedRecords(stream, this.#receivedUpTo),
      write({ kind: "configure", config: stream.config }),
      // Tells the receiver that this snapshot lists its lost messages.
      lostRecord(0, 0),
      sizeRecord(stream),
      ...(isUnused
        ? []
        : [write({ kind: "purge", filter: "", below: firstSequence, isFew: false })]),
    ];
    this.#tail = [
      write({ kind: "skip", next: lastSequence + 1 }),
      ...(tier?.archive ? [this.#epochEntry(tier.archive), lastIdRecord(stream)] : []),
      // An upload in progress may contain these, and its entry follows the snapshot.
      ...(tier?.archive
        ? runRecords(
            recordKind.erased,
            tier.pendingErasures,
            tier.uploadedSequence + 1,
            lastSequence + 1,
          )
        : []),
      ...originEntries(stream),
    ];
  }

  /**
   * Tells the receiver not to apply the entries up to this index to the consumers again. Call it
   * before `next`.
   */
  setConsumersIndex(index: number): void {
    this.prepend([recordOf(recordKind.consumersIndex, [index, 0])]);
  }

  /** Sends these entries or records first. Call it before `next`. */
  prepend(entries: readonly Uint8Array[]): void {
    this.#head = [...entries, ...this.#head];
  }

  /** After the first call, a piece ends before a cold message. */
  awaitsDisk(onLoaded: () => void): boolean {
    const { store } = this.#stream;
    const view = this.#view;
    view.coldMode = "ahead";
    view.isCold = false;
    const isRead = store.nextPresent(this.#next) > this.#receivedUpTo && this.#next <= this.#last;
    if (isRead && this.#nextObject() === undefined) {
      attemptRead(this.#readNext);
    }
    this.#load?.[Symbol.dispose]();
    this.#load = view.isCold ? store.whenReadable(onLoaded) : null;
    return this.#load !== null;
  }

  next(): Uint8Array | null {
    this.#view.isCold = false;
    this.#piece.clear();
    this.#add(this.#head);
    this.#head = [];
    let room = maxPieceMessages;
    for (; this.#hasMore && this.#piece.length < maxPieceBytes && room > 0; room--) {
      const object = this.#nextObject();
      if (this.#idsFrom < this.#idsBelow) {
        this.#addIds(this.#idsFrom, this.#idsBelow);
      } else if (object === undefined) {
        this.#addMessage();
        if (this.#view.isCold) {
          return this.#piece.bytes.slice();
        }
      } else {
        this.#addObject(object);
        room = 0;
      }
    }
    if (!this.#hasMore && this.#piece.length < maxPieceBytes) {
      this.#add(this.#tail);
      this.#tail = [];
      if (this.#addConsumers()) {
        return this.#piece.bytes.slice();
      }
    }
    return this.#piece.length === 0 ? null : this.#piece.bytes.slice();
  }

  get remaining(): number {
    return Math.max(0, this.#last - Math.max(this.#next - 1, this.#receivedUpTo));
  }

  close(): void {
    this.#load?.[Symbol.dispose]();
    this.#consumers.return?.();
    this.#next = this.#last + 1;
    this.#idsFrom = this.#idsBelow;
  }

  get #hasMore(): boolean {
    return this.#next <= this.#last || this.#idsFrom < this.#idsBelow;
  }

  /** Adds one record with the first ids of this range, and leaves the rest for later calls. */
  #addIds(from: number, below: number): void {
    const { bytes, next } = idsFrom(this.#stream.ids.duplicates, from, below, maxRecordIds);
    this.#idsFrom = next;
    this.#idsBelow = below;
    if (bytes.length > 1) {
      this.#add([concatBytes([Uint8Array.of(snapshotTag, recordKind.ids), bytes])]);
    }
  }

  /** Returns whether consumers may remain. */
  #addConsumers(): boolean {
    for (let steps = 0; this.#piece.length < maxPieceBytes && steps < maxPieceSteps;) {
      const { value } = this.#consumers.next();
      if (value === undefined) {
        return false;
      }
      if (value.length === 0) {
        steps++;
      } else {
        this.#add([value]);
      }
    }
    return true;
  }

  #add(entries: readonly Uint8Array[]): void {
    for (const entry of entries) {
      this.#piece.range(entry, 0, entry.length);
    }
  }

  /**
   * The leader goes on uploading during a snapshot. The receiver gets no object without all earlier
   * ones, whatever messages it has.
   */
  #nextObject(): RemoteObject | undefined {
    const { tier } = this.#stream.store;
    return tier !== undefined && this.#next <= tier.uploadedSequence
      ? objectFrom(tier.objects, this.#objectsUpTo + 1)
      : undefined;
  }

  #addObject(object: RemoteObject): void {
    const stream = this.#stream;
    const { tier, integrity } = stream.store;
    const index = attemptRead(() => tier?.indexOf(object));
    if (
      index === "unavailable" ||
      index === undefined ||
      !tier?.archive ||
      integrity === undefined
    ) {
      this.isBroken = true;
      this.close();
      return;
    }
    if (this.#objectsUpTo === 0) {
      // The real epoch comes last. A replica that got it from an unfinished snapshot would ignore
      // the log's earlier objects.
      this.#add([this.#epochEntry({ ...tier.archive, epoch: 1 })]);
    }
    const { firstSequence: first } = object;
    const below = object.lastSequence + 1;
    const removed = new SequenceSet();
    for (let next = first; next < below;) {
      const { state, last } = runAt(integrity, next);
      if (state === "removed") {
        removed.addRange(next, Math.min(last, below - 1));
      }
      next = last + 1;
    }
    this.#add(this.#gaps(this.#next, first));
    this.#add([this.#writer.write({ kind: "adopt", object, index, removed })]);
    this.#add(runRecords(recordKind.lostRemote, integrity.lost, first, below));
    this.#add(runRecords(recordKind.erased, tier.pendingErasures, first, below));
    this.#addIds(this.#next, below);
    this.#objectsUpTo = below - 1;
    this.#next = Math.max(this.#next, below);
  }

  #epochEntry(archive: Archive): Uint8Array {
    return this.#writer.write({ kind: "tier", change: "epoch", archive }).slice();
  }

  /** Adds the next present message, preceded by records for the sequences before it. */
  #addMessage(): void {
    const { store } = this.#stream;
    const view = this.#view;
    const present = this.#next > this.#receivedUpTo ? this.#next : store.nextPresent(this.#next);
    const isReceived = present <= this.#receivedUpTo;
    // Lost messages do not delay the snapshot: it lists them.
    const isFound = isReceived || attemptRead(this.#readNext);
    if (view.isCold) {
      return;
    }
    if (isFound === "unavailable" || store.failure !== null) {
      this.isBroken = true;
      this.close();
      return;
    }
    const found = isReceived ? present : isFound ? view.sequence : this.#last + 1;
    if (found > this.#next) {
      this.#add(this.#gaps(this.#next, found));
      this.#addIds(this.#next, found);
    }
    if (this.#idsFrom < this.#idsBelow) {
      this.#next = found;
      return;
    }
    this.#next = found + 1;
    if (isReceived) {
      this.#next = Math.min(store.index.nextAbsent(found), this.#receivedUpTo + 1);
    } else if (isFound) {
      this.#add([this.#writer.write(draftedFrom(view, this.#draft))]);
    }
  }

  /** Describes a range without present messages. */
  #gaps(from: number, below: number): readonly Uint8Array[] {
    const records: Uint8Array[] = [];
    let next = from;
    this.#stream.store.integrity?.lost.eachRun((first, last) => {
      if (first >= below) {
        return false;
      }
      if (first > next) {
        records.push(gapOf(next, first));
      }
      next = Math.min(below, last + 1);
      records.push(lostRecord(first, next));
      return true;
    }, from);
    return next < below ? [...records, gapOf(next, below)] : records;
  }
}

/** Fills `draft` from a stored message, so that it can be encoded as a log entry. */
export function draftedFrom(view: MessageView, draft: MessageDraft): MessageDraft {
  draft.clear();
  draft.sequence = view.sequence;
  draft.timeMicros = view.timeMicros;
  draft.restNanos = view.restNanos;
  draft.subjectBytes.point(view.bytes, view.subjectStart, view.subjectLength);
  if (view.headerLength > 0) {
    draft.setHeaders(view.bytes, view.headerStart, view.headerLength);
  }
  draft.setBody(view.bytes, view.bodyStart, view.bodyLength);
  draft.expiresMicros = view.expiresMicros;
  draft.tags = tagsOf(draft.headers);
  return draft;
}

/** The first byte of a snapshot record. A log entry has its version there, which is never 0. */
export const snapshotTag = 0;
export const recordKind = {
  /** From, below: these sequences were removed. */
  gap: 1,
  /** The ids of removed messages, which still count as duplicates. */
  ids: 2,
  /**
   * 0, 0, from, below: the sender has lost these messages.
   */
  lost: 3,
  /** From, below: the sender has lost these messages in the range of the last object. */
  lostRemote: 4,
  /** From, below: these messages were erased, and an object may still contain them. */
  erased: 5,
  /**
   * The last sequence and the id of its message, which the receiver cannot read if that is
   * uploaded.
   */
  lastId: 6,
  /**
   * Index, 0: the consumers and the configuration reflect the log up to this index, which is after
   * the snapshot's.
   */
  consumersIndex: 7,
  /**
   * 0, 0, and the history of the sender's terms. It comes first.
   */
  terms: 8,
  /** 0, 0, the size of the sender's messages, and the disk space that they take. */
  size: 9,
  /**
   * 0, 0, a sequence and a timestamp: the last message that is omitted because the receiver has
   * reached its sequence.
   */
  resumed: 10,
} as const;

const termsPrefix: Uint8Array = Uint8Array.of(snapshotTag, recordKind.terms, 0, 0);

export function termsRecord(terms: TermHistory): Uint8Array {
  const writer = new VarintWriter();
  terms.write(writer);
  return concatBytes([termsPrefix, writer.bytes]);
}

/** Returns null for any other record or entry. */
export function termsIn(record: Uint8Array): TermHistory | null {
  return record[0] === snapshotTag && record[1] === recordKind.terms
    ? TermHistory.read(new VarintReader(record.subarray(termsPrefix.length)))
    : null;
}

function gapOf(from: number, below: number): Uint8Array {
  return recordOf(recordKind.gap, [from, below]);
}

function lostRecord(from: number, below: number): Uint8Array {
  return recordOf(recordKind.lost, [0, 0, from, below]);
}

function runRecords(
  kind: number,
  set: SequenceView,
  from: number,
  below: number,
): readonly Uint8Array[] {
  const records: Uint8Array[] = [];
  set.eachRun((first, last) => {
    if (first < below) {
      records.push(recordOf(kind, [first, Math.min(below, last + 1)]));
    }
    return first < below;
  }, from);
  return records;
}

/** A tiered stream sends objects in place of most of its messages, so it announces no size. */
function sizeRecord({ store }: Stream): Uint8Array {
  const bytes = store.tier?.archive ? 0 : store.state.bytes;
  return recordOf(recordKind.size, [0, 0, bytes, Math.max(store.diskBytes ?? bytes, 0)]);
}

function resumedRecords({ store }: Stream, receivedUpTo: number): readonly Uint8Array[] {
  const view = new MessageView();
  const isFound =
    receivedUpTo > (store.tier?.uploadedSequence ?? 0) &&
    attemptRead(() => store.describePrevious(SubjectFilter.all, receivedUpTo, view)) === true;
  return isFound ? [recordOf(recordKind.resumed, [0, 0, view.sequence, view.timeMicros])] : [];
}

function lastIdRecord({ store, ids }: Stream): Uint8Array {
  return recordOf(recordKind.lastId, [store.state.lastSequence], ids.lastId.text);
}

function recordOf(kind: number, numbers: readonly number[], text?: string): Uint8Array {
  const writer = new VarintWriter();
  writer.byte(snapshotTag);
  writer.byte(kind);
  for (const number of numbers) {
    writer.number(number);
  }
  if (text !== undefined) {
    writer.text(text);
  }
  return writer.bytes.slice();
}

/**
 * Whether the entry contains consumer or source state, which is applied only after all of the
 * snapshot's messages.
 */
export function isOfEnd(entry: Uint8Array): boolean {
  const [mark, kind] = entry;
  return mark !== snapshotTag && (kind === entryKind.consumer || kind === entryKind.origins);
}

/**
 * Calls `take` with each entry of a piece. Returns false if the piece is malformed or `take`
 * rejects an entry.
 */
export function eachEntry(piece: Uint8Array, take: (entry: Uint8Array) => boolean): boolean {
  const reader = new VarintReader(piece);
  while (!reader.isAtEnd) {
    const entry = reader.range();
    if (reader.isBroken || !take(entry)) {
      return false;
    }
  }
  return true;
}
