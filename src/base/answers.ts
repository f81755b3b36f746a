// Defines a queue of server-generated replies, each delayed until its ticket (an ordered number) is
// released. The caller decides what a ticket represents, for example a write that must be synced
// first.

/** What happens to a delayed reply if the operation that it waits for fails. */
export const answerFate = {
  /** The reply reports success, so its body is replaced with an error. */
  promise: 1,
  /** The reply does not report success, so it is sent unchanged. */
  refusal: 2,
  /** The message describes data that was lost, so it is dropped. */
  report: 3,
} as const;
export type AnswerFate = (typeof answerFate)[keyof typeof answerFate];

/** Locates the reply subjects of a batch of consecutive messages, one message per row. */
export interface ReplyRows {
  readonly bytes: Uint8Array;
  replyStart(row: number): number;
  /** 0 if the message has no reply subject. */
  replyLength(row: number): number;
}

/**
 * Delayed replies are sent in order. All bytes passed in are copied. Disposing drops the delayed
 * replies and any added later.
 */
export interface Answers extends Disposable {
  /** The number of delayed replies. */
  readonly count: number;
  /** Sets the text that precedes the number in replies added with `addNumber`. */
  setText(text: Uint8Array): void;
  /**
   * Adds a reply made of the text, `value` and a closing brace, to subject bytes[start, start +
   * length). Its fate is `promise`.
   */
  addNumber(ticket: number, value: number, bytes: Uint8Array, start: number, length: number): void;
  /**
   * Like `addNumber`, for each row that has a reply subject. The number starts at `value` and
   * increases by one per row.
   */
  addNumbers(ticket: number, value: number, rows: ReplyRows, row: number, count: number): void;
  add(
    ticket: number,
    fate: AnswerFate,
    to: Uint8Array,
    headers: Uint8Array,
    body: Uint8Array,
  ): void;
  /** The subjects of the numbered replies among the oldest `maxCount`, by their numbers. */
  subjectsByNumber(maxCount: number): ReadonlyMap<number, string>;
  /** Sends all replies up to this ticket. Delivery to subscribers inside the server is deferred. */
  release(ticket: number): void;
  /**
   * Handles every delayed reply according to its `AnswerFate`. Replies with the fate `promise` are
   * sent with this body.
   */
  fail(body: Uint8Array): void;
}
