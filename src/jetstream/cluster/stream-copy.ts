// A stream as it is at one place of its log, in pieces: for a replica that is too far behind. A piece is a row of entries, each
// with its length before it. What changes while the copy is under way does no harm: the entries behind its place come after it,
// and are applied to what has them already.

import { VarintReader } from "../../base/varint-reader.ts";
import { VarintWriter } from "../../base/varint-writer.ts";
import type { CopySource } from "../../replication/replicated-state.ts";
import { messageTag } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { idsBetween, readIds } from "../stream/publish/gone-ids.ts";
import { IdHash } from "../stream/publish/id-hash.ts";
import { MessageDraft } from "../stream/publish/message-draft.ts";
import { type NatsHeaders, natsHeader } from "../stream/publish/nats-headers.ts";
import type { Stream } from "../stream/stream.ts";
import { entryKind } from "./entry-layout.ts";
import { EntryWriter, originEntries } from "./entry-writer.ts";

/** A piece ends behind the message that makes it so long, or behind so many: publishers wait while it is made, and taken in. */
const pieceBytesMost = 256 * 1024;
const pieceMessagesMost = 500;

export class StreamCopy implements CopySource {
  isBroken = false;
  readonly #stream: Stream;
  readonly #writer: EntryWriter;
  readonly #piece: VarintWriter = new VarintWriter();
  readonly #view: MessageView = new MessageView();
  readonly #draft: MessageDraft = new MessageDraft();
  /** What comes before the messages, then behind them. */
  #head: readonly Uint8Array[];
  #tail: readonly Uint8Array[];
  readonly #last: number;
  #next: number;

  /** `consumers`: entries that make them what they are. */
  constructor(stream: Stream, consumers: readonly Uint8Array[]) {
    this.#stream = stream;
    this.#writer = new EntryWriter(stream.createdNanos);
    const { firstSequence, lastSequence } = stream.store.state;
    this.#next = firstSequence;
    this.#last = lastSequence;
    const write = (entry: Parameters<EntryWriter["write"]>[0]): Uint8Array =>
      this.#writer.write(entry).slice();
    this.#head = [
      write({ kind: "configure", config: stream.config }),
      write({ kind: "purge", filter: "", below: firstSequence, isFew: false }),
      ...idsOf(stream, 0, firstSequence),
    ];
    this.#tail = [
      write({ kind: "skip", next: lastSequence + 1 }),
      ...originEntries(stream),
      ...consumers,
    ];
  }

  next(): Uint8Array | null {
    this.#piece.clear();
    this.#add(this.#head);
    this.#head = [];
    let room = pieceMessagesMost;
    for (; this.#next <= this.#last && this.#piece.length < pieceBytesMost && room > 0; room--) {
      this.#addMessage();
    }
    if (this.#next > this.#last && this.#piece.length < pieceBytesMost) {
      this.#add(this.#tail);
      this.#tail = [];
    }
    return this.#piece.length === 0 ? null : this.#piece.bytes.slice();
  }

  close(): void {
    this.#next = this.#last + 1;
  }

  #add(entries: readonly Uint8Array[]): void {
    for (const entry of entries) {
      this.#piece.range(entry, 0, entry.length);
    }
  }

  /** The next one that is there; those between are told to be gone. */
  #addMessage(): void {
    const { store } = this.#stream;
    const view = this.#view;
    const { failedReads } = store;
    const isFound = store.next(SubjectFilter.all, this.#next, view) && view.sequence <= this.#last;
    if (store.failedReads !== failedReads) {
      this.isBroken = true;
      this.close();
      return;
    }
    const found = isFound ? view.sequence : this.#last + 1;
    if (found > this.#next) {
      this.#add([...this.#gaps(this.#next, found), ...idsOf(this.#stream, this.#next, found)]);
    }
    this.#next = found + 1;
    if (isFound) {
      this.#add([this.#writer.write(draftedFrom(view, this.#draft))]);
    }
  }

  /** What this replica has lost is not gone: who has it keeps it. */
  #gaps(from: number, below: number): readonly Uint8Array[] {
    const lost = (this.#stream.store.lost?.sequences ?? [])
      .filter((sequence) => sequence >= from && sequence < below)
      .sort((one, other) => one - other);
    const starts = [from, ...lost.map((sequence) => sequence + 1)];
    return [...lost, below].flatMap((end, at) => {
      const start = starts[at] ?? end;
      return start < end ? [gapOf(start, end)] : [];
    });
  }
}

