// Builds and sends a consumer's outgoing messages and status messages. They refer to the stored
// bytes without copying them, and the same objects are reused for every message. The caller chooses
// the destination.

import { OutgoingMessage } from "../../base/outgoing-message.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { MessageView } from "../store/message-view.ts";
import type { Reporter } from "../stream/receiver-state.ts";
import { AckSubject, type AckSubjectNames } from "./ack/ack-subject.ts";
import { DeferredDeliveries } from "./deferred-deliveries.ts";
import { AddedHeader, type AddedKey, messageSizeKey, pinIdKey } from "./receive/status-headers.ts";

const none: Uint8Array = new Uint8Array(0);

// All consumers in the process share these objects, because nothing else runs between prepare() and
// send().
const message: OutgoingMessage = new OutgoingMessage();
const statusMessage: OutgoingMessage = new OutgoingMessage();
const addedHeader: AddedHeader = new AddedHeader();

export class MessageSender {
  /** Null until the first call to `defer`. */
  deferred: DeferredDeliveries | null = null;
  /** The stream sequence of the message that was prepared last. */
  preparedSequence = 0;
  readonly #accountClient: AccountClient;
  readonly #names: { readonly ackNames: AckSubjectNames };
  #ackSubject: AckSubject | null = null;

  constructor(accountClient: AccountClient, names: { readonly ackNames: AckSubjectNames }) {
    this.#accountClient = accountClient;
    this.#names = names;
  }

  /**
   * Sets everything except the destination. Returns the total size of subject, reply subject,
   * headers and body.
   */
  prepare(
    view: MessageView,
    deliveries: number,
    consumerSequence: number,
    pending: number,
    isHeadersOnly: boolean,
  ): number {
    this.#ackSubject ??= new AckSubject(this.#names.ackNames);
    const ackSubject = this.#ackSubject;
    ackSubject.write(view, deliveries, consumerSequence, pending);
    this.preparedSequence = view.sequence;
    message.subjectBytes = view.bytes;
    message.subjectStart = view.subjectStart;
    message.subjectLength = view.subjectLength;
    message.replyBytes = ackSubject.bytes;
    message.replyStart = ackSubject.start;
    message.replyLength = ackSubject.length;
    message.headerBytes = view.bytes;
    message.headerStart = view.headerStart;
    message.headerLength = view.headerLength;
    message.bodyBytes = view.bytes;
    message.bodyStart = view.bodyStart;
    message.bodyLength = view.bodyLength;
    if (isHeadersOnly) {
      addHeader(messageSizeKey, String(view.bodyLength));
      message.bodyLength = 0;
    }
    return sizeOfMessage();
  }

  /** Adds the Nats-Pin-Id header to the prepared message and returns its new size. */
  addPin(pinId: string): number {
    addHeader(pinIdKey, pinId);
    return sizeOfMessage();
  }

  /** Sends the prepared message and returns the number of subscribers that received it. */
  send(to: Uint8Array): number {
    this.#address(to);
    return this.#accountClient.deliver(message);
  }

  /**
   * Keeps the prepared message to send it later. `destination` is `to` as text. Returns 0 if it has
   * no subscriber.
   */
  defer(
    to: Uint8Array,
    destination: string,
    reporter: Reporter | undefined,
    sequence: number,
    deliveries: number,
  ): number {
    this.#address(to);
    this.deferred ??= new DeferredDeliveries(this.#accountClient, reporter);
    return this.deferred.add(message, destination, sequence, deliveries) ? 1 : 0;
  }

  #address(to: Uint8Array): void {
    const offset = this.#ackSubject?.offsetOf(to) ?? -1;
    message.toBytes = offset < 0 ? to : message.replyBytes;
    message.toStart = Math.max(0, offset);
    message.toLength = to.length;
  }

  sendStatus(to: Uint8Array, header: Uint8Array, reply: Uint8Array = none): number {
    statusMessage.toBytes = to;
    statusMessage.toLength = to.length;
    statusMessage.replyBytes = reply;
    statusMessage.replyLength = reply.length;
    statusMessage.headerBytes = header;
    statusMessage.headerLength = header.length;
    return this.deferred?.addStatus(statusMessage) ? 1 : this.#accountClient.deliver(statusMessage);
  }
}

function sizeOfMessage(): number {
  const { subjectLength, replyLength, headerLength, bodyLength } = message;
  return subjectLength + replyLength + headerLength + bodyLength;
}

function addHeader(key: AddedKey, value: string): void {
  addedHeader.write(message.headerBytes, message.headerStart, message.headerLength, key, value);
  message.headerBytes = addedHeader.bytes;
  message.headerStart = 0;
  message.headerLength = addedHeader.length;
}
