// Implements the twin's deferred replies: a list of messages, each delivered like any other once
// its ticket is reached.

import {
  type AnswerFate,
  type Answers,
  answerFate,
  type ReplyRows,
} from "../../src/base/answers.ts";
import { OutgoingMessage } from "../../src/base/outgoing-message.ts";
import { textAt, textOfBytes } from "../../src/base/text.ts";

interface Waiting {
  readonly ticket: number;
  /** Whether the configured text is prepended to the body. */
  readonly isNumber: boolean;
  readonly fate: AnswerFate;
  readonly to: Uint8Array;
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
}

const none = new Uint8Array(0);
const encoder = new TextEncoder();

export class PlainAnswers implements Answers {
  readonly #deliver: (message: OutgoingMessage) => void;
  readonly #onLeft: () => void;
  #waiting: Waiting[] = [];
  #text: Uint8Array = none;
  #isClosed = false;

  constructor(deliver: (message: OutgoingMessage) => void, onLeft: () => void = () => undefined) {
    this.#deliver = deliver;
    this.#onLeft = onLeft;
  }

  get count(): number {
    return this.#waiting.length;
  }

  setText(text: Uint8Array): void {
    this.#text = text.slice();
  }

  addNumber(ticket: number, value: number, bytes: Uint8Array, start: number, length: number): void {
    if (this.#isClosed) {
      return;
    }
    const to = bytes.slice(start, start + length);
    const number = encoder.encode(`${value}}`);
    const { promise } = answerFate;
    const rest = { to, headers: none, body: number };
    this.#waiting.push({ ticket, isNumber: true, fate: promise, ...rest });
  }

  addNumbers(ticket: number, value: number, rows: ReplyRows, row: number, count: number): void {
    for (let index = 0; index < count; index++) {
      const length = rows.replyLength(row + index);
      if (length > 0) {
        this.addNumber(ticket, value + index, rows.bytes, rows.replyStart(row + index), length);
      }
    }
  }

  add(
    ticket: number,
    fate: AnswerFate,
    to: Uint8Array,
    headers: Uint8Array,
    body: Uint8Array,
  ): void {
    if (this.#isClosed) {
      return;
    }
    const kept = { to: to.slice(), headers: headers.slice(), body: body.slice() };
    this.#waiting.push({ ticket, isNumber: false, fate, ...kept });
  }

  subjectsByNumber(maxCount: number): ReadonlyMap<number, string> {
    const numbered = this.#waiting.slice(0, maxCount).filter(({ isNumber }) => isNumber);
    return new Map(
      numbered.map(({ body, to }) => [Number(textAt(body, 0, body.length - 1)), textOfBytes(to)]),
    );
  }

  release(ticket: number): void {
    while (this.#waiting.length > 0 && (this.#waiting[0]?.ticket ?? 0) <= ticket) {
      const next = this.#waiting.shift();
      if (next !== undefined) {
        this.#send(next.to, next.headers, this.#bodyOf(next));
      }
    }
    this.#onLeft();
  }

  fail(body: Uint8Array): void {
    for (const next of this.#waiting.splice(0)) {
      if (next.fate === answerFate.refusal) {
        this.#send(next.to, next.headers, next.body);
      } else if (next.fate === answerFate.promise) {
        this.#send(next.to, none, body);
      }
    }
    this.#onLeft();
  }

  [Symbol.dispose](): void {
    this.#waiting = [];
    this.#isClosed = true;
  }

  /** Uses the text that is configured when the reply is sent, not when it was queued. */
  #bodyOf({ isNumber, body }: Waiting): Uint8Array {
    return isNumber ? joined(this.#text, body) : body;
  }

  #send(to: Uint8Array, headers: Uint8Array, body: Uint8Array): void {
    const message = new OutgoingMessage();
    message.toBytes = to;
    message.toLength = to.length;
    message.headerBytes = headers;
    message.headerLength = headers.length;
    message.bodyBytes = body;
    message.bodyLength = body.length;
    message.isOnce = true;
    this.#deliver(message);
  }
}

function joined(one: Uint8Array, other: Uint8Array): Uint8Array {
  const whole = new Uint8Array(one.length + other.length);
  whole.set(one);
  whole.set(other, one.length);
  return whole;
}