/** A message that was read, as an entry brings it. The draft is used for it. */
export function draftedFrom(view: MessageView, draft: MessageDraft): MessageDraft {
  draft.clear();
  draft.sequence = view.sequence;
  draft.timeMicros = view.timeMicros;
  draft.restNanos = view.restNanos;
  draft.subject = view.subject;
  if (view.headerLength > 0) {
    draft.setHeaders(view.bytes.subarray(view.headerStart, view.headerStart + view.headerLength));
  }
  draft.setBody(view.bytes.subarray(view.bodyStart, view.bodyStart + view.bodyLength));
  draft.expiresMicros = view.expiresMicros;
  draft.tags = tagsOf(draft.headers);
  draft.messageId = draft.headers.text(natsHeader.messageId);
  return draft;
}

function tagsOf(headers: NatsHeaders): number {
  return (
    (headers.hasValue(natsHeader.messageId) ? messageTag.messageId : 0) |
    (headers.has(natsHeader.streamSource) ? messageTag.sourced : 0) |
    (headers.hasValue(natsHeader.schedule) ? messageTag.schedule : 0)
  );
}

/** No version of entries: these are of copies alone. */
const copyMark = 0;
/** Between two sequences there is nothing. */
const gapKind = 1;
/** Of messages that are gone: they are still known as duplicates. */
const idsKind = 2;

export function gapOf(from: number, below: number): Uint8Array {
  const writer = new VarintWriter();
  writer.byte(copyMark);
  writer.byte(gapKind);
  writer.number(from);
  writer.number(below);
  return writer.bytes.slice();
}

function idsOf({ ids }: Stream, from: number, below: number): readonly Uint8Array[] {
  const found = idsBetween(ids.duplicates, from, below);
  const isEmpty = readIds(found).length === 0;
  const record = new Uint8Array(found.length + 2);
  record.set([copyMark, idsKind]);
  record.set(found, 2);
  return isEmpty ? [] : [record];
}

/** Whether it is of the state that counts when all messages are there. */
export function isOfEnd(entry: Uint8Array): boolean {
  const [mark, kind] = entry;
  return mark !== copyMark && (kind === entryKind.consumer || kind === entryKind.origins);
}

/** What a copy says beside entries. False: it is an entry. */
export function takeBeside(stream: Stream, bytes: Uint8Array): boolean {
  const [mark, kind] = bytes;
  if (mark !== copyMark) {
    return false;
  }
  if (kind === idsKind) {
    const { duplicates, gone } = stream.ids;
    const hash = new IdHash();
    for (const { one, two, three, sequence, timeMicros } of readIds(bytes.subarray(2))) {
      hash.set(one, two, three);
      duplicates.addHashed(hash, sequence, timeMicros);
    }
    gone?.removedMany();
  } else {
    const reader = new VarintReader(bytes.subarray(2));
    clearGap(stream, reader.number(), reader.number());
  }
  return true;
}

/** A replica may still have what the copy has not. */
function clearGap(stream: Stream, from: number, below: number): void {
  const view = new MessageView();
  const { store } = stream;
  for (let next = from; store.next(SubjectFilter.all, next, view) && view.sequence < below; ) {
    const { sequence } = view;
    stream.replay({ kind: "remove", sequence, erases: false, isAcknowledged: false });
    next = sequence + 1;
  }
}

/** Gives each entry of a piece; false: it is not whole, or not taken. */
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
