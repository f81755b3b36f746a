// Defines the destination of a consumer's messages: the waiting pull requests, or the subscribers
// of a deliver subject. The delivery loop consults it for each message or batch.

import type { DeliveryBatch } from "../../../base/delivery-batch.ts";
import type { Inheritance, Reportable } from "../../stream/receiver-state.ts";

export interface Receiver {
  /** Whether a client is ready for a message. */
  readonly isReady: boolean;
  /** The time since which no client has used the consumer, or Infinity if one is using it now. */
  readonly idleSince: number;
  /**
   * Returns the subject for a message of this size, or null if no waiting client may receive it.
   * `now` is the consumer's monotonic time, and `pending` the number of later messages. After
   * sending, the caller calls delivered() or lost().
   */
  choose(size: number, now: number, pending: number): Uint8Array | null;
  /** The subject that `choose` has just returned. */
  readonly destination: string;
  /**
   * The Nats-Pin-Id value for the message that `choose` was just called for, or "" if there is
   * none.
   */
  readonly pinId: string;
  /** `size` is the size of the message as sent. A deferred message leaves after its commit. */
  delivered(size: number, now: number, isDeferred: boolean): void;
  /**
   * Sets the batch's targets and allowances, and lowers its `maxMessages`, so that it goes where
   * `choose` would send each message and only its last message can complete a request. It changes
   * nothing else. `maxMessages` becomes 0 if each message needs `choose`.
   */
  chooseBatch(batch: DeliveryBatch, now: number): void;
  /** Like `delivered`, for the `count` messages of the batch that were sent. */
  deliveredBatch(batch: DeliveryBatch, count: number, now: number): void;
  /** The message reached no subscriber. */
  lost(): void;
  /**
   * Nothing more can be delivered for now. `isAtEnd` is true at the end of the stream and false at
   * `max_ack_pending`.
   */
  ranDry(isAtEnd: boolean, now: number): void;
  /** Everything that a next leader needs in order to continue. */
  readonly reportables: readonly Reportable[];
  inherit(inheritance: Inheritance): void;
}
