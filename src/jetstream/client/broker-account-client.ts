// Implements AccountClient on the broker's internal client for the account.

import type { Answers } from "../../base/answers.ts";
import type { OutgoingMessage } from "../../base/outgoing-message.ts";
import type {
  InternalClient,
  InternalPublishOptions,
  OnReply,
} from "../../broker/internal-client.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import type { AccountClient } from "./account-client.ts";

export class BrokerAccountClient implements AccountClient {
  readonly account: string;
  readonly #client: InternalClient;

  constructor(account: string, client: InternalClient) {
    this.account = account;
    this.#client = client;
  }

  get linkReads(): number {
    return this.#client.linkReads;
  }

  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number {
    return this.#client.publish(subject, body, options);
  }

  deliver(message: OutgoingMessage): number {
    return this.#client.deliver(message);
  }

  openAnswers(): Answers {
    return this.#client.openAnswers();
  }

  subscribe(subject: string, subscriber: Subscriber, queue?: string): Disposable {
    return this.#client.subscribe(subject, subscriber, queue);
  }

  subscribeHere(subject: string, subscriber: Subscriber): Disposable {
    return this.#client.subscribeHere(subject, subscriber);
  }

  request(
    subject: string,
    body: Uint8Array | string,
    timeoutMillis: number,
    onReply: OnReply,
    headers?: Uint8Array,
  ): Disposable {
    return this.#client.request(subject, body, timeoutMillis, onReply, headers);
  }

  hasInterest(subject: string): boolean {
    return this.#client.hasInterest(subject);
  }

  hasListener(subject: string, queue?: string): boolean {
    return this.#client.hasListener(subject, queue);
  }

  watchInterest(onChange: (subject: string | null) => void): Disposable {
    return this.#client.watchInterest(({ subject, isIncomplete }) =>
      onChange(isIncomplete ? null : subject),
    );
  }

  mustWait(onWritable: () => void): boolean {
    return this.#client.mustWait(onWritable);
  }
}
