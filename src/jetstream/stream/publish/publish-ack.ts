// Queues a stream's acknowledgements, errors, replies and republished messages in order. Each waits
// until its ticket is durable, and all that are ready are sent together. The account client keeps
// the queue; this file builds the messages.

import { type Answers, answerFate, type ReplyRows } from "../../../base/answers.ts";
import { OutgoingMessage } from "../../../base/outgoing-message.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { goJson } from "../../../formats/go-json.ts";
import { isMqttStream } from "../../../subjects/reserved.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { AccountClient } from "../../client/account-client.ts";
import type { KeptReplies } from "../committer.ts";

const none: Uint8Array = new Uint8Array(0);
/** The only error that is also reported in a status header. */
const busy = apiErrors.streamTooManyRequests.errCode;
const tooManyRequests = utf8Bytes("NATS/1.0 429 Too Many Requests\r\n\r\n");
const noResponders = utf8Bytes("NATS/1.0 503\r\n\r\n");

export class AckQueue implements Disposable {
  readonly #accountClient: AccountClient;
  readonly #name: string;
  #answers: Answers;
  #abandoned: KeptReplies | null = null;
  #domain = "";
  /** The error response that replaces every acknowledgement, once the store has failed. */
  #failure: Uint8Array | null = null;

  constructor(accountClient: AccountClient, name: string, domain = "") {
    this.#accountClient = accountClient;
    this.#name = name;
    this.#answers = accountClient.openAnswers();
    this.setDomain(domain);
  }

  get size(): number {
    return this.#answers.count;
  }

  setDomain(domain: string): void {
    this.#domain = domain;
    this.#answers.setText(utf8Bytes(`${this.#opening()}"seq":`));
  }

  /** Queues a plain acknowledgement. `to`, `toStart` and `toLength` locate the reply subject. */
  acknowledge(
    ticket: number,
    sequence: number,
    to: Uint8Array,
    toStart: number,
    toLength: number,
  ): void {
    this.#answers.addNumber(ticket, sequence, to, toStart, toLength);
  }

  /**
   * Queues an acknowledgement for each row that has a reply subject. The rows have consecutive
   * sequences.
   */
  acknowledgeRows(
    ticket: number,
    firstSequence: number,
    rows: ReplyRows,
    firstRow: number,
    count: number,
  ): void {
    this.#answers.addNumbers(ticket, firstSequence, rows, firstRow, count);
  }

  /** `more` is JSON text to insert after the sequence, such as `,"duplicate": true`. */
  acknowledgeWith(ticket: number, sequence: number, to: Uint8Array, more: string): void {
    const body = utf8Bytes(`${this.#opening()}"seq":${sequence}${more}}`);
    this.sendAcknowledgement(ticket, to, body);
  }

  /**
   * `isTentative`: the reason may depend on entries that are not committed, so it is withheld if
   * they fail.
   */
  refuse(ticket: number, to: Uint8Array, error: ApiError, isTentative = false): void {
    const headers = error.errCode === busy ? tooManyRequests : none;
    const fate = isTentative ? answerFate.promise : answerFate.refusal;
    this.#answers.add(ticket, fate, to, headers, this.#refusalBody(error));
  }

  /**
   * The entry server of a repeated publish drops responses that begin with the error, because they
   * may be from the failed leader.
   */
  refuseRepeated(ticket: number, to: Uint8Array, error: ApiError): void {
    this.acknowledgeWith(ticket, 0, to, `,"error":${errorJson(error)}`);
  }

  /** Sends an error immediately, bypassing the queue. Used when the queue must not grow. */
  refuseNow(to: Uint8Array, error: ApiError): void {
    const headers = error.errCode === busy ? tooManyRequests : none;
    this.#accountClient.deliver(OutgoingMessage.of(to, headers, this.#refusalBody(error)));
  }

