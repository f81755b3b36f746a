// Defines access to the system account: an internal client in it, and a check for subscription interest.

import type { InternalPublishOptions } from "../broker/internal-client.ts";
import type { Subscriber } from "../broker/subscriber.ts";

/** Subjects are byte text, as in messages. */
export interface SystemChannel {
  /** Returns the number of receivers; each remote server counts as one. */
  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number;
  /**
   * Whether a receiver was too full for what was published. If so, `onWritable` is called once, when it drains or disconnects.
   */
  mustWait(onWritable: () => void): boolean;
  /** Disposing ends the subscription. */
  subscribe(subject: string, subscriber: Subscriber, queue?: string): Disposable;
  /** Like `subscribe`, but not advertised to other servers. For requests that only this server may answer. */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable;
  /** Whether the subject has any subscriber. Events without subscribers are not built. */
  hasInterest(subject: string): boolean;
}
