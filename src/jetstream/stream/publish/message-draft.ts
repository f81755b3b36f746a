// Represents a run of messages that are not stored yet, from the admission rules to the store. A
// single publish is a run of one. A draft is mutable and points into the buffers that its messages
// arrived in, a client's or the Raft log's, so a message needs no copy, string or object. Each
// stream reuses one draft for its publishes; code that stages messages creates its own.

import { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import type { Remover } from "../../removal-log.ts";
import { type CostKind, messageCost, runCost } from "../../store/message-cost.ts";
import { emptyMessage, type MessageRun, messageTag } from "../../store/message-store.ts";
import { isFastBatchReplyAt } from "./fast-batch-reply.ts";
import type { IdHash, RunIds } from "./id-hash.ts";
import { NatsHeaders, natsHeader } from "./nats-headers.ts";

/**
 * The sender of a stream import. It
 * matches no publish.
 */
export const unknownSender = 0;

/** A run is not extended beyond this many messages. */
export const maxRunMessages = 256;

/**
 * Each message after the first has a row of offsets and lengths. The messages of a group have the
 * same subject offset.
 */
const column = {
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
const minRows = 4;

const noBytes: Uint8Array = new Uint8Array(0);
const noRows: Int32Array = new Int32Array(0);
/**
 * The rows of an earlier run. All streams share them, because few runs are in use at the same time.
 */
let spareRows: Int32Array = noRows;

export type Rollup = "" | "sub" | "all";

/**
 * The fields describe the first message. Each further one has the next sequence and is one
 * microsecond later, is in the same buffers, and has headers or an ID if the first one does. A
 * message with another recognized header is always a run of one.
 */
export class MessageDraft {
  readonly kind = "append" as const;
  /** The number of messages. */
  total = 1;
  /** 0 until the draft is committed. A mirrored message has the origin's sequence preset. */
  sequence = 0;
  /** If 0, the messages are stamped when they are committed. */
  timeMicros = 0;
  restNanos = 0;
  /** Messages that arrived together share a round. 0 if the message arrived alone. */
  round = 0;
  /** The subject to store, after any subject transform. */
  readonly subjectBytes: TextBytes = new TextBytes();
  replyBytes: Uint8Array = noBytes;
  replyStart = 0;
  replyLength = 0;
  /**
   * The original reply subject of a fast batch that came through a service import. Otherwise "".
   */
  publisherReply = "";
  /** The client that sent a rollup of all messages, for the log. */
  rollupSender: Remover = null;
  /**
   * The publisher is a client or leaf node of this server. It is set only for a replicated stream.
   */
  hasEnteredHere = false;
  /**
   * Identifies the server that brought the run into this cluster. It is set only for a replicated
   * stream.
   */
  sender: number = unknownSender;
  headerBytes: Uint8Array = noBytes;
  headerStart = 0;
  headerLength = 0;
  bodyBytes: Uint8Array = noBytes;
  bodyStart = 0;
  bodyLength = 0;
  /**
   * True for a message from a mirror, a source or the server itself. It may use headers that
   * clients may not.
   */
  isFromOrigin = false;
  /** For a message from an origin: see `SourceReader.needsConsumer`. */
  needsConsumer = false;
  /** The headers that the server recognizes. `add` does not parse them. */
  readonly headers: NatsHeaders = new NatsHeaders();
  /** The value of Nats-Msg-Id, which is empty if there is none. */
  readonly id: TextBytes = new TextBytes();
  /** The hashes of all message IDs, if they are already known. */
  idHashes: RunIds | null = null;

  // --- decisions of the leader. The entry carries all of them, so applying it needs no clock.
  /** 0 means no TTL, and -1 means that the message never expires. */
  ttlSeconds = 0;
  expiresMicros = 0;
  rollup: Rollup = "";
  /** The subject of a schedule to purge when this message is stored, or "". */
  purgesSchedule = "";
  /** Each message removes all earlier messages on its subject. */
  replaces = false;
  /** A bit set of `messageTag` values. */
  tags = 0;
  /**
   * The stream has interest retention and no consumer matches, so the message gets a sequence but
   * is not stored.
   */
  isUnwanted = false;
  /**
   * The new total of a counter as decimal text, or "" if the message is not a counter increment.
   */
  counterValue = "";

  #rows: Int32Array = noRows;
  /** The size of the subjects, headers and bodies after the first message. */
  #furtherBytes = 0;
  readonly #message: MessageContent = emptyMessage();
  readonly #group: SubjectGroup = new SubjectGroup(this);

  /** Resets the draft to one blank message. */
  clear(): void {
    this.total = 1;
    this.#furtherBytes = 0;
    this.sequence = 0;
    this.timeMicros = 0;
    this.restNanos = 0;
    this.round = 0;
    this.replyLength = 0;
    this.publisherReply = "";
    this.rollupSender = null;
    this.hasEnteredHere = false;
    this.sender = unknownSender;
    this.headerLength = 0;
    this.bodyLength = 0;
    this.isFromOrigin = false;
    this.needsConsumer = false;
    this.id.point(noBytes, 0, 0);
    this.idHashes = null;
    this.ttlSeconds = 0;
    this.expiresMicros = 0;
    this.rollup = "";
    this.purgesSchedule = "";
    this.replaces = false;
    this.tags = 0;
    this.isUnwanted = false;
    this.counterValue = "";
    this.headers.clear();
  }

  // --- the first message

  /** Reading it may allocate a string. */
  get subject(): string {
    return this.subjectBytes.text;
  }

  set subject(subject: string) {
    this.subjectBytes.set(subject);
  }

  setHeaders(bytes: Uint8Array, start = 0, length: number = bytes.length): void {
    this.headerBytes = bytes;
    this.headerStart = start;
    this.headerLength = length;
    this.headers.read(bytes, start, length);
    this.headers.locate(natsHeader.messageId, this.id);
  }

  setBody(bytes: Uint8Array, start = 0, length: number = bytes.length): void {
    this.bodyBytes = bytes;
    this.bodyStart = start;
    this.bodyLength = length;
  }

  setReply(bytes: Uint8Array, start = 0, length: number = bytes.length): void {
    this.replyBytes = bytes;
    this.replyStart = start;
    this.replyLength = length;
  }

  /** A view of the header block, not a copy. */
  get headerBlock(): Uint8Array {
    return this.headerBytes.subarray(this.headerStart, this.headerStart + this.headerLength);
  }

  get body(): Uint8Array {
    return this.bodyBytes.subarray(this.bodyStart, this.bodyStart + this.bodyLength);
  }

  get hasReply(): boolean {
    return this.replyLength > 0;
  }

  get hasId(): boolean {
    return this.id.length > 0;
  }

  /**
   * Whether subjects, headers, bodies and IDs describe the messages completely, so that a `changes`
   * entry can carry them.
   */
  get isPlain(): boolean {
    return (
      this.rollup === "" &&
      this.purgesSchedule === "" &&
      !this.isUnwanted &&
      this.expiresMicros === 0 &&
      this.restNanos === 0 &&
      this.tags === (this.hasId ? messageTag.messageId : 0) &&
      !isFastBatchReplyAt(this.replyBytes, this.replyStart, this.replyLength)
    );
  }

  // --- building a run

  /** Resets the draft to no message. The offsets that are passed to `add` refer to `bytes`. */
  begin(bytes: Uint8Array): void {
    this.clear();
    this.total = 0;
    this.headerBytes = bytes;
    this.bodyBytes = bytes;
  }

  /**
   * Adds a message. It joins the group of the previous one if `subject` is the same offset.
   * `idOffset` counts from `header`.
   */
  add(
    subject: number,
    subjectLength: number,
    header: number,
    headerLength: number,
    body: number,
    bodyLength: number,
    idOffset: number,
    idLength: number,
  ): void {
    const at = ((this.total++ - 1) * columns) | 0;
    if (at < 0) {
      this.subjectBytes.point(this.bodyBytes, subject, subjectLength);
      this.headerStart = header;
      this.headerLength = headerLength;
      this.bodyStart = body;
      this.bodyLength = bodyLength;
      this.id.point(this.headerBytes, header + idOffset, idLength);
      return;
    }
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
    rows[at + column.id] = header + idOffset;
    rows[at + column.idLength] = idLength;
    this.#furtherBytes += subjectLength + headerLength + bodyLength;
  }

  /** Keeps at most the first `total` messages, and always the first one. */
  shorten(total: number): void {
    while (this.total > total && this.total > 1) {
      this.total--;
      this.#furtherBytes -= this.subjectLengthOf(this.total) + this.sizeOf(this.total);
    }
  }

  /** Lets go of the buffers and rows, so that an idle stream does not keep them. */
  release(): void {
    this.begin(noBytes);
    this.subjectBytes.point(noBytes, 0, 0);
    this.groups();
    const { length } = this.#rows;
    if (length > spareRows.length && length <= 2 * maxRunMessages * columns) {
      spareRows = this.#rows;
    }
    this.#rows = noRows;
  }

  #grow(): void {
    const old = this.#rows;
    if (spareRows.length > old.length) {
      this.#rows = spareRows;
      spareRows = noRows;
    } else {
      this.#rows = new Int32Array(Math.max(2 * old.length, minRows * columns));
    }
    if (old.length > 0) {
      this.#rows.set(old);
    }
  }

  // --- reading a run. `index` counts from its first message.

  /** The sequence of the last message. */
  get endSequence(): number {
    return this.sequence + this.total - 1;
  }

  /** The size of the subjects, headers and bodies of all messages. */
  get contentBytes(): number {
    return this.subjectBytes.length + this.sizeOf(0) + this.#furtherBytes;
  }

  /** The size of all messages, as limits count it. */
  cost(kind: CostKind): number {
    return runCost(kind, this.headerLength > 0, this.total, this.contentBytes);
  }

  /** The size of the first message, as limits count it. */
  firstCost(kind: CostKind): number {
    return messageCost(kind, this.subjectBytes.length, this.headerLength, this.bodyLength);
  }

  /**
   * The number of leading messages that cost at most `bytes` together. The first message counts
   * even if it costs more.
   */
  countWithin(kind: CostKind, bytes: number): number {
    let count = this.total;
    for (let cost = this.cost(kind); cost > bytes && count > 1;) {
      count--;
      const contentBytes = this.subjectLengthOf(count) + this.sizeOf(count);
      cost -= runCost(kind, this.headerLength > 0, 1, contentBytes);
    }
    return count;
  }

  subjectStartOf(index: number): number {
    return index === 0 ? this.subjectBytes.start : this.#cell(index, column.subject);
  }

  subjectLengthOf(index: number): number {
    return index === 0 ? this.subjectBytes.length : this.#cell(index, column.subjectLength);
  }

  /** The size of a message's headers and body. */
  sizeOf(index: number): number {
    return index === 0
      ? this.headerLength + this.bodyLength
      : this.#cell(index, column.headerLength) + this.#cell(index, column.bodyLength);
  }

  /** The offset of a message's ID in `id.bytes`. */
  idStartOf(index: number): number {
    return index === 0 ? this.id.start : this.#cell(index, column.id);
  }

  idLengthOf(index: number): number {
    return index === 0 ? this.id.length : this.#cell(index, column.idLength);
  }

  hashId(index: number, into: IdHash): void {
    if (this.idHashes === null) {
      into.ofBytes(this.id.bytes, this.idStartOf(index), this.idLengthOf(index));
    } else {
      this.idHashes.read(index, into);
    }
  }

  /** Copies the ID of the last message, which may be empty. */
  copyLastId(into: TextBytes): void {
    const last = this.total - 1;
    into.copy(this.id.bytes, this.idStartOf(last), this.idLengthOf(last));
  }

  /**
   * Returns a cursor before the first group. A draft has only one, so iterations cannot be nested.
   */
  groups(): SubjectGroup {
    const message = this.#message;
    message.restNanos = this.restNanos;
    message.headerBytes = this.headerBytes;
    message.bodyBytes = this.bodyBytes;
    message.expiresMicros = this.expiresMicros;
    message.tags = this.tags;
    return this.#group.rewind();
  }

  /** Only the cursor calls this. The result is valid until the next call. */
  select(index: number): MessageContent {
    const message = this.#message;
    message.sequence = this.sequence + index;
    message.timeMicros = this.timeMicros + index;
    if (index === 0) {
      message.headerStart = this.headerStart;
      message.headerLength = this.headerLength;
      message.bodyStart = this.bodyStart;
      message.bodyLength = this.bodyLength;
    } else {
      const rows = this.#rows;
      const at = ((index - 1) * columns) | 0;
      message.headerStart = rows[at + column.header] ?? 0;
      message.headerLength = rows[at + column.headerLength] ?? 0;
      message.bodyStart = rows[at + column.body] ?? 0;
      message.bodyLength = rows[at + column.bodyLength] ?? 0;
    }
    return message;
  }

  #cell(index: number, of: number): number {
    return this.#rows[(Math.imul(index - 1, columns) + of) | 0] ?? 0;
  }
}