  /**
   * Refuses a publish because the stream stops here. After "no responders", some clients retry on
   * their own, so there is no response if a successor may have received the message too.
   */
  refuseUnavailable(to: Uint8Array, mayBeStored: boolean): void {
    if (mayBeStored ? isMqttStream(this.#name) : reportsOutageAsError(this.#name)) {
      this.refuseNow(to, apiErrors.clusterNotAvail);
    } else if (!mayBeStored) {
      this.#accountClient.deliver(OutgoingMessage.of(to, noResponders, none));
    }
  }

  /** Queues an arbitrary message. It is dropped if its ticket cannot become durable. */
  send(ticket: number, to: Uint8Array, headers: Uint8Array, body: Uint8Array): void {
    this.#answers.add(ticket, answerFate.report, to, headers, body);
  }

  /** Queues an acknowledgement with a body that the caller built. */
  sendAcknowledgement(ticket: number, to: Uint8Array, body: Uint8Array): void {
    this.#answers.add(ticket, answerFate.promise, to, none, body);
  }

  /** Sends all queued messages whose ticket is durable. */
  release(durable: number): void {
    if (this.#failure === null) {
      this.#answers.release(durable);
    } else {
      this.#answers.fail(this.#failure);
    }
  }

  /**
   * Turns the queued acknowledgements into errors after the store has failed, and also those that
   * are queued later.
   */
  fail(reason: string): void {
    this.#failure = this.#refusalBody(apiErrors.streamStoreFailed(reason));
    this.#answers.fail(this.#failure);
  }

  /**
   * The leadership has ended, so the queue starts again. Returns the messages that were queued.
   * With `republishes`, they are sent only if this server leads again, because another leader may
   * already have republished later messages.
   */
  abandon(republishes: boolean): KeptReplies {
    const answers = this.#answers;
    const endsWithError = reportsOutageAsError(this.#name);
    const drop = (): void => {
      if (endsWithError) {
        answers.fail(this.#refusalBody(apiErrors.clusterNotAvail));
      }
      answers[Symbol.dispose]();
    };
    if (isMqttStream(this.#name)) {
      drop();
    }
    this.#abandoned?.[Symbol.dispose]();
    this.#answers = this.#accountClient.openAnswers();
    this.setDomain(this.#domain);
    this.#abandoned = {
      endsWithError,
      repliesBySequence: (maxCount) => answers.subjectsByNumber(maxCount),
      release: (ticket, isLeading) => (isLeading || !republishes) && answers.release(ticket),
      [Symbol.dispose]: drop,
    };
    return this.#abandoned;
  }

  /** Closes the queue. Nothing is sent afterwards. */
  [Symbol.dispose](): void {
    this.#answers[Symbol.dispose]();
    this.#abandoned?.[Symbol.dispose]();
  }

  #opening(): string {
    const stream = JSON.stringify(this.#name);
    return this.#domain === ""
      ? `{"stream":${stream},`
      : `{"stream":${stream},"domain":${JSON.stringify(this.#domain)},`;
  }

  #refusalBody(error: ApiError): Uint8Array {
    return refusalBody(this.#name, error);
  }
}

/**
 * Whether the stream's publishers get error 10008 where nats-server sends "no responders" or
 * nothing. Applications must not get it, because the .NET client's publish call returns normally
 * for an error. Object stores need it: after "no responders", the Go client sends a buffer again
 * that the upload has reused. The MQTT streams are written by servers, which then retry at once.
 */
export function reportsOutageAsError(stream: string): boolean {
  return stream.startsWith("OBJ_") || isMqttStream(stream);
}

/** The response to a publish that a stream does not acknowledge. */
export function refusalBody(stream: string, error: ApiError): Uint8Array {
  return utf8Bytes(`{"error":${errorJson(error)},"stream":${JSON.stringify(stream)},"seq":0}`);
}

function errorJson({ code, errCode, description }: ApiError): string {
  return `{"code":${code},"err_code":${errCode},"description":${goJson(description)}}`;
}
