// Keeps a dashboard session's subscriptions, and buffers their messages until the page polls. A
// full buffer unsubscribes until the next poll, so neither a fast publisher nor a forgotten tab
// costs the server more than one buffer.

import { accepted, type Result, refused } from "../../base/result.ts";
import { Timer } from "../../base/timer.ts";
import {
  type ClientConnection,
  maxSubjectLength,
  protocolWord,
  type ReceivedMessage,
  type Subscription,
} from "../../client/client-connection.ts";
import type { Timers } from "../../ports/timers.ts";
import { isValidSubject } from "../../subjects/subject.ts";

const maxSubscriptions = 4;
const maxBufferedMessages = 200;
const maxBufferedBytes: number = 1024 * 1024;
/**
 * Bounds the messages that are delivered before an unsubscribe takes effect. It is larger than the
 * buffer, so a subscription that the server has ended is always noticed as a full buffer.
 */
const maxMessagesInTransit = 1000;
const maxPreviewBytes: number = 16 * 1024;
const maxUnpolledMillis = 10_000;

type Client = Pick<ClientConnection, "subscribe">;

export interface LiveBatch {
  /** Headers and data are in base64. */
  readonly messages: readonly object[];
  /** Messages after these may have been skipped, because the buffer was full. */
  readonly isFull: boolean;
  /** The subscription began with this poll. */
  readonly isNew: boolean;
}

class LiveSubscription implements Disposable {
  readonly subject: string;
  error: string | null = null;
  readonly expiry: Timer = new Timer();
  readonly #client: Client;
  #subscription: Subscription | null = null;
  #messages: object[] = [];
  #bytes = 0;
  #isNew = true;

  constructor(client: Client, subject: string) {
    this.#client = client;
    this.subject = subject;
  }

  take(): LiveBatch {
    const isNew = this.#isNew;
    const batch = {
      messages: this.#messages,
      isFull: !isNew && this.#subscription === null,
      isNew,
    };
    this.#isNew = false;
    this.#messages = [];
    this.#bytes = 0;
    this.#subscription ??= this.#client.subscribe(this.subject, {
      onMessage: (message) => this.#add(message),
      onError: (text) => {
        this.error = text;
      },
    });
    this.#subscription.limitTo(maxMessagesInTransit);
    return batch;
  }

  #add({ subject, reply, header, payload }: ReceivedMessage): void {
    this.#messages.push({
      subject,
      reply,
      headers: header.subarray(0, maxPreviewBytes).toBase64(),
      data: payload.subarray(0, maxPreviewBytes).toBase64(),
      size: payload.length,
    });
    this.#bytes += subject.length + reply.length + header.length + payload.length;
    if (this.#messages.length >= maxBufferedMessages || this.#bytes >= maxBufferedBytes) {
      this.#unsubscribe();
    }
  }

  #unsubscribe(): void {
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
  }

  [Symbol.dispose](): void {
    this.#unsubscribe();
    this.expiry.stop();
  }
}

export class LiveSubscriptions implements Disposable {
  readonly #client: Client;
  readonly #timers: Pick<Timers, "after">;
  /** By the id that the page has chosen. */
  readonly #subscriptions: Map<number, LiveSubscription> = new Map();

  constructor(client: Client, timers: Pick<Timers, "after">) {
    this.#client = client;
    this.#timers = timers;
  }

  /**
   * Subscribes if necessary, and returns the buffered messages. An empty subject ends the
   * subscription.
   */
  poll(id: number, subject: string): Result<LiveBatch, string> {
    const known = this.#subscriptions.get(id);
    const error = known?.subject === subject ? known.error : null;
    if (known?.subject !== subject || error !== null) {
      this.#end(id);
    }
    if (subject === "") {
      return accepted({ messages: [], isFull: false, isNew: false });
    }
    if (error !== null) {
      return refused(error);
    }
    if (
      !protocolWord.test(subject) ||
      !isValidSubject(subject) ||
      subject.length > maxSubjectLength
    ) {
      return refused("invalid subject");
    }
    if (!this.#subscriptions.has(id) && this.#subscriptions.size >= maxSubscriptions) {
      return refused("this session has too many subscriptions");
    }
    const live = this.#subscriptions.get(id) ?? new LiveSubscription(this.#client, subject);
    this.#subscriptions.set(id, live);
    live.expiry.start(this.#timers, maxUnpolledMillis, () => this.#end(id));
    return accepted(live.take());
  }

  [Symbol.dispose](): void {
    for (const id of [...this.#subscriptions.keys()]) {
      this.#end(id);
    }
  }

  #end(id: number): void {
    this.#subscriptions.get(id)?.[Symbol.dispose]();
    this.#subscriptions.delete(id);
  }
}
