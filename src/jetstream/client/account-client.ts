// What JetStream says to the world of one account: acknowledgements, deliveries, answers, advisories; and what it hears.
// Implemented over the broker's internal client.

import type { Answers } from "../../base/answers.ts";
import type { OutgoingMessage } from "../../base/outgoing-message.ts";
import type { InternalPublishOptions, OnReply } from "../../broker/internal-client.ts";
import type { Subscriber } from "../../broker/subscriber.ts";

export interface AccountClient {
  readonly account: string;
  /** Rises whenever another server may have sent something in this account. */
  readonly linkReads: number;
  /** The cold way. Gives the number of receivers. */
  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number;
  /**
   * The way of acknowledgements and deliveries: no string, no object. Matches `to`, shows `subject`; all is copied.
   * Gives the number of receivers.
   */
  deliver(message: OutgoingMessage): number;
  /** For what is delivered later, once it is known to be true. */
  openAnswers(): Answers;
  subscribe(subject: string, subscriber: Subscriber, queue?: string): Disposable;
  /** The same, of which the other servers of the cluster are not told. */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable;
  request(
    subject: string,
    body: Uint8Array | string,
    timeoutMillis: number,
    onReply: OnReply,
    headers?: Uint8Array,
  ): Disposable;
  hasInterest(subject: string): boolean;
  /** Whether somebody subscribed to this very subject, not by a pattern: in that queue group; without, in none. */
  hasListener(subject: string, queue?: string): boolean;
  /**
   * Tells at the end of each turn which subjects, as subscribed to, got their first listener or lost their last one, or a group
   * of another size; null: any may have. Disposing ends that.
   */
  watchInterest(onChange: (subject: string | null) => void): Disposable;
  /** True while a receiver of what was delivered is too full: stop, and go on when `onRoom` is called (once). */
  mustWait(onWritable: () => void): boolean;
}
