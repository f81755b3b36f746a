// Implements an account client without a broker, fast enough for thousands of runs. Subscribers are
// called synchronously, and listeners receive the messages that are sent.

import type { Answers } from "../../../src/base/answers.ts";
import type { DeliveryBatch } from "../../../src/base/delivery-batch.ts";
import type { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import type { ReplyTo, StoredParts } from "../../../src/base/stored-reply.ts";
import { PassingMessage } from "../../../src/broker/message.ts";
import type { Subscriber } from "../../../src/broker/subscriber.ts";
import type { AccountClient, SubjectChange } from "../../../src/jetstream/client/account-client.ts";
import { matches } from "../../../src/subjects/overlap.ts";
import { PlainAnswers } from "../../reference/plain-answers.ts";
import { deliverBatchPlainly } from "../../reference/plain-batches.ts";
import { storedReplyOf } from "../../reference/plain-stored-reply.ts";

type Rows = ConstructorParameters<typeof PassingMessage>[0];

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** A sent message as a listener receives it, decoded to strings. */
export interface Heard {
  readonly subject: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
}

export class FakeAccountClient implements AccountClient {
  readonly linkReads: number = 0;
  readonly serverId: string = "SERVER";
  readonly linkBacklogMillis = (): number => 0;
  /** Simulates a full receiver. makeRoom() calls the waiting senders. */
  isFull = false;
  readonly #listeners: Map<string, (heard: Heard) => void> = new Map();
  readonly #storedReplies: OutgoingMessage[] = [];
  readonly #subscribers: Map<
    object,
    { readonly pattern: string; readonly subscriber: Subscriber }
  > = new Map();
  readonly #waiting: (() => void)[] = [];
  readonly #watchers: Set<(change: SubjectChange) => void> = new Set();

  /** Reports messages sent to the subject until the result is disposed. */
  listen(subject: string, onHeard: (heard: Heard) => void): Disposable {
    this.#listeners.set(subject, onHeard);
    this.#interestChanged(subject);
    return {
      [Symbol.dispose]: (): void => {
        this.#listeners.delete(subject);
        this.#interestChanged(subject);
      },
    };
  }

  /**
   * Simulates a publish by a client. Returns the number of internal subscribers that received it.
   */
  arrive(subject: string, body = "", reply = ""): number {
    const message = passingMessage(subject, encoder.encode(body), reply);
    let receivers = 0;
    for (const { pattern, subscriber } of [...this.#subscribers.values()]) {
      if (matches(pattern, subject)) {
        receivers++;
        subscriber.deliver(message);
      }
    }
    return receivers;
  }

  makeRoom(): void {
    this.isFull = false;
    for (const onWritable of this.#waiting.splice(0)) {
      onWritable();
    }
  }

  publish(subject: string, body: Uint8Array | string): number {
    const text = typeof body === "string" ? body : decoder.decode(body);
    return this.#tell(subject, { subject, reply: "", headers: "", body: text });
  }

  deliver(message: OutgoingMessage): number {
    const to = textOf(message.toBytes, message.toStart, message.toLength);
    return this.#tell(to, {
      subject: textOf(message.subjectBytes, message.subjectStart, message.subjectLength) || to,
      reply: textOf(message.replyBytes, message.replyStart, message.replyLength),
      headers: textOf(message.headerBytes, message.headerStart, message.headerLength),
      body: textOf(message.bodyBytes, message.bodyStart, message.bodyLength),
    });
  }

  deliverBatch(batch: DeliveryBatch): number {
    return deliverBatchPlainly(
      batch,
      (message) => this.deliver(message),
      () => this.isFull,
    );
  }

  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void {
    this.#storedReplies.push(storedReplyOf(to, lines, message));
  }

  sendStoredReplies(): number {
    return this.#storedReplies.splice(0).reduce((sum, reply) => sum + this.deliver(reply), 0);
  }

  openAnswers(): Answers {
    return new PlainAnswers((message) => {
      this.deliver(message);
    });
  }

  subscribe(subject: string, subscriber: Subscriber): Disposable {
    const key = {};
    this.#subscribers.set(key, { pattern: subject, subscriber });
    return { [Symbol.dispose]: (): void => void this.#subscribers.delete(key) };
  }

  subscribeHere(subject: string, subscriber: Subscriber): Disposable {
    return this.subscribe(subject, subscriber);
  }

  request(): Disposable {
    return { [Symbol.dispose]: (): void => undefined };
  }

  hasInterest(subject: string): boolean {
    return this.#listeners.has(subject);
  }

  hasListener(subject: string): boolean {
    return this.hasInterest(subject);
  }

  watchInterest(onChange: (change: SubjectChange) => void): Disposable {
    this.#watchers.add(onChange);
    return { [Symbol.dispose]: (): void => void this.#watchers.delete(onChange) };
  }

  #interestChanged(subject: string): void {
    for (const onChange of [...this.#watchers]) {
      onChange({ subject, isIncomplete: false });
    }
  }

  slowPublisher(): void {
    // There is no connection to suspend.
  }

  forgetStall(): void {}

  mustWait(onWritable: () => void): boolean {
    if (this.isFull) {
      this.#waiting.push(onWritable);
    }
    return this.isFull;
  }

  #tell(subject: string, heard: Heard): number {
    const listener = this.#listeners.get(subject);
    listener?.(heard);
    return listener === undefined ? 0 : 1;
  }
}

function textOf(bytes: Uint8Array, start: number, length: number): string {
  return length === 0 ? "" : decoder.decode(bytes.subarray(start, start + length));
}

/** Builds a message in the form that an internal subscriber receives. */
export function passingMessage(subject: string, body: Uint8Array, reply = ""): PassingMessage {
  const subjectBytes = encoder.encode(subject);
  const replyBytes = encoder.encode(reply);
  const bodyStart = subjectBytes.length + replyBytes.length;
  const bytes = new Uint8Array(bodyStart + body.length);
  bytes.set(subjectBytes);
  bytes.set(replyBytes, subjectBytes.length);
  bytes.set(body, bodyStart);
  const zero = (): number => 0;
  const rows = {
    count: 1,
    bytes,
    receiver: zero,
    subscription: zero,
    origin: zero,
    account: zero,
    subjectStart: zero,
    subjectLength: (): number => subjectBytes.length,
    replyStart: (): number => subjectBytes.length,
    replyLength: (): number => replyBytes.length,
    headerStart: (): number => bodyStart,
    headerLength: zero,
    bodyStart: (): number => bodyStart,
    bodyLength: (): number => body.length,
    displayStart: zero,
    displayLength: zero,
    readAcks: zero,
  };
  return new PassingMessage(rows as unknown as Rows);
}