/**
 * A cursor over the groups of a draft. A group is adjacent messages on one subject, which a store
 * appends in one call.
 */
export class SubjectGroup implements MessageRun {
  readonly subject: TextBytes = new TextBytes();
  /** The index of the group's first message in the draft. */
  first = 0;
  count = 0;
  contentBytes = 0;
  /** Covers the groups from the boundary on. */
  taggedCount = 0;
  readonly #draft: MessageDraft;

  constructor(draft: MessageDraft) {
    this.#draft = draft;
  }

  get lastSequence(): number {
    return this.#draft.sequence + this.first + this.count - 1;
  }

  rewind(): this {
    this.first = 0;
    this.count = 0;
    this.subject.point(noBytes, 0, 0);
    return this;
  }

  /**
   * Advances to the next group, and returns false if there is none. The message at index `boundary`
   * always starts a group.
   */
  next(boundary = 0): boolean {
    const draft = this.#draft;
    const first = this.first + this.count;
    if (first >= draft.total) {
      return false;
    }
    const end = first < boundary && boundary < draft.total ? boundary : draft.total;
    const start = draft.subjectStartOf(first);
    const length = draft.subjectLengthOf(first);
    let bytes = length + draft.sizeOf(first);
    let index = first + 1;
    for (; index < end && draft.subjectStartOf(index) === start; index++) {
      bytes += length + draft.sizeOf(index);
    }
    this.first = first;
    this.count = index - first;
    this.contentBytes = bytes;
    this.taggedCount = first === boundary ? draft.total - first : 0;
    this.subject.point(draft.subjectBytes.bytes, start, length);
    return true;
  }

  select(index: number): MessageContent {
    return this.#draft.select(this.first + index);
  }
}
