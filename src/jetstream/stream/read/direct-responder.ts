// Sends the messages and statuses that respond to direct gets. A message that is not durable yet is
// delayed until it is.

import { OutgoingMessage } from "../../../base/outgoing-message.ts";
import type { ReplyTo } from "../../../base/stored-reply.ts";
import { utf8Bytes } from "../../../base/text.ts";
import type { MessageView } from "../../store/message-view.ts";
import { awaitDownload, isInDamagedObject, maxGetWaitMillis } from "../../store/read-waits.ts";
import { MessageMetadata } from "../message-metadata.ts";
import type { AckQueue } from "../publish/publish-ack.ts";
import type { StreamCore } from "../stream-core.ts";

type Body = Pick<MessageView, "bytes" | "bodyStart" | "bodyLength">;

export const noHeaders: Uint8Array = new Uint8Array(0);
const noBody: Body = { bytes: noHeaders, bodyStart: 0, bodyLength: 0 };

/**
 * Not 503 for a message that cannot be read now: clients take that status to mean that there are no
 * responders.
 */
export const missingStatus = {
  absent: "404 Message Not Found",
  unavailable: "500 Message Can Not Be Read Now",
} as const;
const damagedStatus = "500 Message Is In A Damaged Object";
/** The responses to a run of gets are sent in parts of this size, which stay in the CPU cache. */
const maxQueuedReplyBytes = 64 * 1024;

export class DirectResponder {
  readonly stream: StreamCore;
  readonly #queue: AckQueue;
  readonly #metadata: MessageMetadata;
  readonly #outgoing: OutgoingMessage = new OutgoingMessage();
  #isInRun = false;
  #queuedBytes = 0;

  constructor(stream: StreamCore, queue: AckQueue) {
    this.stream = stream;
    this.#queue = queue;
    this.#metadata = new MessageMetadata(stream.name);
  }

  /** Whether the message must become durable before it is sent. */
  awaitsSync(sequence: number): boolean {
    return !this.stream.isReplicated && sequence > this.stream.visibleSequence;
  }

  /** Until `endRun`, which must follow within the same delivery, messages are sent together. */
  beginRun(): void {
    this.#isInRun = true;
  }

  endRun(): void {
    this.#isInRun = false;
    this.#sendQueued();
  }

  #sendQueued(): void {
    if (this.#queuedBytes > 0) {
      this.#queuedBytes = 0;
      this.stream.accountClient.sendStoredReplies();
    }
  }

  /** Sends a message with its metadata. */
  sendStored(
    to: ReplyTo,
    message: MessageView,
    awaitsSync: boolean = this.awaitsSync(message.sequence),
  ): void {
    const metadata = this.#metadata;
    const { bytes, headerStart, headerLength } = message;
    const { batchProgress } = to;
    const purpose = batchProgress === undefined ? "get" : "batch";
    if (!awaitsSync) {
      const lines = metadata.firstLines(bytes, headerStart, headerLength, purpose);
      this.stream.accountClient.queueStoredReply(to, lines, message);
      this.#queuedBytes += lines.length + message.bodyLength;
      if (!this.#isInRun || this.#queuedBytes >= maxQueuedReplyBytes) {
        this.#sendQueued();
      }
      return;
    }
    metadata.begin(bytes, headerStart, headerLength, purpose);
    metadata.subject(bytes, message.subjectStart, message.subjectLength);
    metadata.sequence(message.sequence);
    metadata.time(message.timeMicros, message.restNanos);
    if (batchProgress !== undefined) {
      metadata.line("Nats-Num-Pending: ", batchProgress.pending);
      metadata.line("Nats-Last-Sequence: ", batchProgress.lastSequence);
    }
    this.send(to, metadata.end(), message, true);
  }

  /**
   * Call it directly after a read into `message` was "unavailable". It calls `attempt` after each
   * download until that returns true, or else `onFailed` with the status to send.
   */
  awaitDownload(
    message: MessageView,
    attempt: () => boolean,
    onFailed: (status: string) => void,
  ): void {
    const { store, timers } = this.stream;
    const fail = (): void =>
      onFailed(isInDamagedObject(store, message) ? damagedStatus : missingStatus.unavailable);
    const guarded = this.stream.guarded(attempt);
    awaitDownload(
      { store, timers, maxWaitMillis: maxGetWaitMillis, onFailed: fail },
      () => guarded() !== false,
    );
  }

  sendStatus(to: ReplyTo, status: string, awaitsSync = false): void {
    this.send(to, utf8Bytes(`NATS/1.0 ${status}\r\n\r\n`), noBody, awaitsSync);
  }

  send(to: ReplyTo, headers: Uint8Array, body: Body, awaitsSync: boolean): void {
    const { accountClient, store } = this.stream;
    const { bytes, bodyStart, bodyLength } = body;
    this.#sendQueued();
    if (awaitsSync && store.durable < store.written) {
      if (store.failure !== null) {
        this.sendStatus(to, missingStatus.unavailable);
        return;
      }
      const payload = bytes.subarray(bodyStart, bodyStart + bodyLength);
      this.#queue.send(store.written, replyOf(to), headers, payload);
      return;
    }
    const outgoing = this.#outgoing;
    outgoing.toBytes = to.bytes;
    outgoing.toStart = to.replyStart;
    outgoing.toLength = to.replyLength;
    outgoing.headerBytes = headers;
    outgoing.headerLength = headers.length;
    outgoing.bodyBytes = bytes;
    outgoing.bodyStart = bodyStart;
    outgoing.bodyLength = bodyLength;
    accountClient.deliver(outgoing);
  }
}

/**
 * Copies the reply subject, for a response that is sent after the request's bytes have been reused.
 */
export function keptReply(to: ReplyTo): ReplyTo {
  return { bytes: replyOf(to).slice(), replyStart: 0, replyLength: to.replyLength };
}

/** Returns a view of the reply subject, not a copy. */
function replyOf({ bytes, replyStart, replyLength }: ReplyTo): Uint8Array {
  return bytes.subarray(replyStart, replyStart + replyLength);
}
