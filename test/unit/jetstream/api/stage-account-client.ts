// Provides an account client for API tests that records what the API sends, and builds incoming
// messages.

import type { Answers } from "../../../../src/base/answers.ts";
import type { OutgoingMessage } from "../../../../src/base/outgoing-message.ts";
import type { InternalPublishOptions } from "../../../../src/broker/internal-client.ts";
import { PassingMessage } from "../../../../src/broker/message.ts";
import type { Subscriber } from "../../../../src/broker/subscriber.ts";
import type { AccountClient } from "../../../../src/jetstream/client/account-client.ts";
import { matches } from "../../../../src/subjects/overlap.ts";
import { PlainAnswers } from "../../../reference/plain-answers.ts";

const encoder = new TextEncoder();

/** Builds a message in the form that an internal subscriber receives. */
export function passing(
  subject: string,
  body: Uint8Array,
  reply = "",
  headers = "",
): PassingMessage {
  const parts = [subject, reply].map((text) => Uint8Array.from(text, (at) => at.charCodeAt(0)));
  const bytes = Buffer.concat([...parts, encoder.encode(headers), body]);
  const [subjectLength = 0, replyLength = 0] = parts.map((part) => part.length);
  const headerLength = encoder.encode(headers).length;
  const headerStart = subjectLength + replyLength;
  const rows = {
    count: 1,
    bytes,
    receiver: () => 0,
    subscription: () => 0,
    origin: () => 0,
    account: () => 0,
    subjectStart: () => 0,
    subjectLength: () => subjectLength,
    replyStart: () => subjectLength,
    replyLength: () => replyLength,
    headerStart: () => headerStart,
    headerLength: () => headerLength,
    bodyStart: () => headerStart + headerLength,
    bodyLength: () => body.length,
    displayStart: () => 0,
    displayLength: () => 0,
  };
  return new PassingMessage(rows as unknown as ConstructorParameters<typeof PassingMessage>[0]);
}

export class StageAccountClient implements AccountClient {
  readonly linkReads: number = 0;
  readonly serverId: string = "SERVER";
  readonly linkBacklogMillis = (): number => 0;
  readonly published: { readonly subject: string; readonly body: string }[] = [];
  readonly interest: Set<string> = new Set();
  /** The headers of the last published message, or "" if it had none. */
  lastHeaders = "";
  readonly #subscribers: Map<Subscriber, string> = new Map();

  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number {
    this.lastHeaders = new TextDecoder().decode(options?.headers);
    const text = typeof body === "string" ? body : new TextDecoder().decode(body);
    this.published.push({ subject, body: text });
    return 1;
  }

  deliver(_message: OutgoingMessage): number {
    return 0;
  }

  deliverBatch(): number {
    return 0;
  }

  queueStoredReply(): void {}

  sendStoredReplies(): number {
    return 0;
  }

  openAnswers(): Answers {
    return new PlainAnswers((message) => {
      this.deliver(message);
    });
  }

  subscribe(subject: string, subscriber: Subscriber): Disposable {
    const own: Subscriber = { deliver: (message) => subscriber.deliver(message) };
    this.#subscribers.set(own, subject);
    return { [Symbol.dispose]: (): void => void this.#subscribers.delete(own) };
  }

  subscribeHere(subject: string, subscriber: Subscriber): Disposable {
    return this.subscribe(subject, subscriber);
  }

  request(): Disposable {
    return { [Symbol.dispose]: (): void => undefined };
  }

  hasInterest(subject: string): boolean {
    return this.interest.has(subject);
  }

  hasListener(subject: string): boolean {
    return this.hasInterest(subject);
  }

  watchInterest(): Disposable {
    return { [Symbol.dispose]: (): void => undefined };
  }

  slowPublisher(): void {
    // There is no connection to suspend.
  }

  forgetStall(): void {}

  mustWait(): boolean {
    return false;
  }

  /** Returns the number of subscribers that received the message. */
  arrive(message: PassingMessage): number {
    const receivers = [...this.#subscribers].filter(([, own]) => matches(own, message.subject));
    for (const [subscriber] of receivers) {
      subscriber.deliver(message);
    }
    return receivers.length;
  }
}
