// Represents a message delivered to a receiver inside the server. PassingMessage reads a handoff
// row in place and is valid only until the delivering call returns. KeptMessage is a copy that may
// be retained.

import { utf8Text } from "../base/bytes.ts";
import { passingBytes } from "../base/passing-bytes.ts";
import { textAt } from "../base/text.ts";
import { TextCache } from "../base/text-cache.ts";
import type { HandoffRows, PublishOptions } from "../wasm/fabric.ts";
import type { AccountIndex, SlotIndex, SubscriptionRef } from "../wasm/fabric-handles.ts";

const noBytes = new Uint8Array(0);

export type KeptMessage = PublishOptions;

/**
 * One object is reused for all rows, so a reference kept after deliver() returns reads a different
 * message.
 */
export class PassingMessage {
  /**
   * Identifies the routing pass, and is equal for all of its messages; 0 if unknown. Only the
   * router sets it.
   */
  round = 0;
  /** All rows being delivered, for receivers that process several at once. */
  readonly rows: HandoffRows;
  readonly #subjects: TextCache = new TextCache();
  #row = 0;
  #subject: string | null = null;
  #isSubjectOverridden = false;
  #reply: string | null = null;

  constructor(rows: HandoffRows) {
    this.rows = rows;
  }

  /** Only the router may call this. */
  moveTo(row: number): void {
    this.#row = row;
    this.#isSubjectOverridden = false;
    this.#subject = null;
    this.#reply = null;
  }

  /**
   * Marks the next `count` rows as consumed together with this one, so that the router skips them.
   */
  take(count: number): void {
    this.#row += count;
  }

  /**
   * Overrides `subject` for this delivery of an imported message. The row's bytes keep the
   * published subject.
   */
  overrideSubject(subject: string): void {
    this.#subject = subject;
    this.#isSubjectOverridden = true;
  }

  /** The published subject of any row. */
  subjectAt(row: number): string {
    return this.textAt(this.rows.subjectStart(row), this.rows.subjectLength(row));
  }

  /** A range of `bytes` as text. Text that repeats is not allocated again. */
  textAt(start: number, length: number): string {
    return this.#subjects.at(this.rows.bytes, start, length);
  }

  /** Whether `overrideSubject` was called for this delivery. */
  get isSubjectOverridden(): boolean {
    return this.#isSubjectOverridden;
  }

  /** The row number, as needed by fabric.forward. */
  get row(): number {
    return this.#row;
  }

  get account(): AccountIndex {
    return this.rows.account(this.#row);
  }

  /** The publishing connection's slot, or noSlot. */
  get origin(): SlotIndex {
    return this.rows.origin(this.#row);
  }

  get subscription(): SubscriptionRef {
    return this.rows.subscription(this.#row);
  }

  get subject(): string {
    this.#subject ??= this.subjectAt(this.#row);
    return this.#subject;
  }

  /** The reply subject; "" if there is none. */
  get reply(): string {
    this.#reply ??= textAt(
      this.rows.bytes,
      this.rows.replyStart(this.#row),
      this.rows.replyLength(this.#row),
    );
    return this.#reply;
  }

  get hasReply(): boolean {
    return this.rows.replyLength(this.#row) > 0;
  }

  /** The subject that an internal sender chose to show to receivers, or else `subject`. */
  get displaySubject(): string {
    const length = this.rows.displayLength(this.#row);
    return length === 0
      ? this.subject
      : textAt(this.rows.bytes, this.rows.displayStart(this.#row), length);
  }

  // --- the same fields as ranges of `bytes`, for receivers that avoid creating strings

  get bytes(): Uint8Array {
    return this.rows.bytes;
  }

  get subjectStart(): number {
    return this.rows.subjectStart(this.#row);
  }

  get subjectLength(): number {
    return this.rows.subjectLength(this.#row);
  }

  get replyStart(): number {
    return this.rows.replyStart(this.#row);
  }

  get replyLength(): number {
    return this.rows.replyLength(this.#row);
  }

  get headerStart(): number {
    return this.rows.headerStart(this.#row);
  }

  get bodyStart(): number {
    return this.rows.bodyStart(this.#row);
  }

  get headerLength(): number {
    return this.rows.headerLength(this.#row);
  }

  get bodyLength(): number {
    return this.rows.bodyLength(this.#row);
  }

  /** A view of the header block, without copying; empty if there is none. */
  get headers(): Uint8Array {
    return this.#view(this.rows.headerStart(this.#row), this.rows.headerLength(this.#row));
  }

  /** A view of the body, without copying. */
  get body(): Uint8Array {
    return this.#view(this.rows.bodyStart(this.#row), this.rows.bodyLength(this.#row));
  }

  /** The body as UTF-8. */
  bodyText(): string {
    return utf8Text(this.body);
  }

  keep(): KeptMessage {
    return {
      subject: this.subject,
      reply: this.reply,
      headers: this.headerLength === 0 ? noBytes : this.headers.slice(),
      body: this.bodyLength === 0 ? noBytes : this.body.slice(),
      account: this.account,
      origin: this.origin,
    };
  }

  #view(start: number, length: number): Uint8Array {
    return length === 0 ? noBytes : this.rows.bytes.subarray(start, start + length);
  }
}

/** Encodes a text body as `passingBytes`, to be copied at once. Returns a byte body unchanged. */
export function messageBytes(body: Uint8Array | string): Uint8Array {
  if (typeof body !== "string") {
    return body;
  }
  return body === "" ? noBytes : passingBytes(body);
}

/** Returns a copy of the message's reply subject. */
export function replyOf({ bytes, replyStart, replyLength }: PassingMessage): Uint8Array {
  return bytes.slice(replyStart, replyStart + replyLength);
}
