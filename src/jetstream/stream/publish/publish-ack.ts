// What a stream has to say and may not say yet: acknowledgements, refusals, answers and republished messages, in order.
// Each waits until the store's ticket it was queued with is durable; all that may go leave in one go. The waiting is the
// account client's; here stands what is said.

import { type Answers, answerFate, type ReplyRows } from "../../../base/answers.ts";
import { utf8Bytes } from "../../../base/bytes.ts";
import { goJson } from "../../../base/go-json.ts";
import { OutgoingMessage } from "../../../base/outgoing-message.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { AccountClient } from "../../client/account-client.ts";

const none: Uint8Array = new Uint8Array(0);
/** The one refusal that says it in a status, too. */
const busy = apiErrors.streamTooManyRequests.errCode;
const tooManyRequests = utf8Bytes("NATS/1.0 429 Too Many Requests\r\n\r\n");
const noResponders = utf8Bytes("NATS/1.0 503\r\n\r\n");

export class AckQueue implements Disposable {
  readonly #accountClient: AccountClient;
  readonly #name: string;
  #answers: Answers;
  #domain = "";

  constructor(accountClient: AccountClient, name: string) {
    this.#accountClient = accountClient;
    this.#name = name;
    this.#answers = accountClient.openAnswers();
    this.setDomain("");
  }

  get size(): number {
    return this.#answers.count;
  }

  setDomain(domain: string): void {
    this.#domain = domain;
    this.#answers.setText(utf8Bytes(`${this.#opening()}"seq":`));
  }

  /** The plain acknowledgement; the bytes are those of the reply subject. */
  acknowledge(
    ticket: number,
    sequence: number,
    to: Uint8Array,
    toStart: number,
    toLength: number,
  ): void {
    this.#answers.addNumber(ticket, sequence, to, toStart, toLength);
  }

  /** The same for each of these rows that has a reply; the sequence counts up with them. */
  acknowledgeRows(
    ticket: number,
    firstSequence: number,
    rows: ReplyRows,
    firstRow: number,
    count: number,
  ): void {
    this.#answers.addNumbers(ticket, firstSequence, rows, firstRow, count);
  }

  /** `more` stands behind the sequence: `,"duplicate": true`. */
  acknowledgeWith(ticket: number, sequence: number, to: Uint8Array, more: string): void {
    const body = utf8Bytes(`${this.#opening()}"seq":${sequence}${more}}`);
    this.sendAcknowledgement(ticket, to, body);
  }

  refuse(ticket: number, to: Uint8Array, error: ApiError): void {
    const headers = error.errCode === busy ? tooManyRequests : none;
    this.#answers.add(ticket, answerFate.refusal, to, headers, this.#refusalBody(error));
  }

  /** Out of line and at once: when the queue must not grow. */
  refuseNow(to: Uint8Array, error: ApiError): void {
    const headers = error.errCode === busy ? tooManyRequests : none;
    this.#accountClient.deliver(outgoing(to, headers, this.#refusalBody(error)));
  }

  /** As if nobody had been there: clients try again by themselves, and somebody else takes it then. */
  sendNoResponders(to: Uint8Array): void {
    this.#accountClient.deliver(outgoing(to, noResponders, none));
  }

  /** Any message; it is dropped when what was stored before cannot become durable. */
  send(ticket: number, to: Uint8Array, headers: Uint8Array, body: Uint8Array): void {
    this.#answers.add(ticket, answerFate.report, to, headers, body);
  }

  /** An acknowledgement whose text the caller wrote. */
  sendAcknowledgement(ticket: number, to: Uint8Array, body: Uint8Array): void {
    this.#answers.add(ticket, answerFate.promise, to, none, body);
  }

  /** Delivers all whose ticket is durable. */
  release(durable: number): void {
    this.#answers.release(durable);
  }

  /** Nothing gets durable any more: acknowledgements become refusals. */
  fail(reason: string): void {
    this.#answers.fail(this.#refusalBody(apiErrors.streamStoreFailed(reason)));
  }

  /** What waits is never said. */
  forget(): void {
    this.#answers[Symbol.dispose]();
    this.#answers = this.#accountClient.openAnswers();
    this.setDomain(this.#domain);
  }

  /** Nothing is said any more. */
  [Symbol.dispose](): void {
    this.#answers[Symbol.dispose]();
  }

  #opening(): string {
    const stream = JSON.stringify(this.#name);
    return this.#domain === ""
      ? `{"stream":${stream},`
      : `{"stream":${stream},"domain":${JSON.stringify(this.#domain)},`;
  }

  #refusalBody({ code, errCode, description }: ApiError): Uint8Array {
    const error = `{"code":${code},"err_code":${errCode},"description":${goJson(description)}}`;
    return utf8Bytes(`{"error":${error},"stream":${JSON.stringify(this.#name)},"seq":0}`);
  }
}

function outgoing(to: Uint8Array, headers: Uint8Array, body: Uint8Array): OutgoingMessage {
  const message = new OutgoingMessage();
  message.toBytes = to;
  message.toLength = to.length;
  message.headerBytes = headers;
  message.headerLength = headers.length;
  message.bodyBytes = body;
  message.bodyLength = body.length;
  return message;
}
