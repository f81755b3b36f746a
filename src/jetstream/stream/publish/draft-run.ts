// Represents a run: consecutive publishes that are stored as one entry. Either none has headers or each has only a message ID.
// Adjacent messages on one subject form a group that shares its fields, and no bytes are copied. Like a draft, a run is mutable
// and reused.

import { byteTextAt } from "../../../base/byte-text.ts";
import {
  emptyMessage,
  type MessageRun,
  messageTag,
  type NewMessage,
} from "../../store/message-store.ts";
import { MessageDraft } from "./message-draft.ts";
import { idEnd, idStart, RunIds } from "./run-ids.ts";

/** Locates the parts of received messages in their buffer. */
export interface PublishRows {
  readonly bytes: Uint8Array;
  headerStart(row: number): number;
  headerLength(row: number): number;
  bodyStart(row: number): number;
  bodyLength(row: number): number;
  contentBytes(row: number, count: number): number;
  sameSubject(row: number, max: number): number;
}

export class DraftRun implements MessageRun {
  readonly kind = "run" as const;
  /** The number of messages in the whole run. */
  total = 0;
  /** True if each message has a message ID and no other header. `ids` then holds the IDs in order. */
  hasHeaders = false;
  #ids: RunIds | null = null;
  // These fields describe the same-subject group that `next` last advanced to.
  count = 0;
  contentBytes = 0;
  firstSequence = 0;
  firstMicros = 0;
  readonly #rows: PublishRows;
  readonly #subjectAt: (row: number) => string;
  #firstRow = 0;
  #lastRow = 0;
  #left = 0;
  readonly #message: NewMessage = emptyMessage();

  constructor(rows: PublishRows, subjectAt: (row: number) => string) {
    this.#rows = rows;
    this.#subjectAt = subjectAt;
  }

  /** Only meaningful if the run has headers. */
  get ids(): RunIds {
    this.#ids ??= new RunIds();
    return this.#ids;
  }

  /** The size of the whole run. */
  get totals(): Pick<MessageRun, "count" | "hasHeaders" | "contentBytes"> {
    const { total, hasHeaders } = this;
    const contentBytes = this.#rows.contentBytes(this.#lastRow - total + 1, total);
    return { count: total, hasHeaders, contentBytes };
  }

  get subject(): string {
    return this.#message.subject;
  }

  get lastSequence(): number {
    return this.firstSequence + this.count - 1;
  }

  /** The ID of the last message, or "" if it has none. */
  get lastMessageId(): string {
    return this.hasHeaders ? this.#rowId(this.#lastRow) : "";
  }

  /**
   * Starts a run at this sequence and time. Each further message gets the next sequence and a timestamp one microsecond later.
   */
  begin(firstRow: number, total: number, firstSequence: number, firstMicros: number): void {
    this.total = total;
    this.hasHeaders = this.#rows.headerLength(firstRow) > 0;
    this.#lastRow = firstRow + total - 1;
    this.count = 0;
    this.firstSequence = firstSequence;
    this.#firstRow = firstRow;
    this.firstMicros = firstMicros;
    this.#left = total;
    const message = this.#message;
    message.headerBytes = this.#rows.bytes;
    message.headerLength = 0;
    message.bodyBytes = this.#rows.bytes;
    message.tags = this.hasHeaders ? messageTag.messageId : 0;
  }

  /** Starts again at the first message. */
  rewind(): void {
    const firstRow = this.#lastRow - this.total + 1;
    const passed = this.#firstRow - firstRow;
    this.begin(firstRow, this.total, this.firstSequence - passed, this.firstMicros - passed);
  }

  /** A copy of one message of a run without headers; null if the sequence is not in the run. The run must be rewound. */
  draftAt(sequence: number): MessageDraft | null {
    let draft: MessageDraft | null = null;
    while (draft === null && sequence >= this.firstSequence && this.next()) {
      if (sequence <= this.lastSequence) {
        const { timeMicros, bodyBytes, bodyStart, bodyLength } = this.select(
          sequence - this.firstSequence,
        );
        draft = new MessageDraft();
        draft.sequence = sequence;
        draft.timeMicros = timeMicros;
        draft.subject = this.subject;
        draft.setBody(bodyBytes.subarray(bodyStart, bodyStart + bodyLength));
      }
    }
    this.rewind();
    return draft;
  }

  /** Advances to the next group of messages on one subject. Returns false at the end of the run. */
  next(): boolean {
    const { count } = this;
    this.firstSequence += count;
    this.#firstRow += count;
    this.firstMicros += count;
    if (this.#left === 0) {
      this.count = 0;
      return false;
    }
    this.count = this.#rows.sameSubject(this.#firstRow, this.#left);
    this.#left -= this.count;
    this.contentBytes = this.#rows.contentBytes(this.#firstRow, this.count);
    this.#message.subject = this.#subjectAt(this.#firstRow);
    return true;
  }

  select(index: number): NewMessage {
    const message = this.#message;
    const row = this.#firstRow + index;
    message.sequence = this.firstSequence + index;
    message.timeMicros = this.firstMicros + index;
    if (this.hasHeaders) {
      message.headerStart = this.#rows.headerStart(row);
      message.headerLength = this.#rows.headerLength(row);
    }
    message.bodyStart = this.#rows.bodyStart(row);
    message.bodyLength = this.#rows.bodyLength(row);
    return message;
  }

  #rowId(row: number): string {
    const rows = this.#rows;
    const length = rows.headerLength(row) - idStart - idEnd;
    return byteTextAt(rows.bytes, rows.headerStart(row) + idStart, length);
  }
}
