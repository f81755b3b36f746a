// Represents a run: consecutive publishes that are proposed and stored as one entry. It locates each message in the buffer that it
// arrived in, a client's or the Raft log's, so a message needs no copy, string or object. Adjacent messages on one subject form a
// group. Like a draft, a run is mutable and reused.

import { TextBytes } from "../../../base/text-bytes.ts";
import {
  emptyMessage,
  type MessageContent,
  type MessageRun,
  messageTag,
} from "../../store/message-store.ts";
import type { IdHash } from "./id-hash.ts";
import type { RunIds } from "./run-ids.ts";

/** A run is not extended beyond this many messages. */
export const maxRunMessages = 256;

const column = {
  /** The messages of a group have the same offset here. */
  subject: 0,
  subjectLength: 1,
  header: 2,
  headerLength: 3,
  body: 4,
  bodyLength: 5,
  id: 6,
  idLength: 7,
} as const;
const columns = 8;
/** An idle run keeps space for this many messages. */
const keptMessages = 4;

const noBytes: Uint8Array = new Uint8Array(0);
const noRows: Int32Array = new Int32Array(0);
/** The rows of an earlier long run. All streams share them, because few runs are in use at the same time. */
let spareRows: Int32Array = noRows;

export class DraftRun implements MessageRun {
  readonly kind = "run" as const;
  /** The number of messages in the whole run, and the size of their subjects, headers and bodies. */
  total = 0;
  totalBytes = 0;
  /** The sequence and time of the first message. Each further one has the next sequence and is one microsecond later. */
  startSequence = 0;
  startMicros = 0;
  /** Either all messages have headers or none does, and the same goes for message IDs. */
  hasHeaders = false;
  hasIds = false;
  /** The last message of each group removes all earlier messages on its subject. */
  replaces = false;
  /** The hashes of the message IDs, if they are already known. */
  ids: RunIds | null = null;
  // These fields describe the group that `next` last advanced to.
  readonly subject: TextBytes = new TextBytes();
  count = 0;
  contentBytes = 0;
  firstSequence = 0;
  #firstRow = 0;
  #rows: Int32Array = noRows;
  #subjects: Uint8Array = noBytes;
  readonly #message: MessageContent = emptyMessage();

  /** The sequence of the last message of the whole run. */
  get endSequence(): number {
    return this.startSequence + this.total - 1;
  }

  /** Starts an empty run. Offsets refer to `bytes`, and those of subjects to `subjects`. */
  begin(
    bytes: Uint8Array,
    hasHeaders: boolean,
    hasIds: boolean,
    subjects: Uint8Array = bytes,
  ): void {
    this.total = 0;
    this.totalBytes = 0;
    this.hasHeaders = hasHeaders;
    this.hasIds = hasIds;
    this.replaces = false;
    this.ids = null;
    this.#subjects = subjects;
    this.#message.headerBytes = bytes;
    this.#message.bodyBytes = bytes;
    this.#message.tags = hasIds ? messageTag.messageId : 0;
    this.rewind();
  }

  /** Adds a message. It joins the group of the previous one if `subject` is the same offset. */
  add(
    subject: number,
    subjectLength: number,
    header: number,
    headerLength: number,
    body: number,
    bodyLength: number,
  ): void {
    const at = this.total * columns;
    if (at === this.#rows.length) {
      this.#grow();
    }
    const rows = this.#rows;
    rows[at + column.subject] = subject;
    rows[at + column.subjectLength] = subjectLength;
    rows[at + column.header] = header;
    rows[at + column.headerLength] = headerLength;
    rows[at + column.body] = body;
    rows[at + column.bodyLength] = bodyLength;
    this.total++;
    this.totalBytes += subjectLength + headerLength + bodyLength;
  }

  /** Locates the ID of the message that was added last. `offset` counts from the start of its headers. */
  addId(offset: number, length: number): void {
    const at = (this.total - 1) * columns;
    this.#rows[at + column.id] = offset;
    this.#rows[at + column.idLength] = length;
  }

  /** Empties the run and lets go of its buffers. */
  end(): void {
    this.begin(noBytes, false, false);
    this.subject.point(noBytes, 0, 0);
    const { length } = this.#rows;
    if (length > keptMessages * columns) {
      spareRows = length <= 2 * maxRunMessages * columns ? this.#rows : spareRows;
      this.#rows = noRows;
    }
  }

  /** Goes back to before the first group. */
  rewind(): void {
    this.#firstRow = 0;
    this.count = 0;
  }

  /** Advances to the next group. Returns false at the end of the run. */
  next(): boolean {
    const rows = this.#rows;
    const first = this.#firstRow + this.count;
    this.#firstRow = first;
    this.count = 0;
    if (first >= this.total) {
      return false;
    }
    const subject = rows[first * columns + column.subject] ?? 0;
    const subjectLength = rows[first * columns + column.subjectLength] ?? 0;
    let row = first;
    let bytes = 0;
    for (; row < this.total && rows[row * columns + column.subject] === subject; row++) {
      const at = row * columns;
      bytes +=
        subjectLength + (rows[at + column.headerLength] ?? 0) + (rows[at + column.bodyLength] ?? 0);
    }
    this.count = row - first;
    this.contentBytes = bytes;
    this.firstSequence = this.startSequence + first;
    this.subject.point(this.#subjects, subject, subjectLength);
    return true;
  }

  select(index: number): MessageContent {
    const message = this.#message;
    const rows = this.#rows;
    const row = this.#firstRow + index;
    const at = row * columns;
    message.sequence = this.startSequence + row;
    message.timeMicros = this.startMicros + row;
    message.headerStart = rows[at + column.header] ?? 0;
    message.headerLength = rows[at + column.headerLength] ?? 0;
    message.bodyStart = rows[at + column.body] ?? 0;
    message.bodyLength = rows[at + column.bodyLength] ?? 0;
    return message;
  }

  // --- message IDs. `row` counts from the start of the whole run.

  idOffset(row: number): number {
    return this.#rows[row * columns + column.id] ?? 0;
  }

  idLength(row: number): number {
    return this.#rows[row * columns + column.idLength] ?? 0;
  }

  hashId(row: number, into: IdHash): void {
    if (this.ids === null) {
      into.ofBytes(this.#message.headerBytes, this.#idStart(row), this.idLength(row));
    } else {
      this.ids.read(row, into);
    }
  }

  /** Copies the ID of the last message, which is empty if the run has no IDs. */
  copyLastId(into: TextBytes): void {
    const row = this.total - 1;
    into.copy(this.#message.headerBytes, this.#idStart(row), this.hasIds ? this.idLength(row) : 0);
  }

  #idStart(row: number): number {
    return (this.#rows[row * columns + column.header] ?? 0) + this.idOffset(row);
  }

  #grow(): void {
    const old = this.#rows;
    if (old.length > 0 && spareRows.length > old.length) {
      this.#rows = spareRows;
      spareRows = noRows;
    } else {
      this.#rows = new Int32Array(Math.max(2 * old.length, keptMessages * columns));
    }
    this.#rows.set(old);
  }
}
