// Declares how JetStream publishes and subscribes in one account, for acknowledgements, deliveries,
// replies and advisories. The broker's internal client for the account implements it.

import type { Answers } from "../../base/answers.ts";
import type { DeliveryBatch } from "../../base/delivery-batch.ts";
import type { OutgoingMessage } from "../../base/outgoing-message.ts";
import type { ReplyTo, StoredParts } from "../../base/stored-reply.ts";
import type { WriteOrder } from "../../broker/connection/flush-list.ts";
import type {
  InternalPublishOptions,
  MessageSource,
  OnReply,
} from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Backlog, Subscriber } from "../../broker/subscriber.ts";

export interface SubjectChange {
  readonly subject: string;
  readonly isIncomplete: boolean;
}

export interface AccountClient {
  /** Rises whenever another server may have sent something in this account. */
  readonly linkReads: number;
  /** Changes with each start of the server. */
  readonly serverId: string;
  /**
   * For how long messages have been queued on the link that an earlier message came from, or on any
   * link, while its bytes keep arriving.
   */
  linkBacklogMillis(origin: PassingMessage["origin"] | "longest"): number;
  /** Identifies the connection that a message came from; 0 if there is none. */
  connectionIdAt?(origin: PassingMessage["origin"]): number;
  sourceOf?(message: PassingMessage): MessageSource;
  /** The id of the server whose route the message came from, or null for any other source. */
  routePeerOf?(message: PassingMessage): string | null;
  /** Whether the account has received messages from a hub. */
  readonly isFedByHub?: boolean;
  /** The names of this server, and of those in its cluster that are not silent. */
  readonly liveServers?: readonly string[];
  /** A client without connections may omit it. */
  readonly writeOrder?: WriteOrder | undefined;
  /** Whether a stream import brings messages to this pattern. */
  isImported?(pattern: string): boolean;
  /** Publishes a message off the hot path. Returns the number of receivers. */
  publish(subject: string, body: Uint8Array | string, options?: InternalPublishOptions): number;
  /**
   * Publishes on the hot path (acknowledgements and deliveries) without allocating. The message is
   * routed by `to` and shows `subject`; all bytes are copied. Returns the number of receivers.
   */
  deliver(message: OutgoingMessage): number;
  /**
   * Sends a consumer's batch of stored messages, as `Fabric.deliverBatch` describes. Returns how
   * many were sent.
   */
  deliverBatch(batch: DeliveryBatch): number;
  /**
   * This method and `sendStoredReplies` respond to direct gets, as `Fabric.queueStoredReply`
   * describes.
   */
  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void;
  sendStoredReplies(): number;
  /** Opens a buffer for replies that are delayed until what they confirm is certain. */
  openAnswers(): Answers;
  subscribe(subject: string, subscriber: Subscriber, queue?: string): Disposable;
  /** Like `subscribe`, but the interest is not advertised to the other servers of the cluster. */
  subscribeHere(subject: string, subscriber: Subscriber): Disposable;
  /**
   * Like `subscribe`, but the interest is not advertised on any link. A client without links may
   * omit it.
   */
  subscribeUnadvertised?(subject: string, subscriber: Subscriber, queue: string): Disposable;
  request(
    subject: string,
    body: Uint8Array | string,
    timeoutMillis: number,
    onReply: OnReply,
    headers?: Uint8Array,
  ): Disposable;
  hasInterest(subject: string): boolean;
  /**
   * Whether the subject's only subscriber is leaving a stopping server. A client without links may
   * omit it.
   */
  isOnStandby?(subject: string): boolean;
  /** Whether the subscriber's server may be dead. A client without links may omit it. */
  isBehindQuietLink?(reply: string): boolean;
  /** The kinds of connection that lead to the subscriber. A client without links may omit it. */
  locateInbox?(reply: string): readonly MessageSource[];
  /**
   * Whether a subscription has exactly this subject, not a wildcard. It must be in `queue`, or in
   * no queue group if that is omitted.
   */
  hasListener(subject: string, queue?: string): boolean;
  /**
   * At the end of each turn, reports the subscription subjects that gained their first subscriber,
   * lost their last one, or whose queue group changed size. With `isIncomplete`, any subject may
   * have changed. Dispose of the result to stop.
   */
  watchInterest(onChange: (change: SubjectChange) => void): Disposable;
  /**
   * True while a receiver of the deliveries has too much buffered output. The caller then pauses
   * until `onWritable` is called, once.
   */
  mustWait(onWritable: () => void): boolean;
  /** Makes `mustWait` disregard the messages so far, which other parts of the server have sent. */
  forgetStall(): void;
  /**
   * Called during a delivery: makes the connection that the message came from wait while the
   * backlog is high.
   */
  slowPublisher(backlog: Backlog): void;
}

export const noSubscription: Disposable = { [Symbol.dispose]: (): void => undefined };

const noAnswers: Answers = {
  count: 0,
  setText: ignore,
  addNumber: ignore,
  addNumbers: ignore,
  add: ignore,
  subjectsByNumber: () => new Map(),
  release: ignore,
  fail: ignore,
  [Symbol.dispose]: ignore,
};

/** An AccountClient that has no subscribers and receives nothing. */
export const nullAccountClient: AccountClient = {
  linkReads: 0,
  serverId: "",
  linkBacklogMillis: () => 0,
  publish: () => 0,
  deliver: () => 0,
  queueStoredReply: () => undefined,
  sendStoredReplies: () => 0,
  deliverBatch: () => 0,
  openAnswers: () => noAnswers,
  subscribe: () => noSubscription,
  subscribeHere: () => noSubscription,
  request: (_subject, _body, _timeoutMillis, onReply) => {
    onReply(null);
    return noSubscription;
  },
  hasInterest: () => false,
  hasListener: () => false,
  watchInterest: () => noSubscription,
  mustWait: () => false,
  forgetStall: () => undefined,
  slowPublisher: ignore,
};

function ignore(): void {
  // There is no receiver.
}
