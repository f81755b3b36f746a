// Keeps copies of a replicated consumer's outgoing messages until the record of their delivery is
// committed. A replaced leader commits nothing, so it never sends them, and a new leader knows of
// every one that was sent.

import { OutgoingMessage } from "../../base/outgoing-message.ts";
import { textAt } from "../../base/text.ts";
import { VarintReader } from "../../formats/varint-reader.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { Reporter, UnsentDelivery } from "../stream/receiver-state.ts";
import type { PullRequest } from "./receive/pull-request.ts";

/**
 * While this many bytes of a consumer's deliveries wait for their commit, it delivers nothing more.
 */
const maxDeferredBytes = 1024 * 1024;
/** The most statuses that wait after the deliveries of one turn. Further ones are sent at once. */
const maxDeferredStatuses = 4096;

export interface DeferredPulls {
  /** The subscriber of this request has left while its delivery waited. */
  onMissed(request: PullRequest, size: number, delivery: UnsentDelivery): void;
}

/** The messages of one turn. */
interface Group {
  readonly messages: VarintWriter;
  /** The subjects that they are sent to. */
  readonly destinations: Set<string>;
  /** The stream sequence and the delivery count of each delivery. */
  readonly sequences: number[];
  readonly counts: number[];
  /** For a pull consumer, also its request and its size. */
  readonly requests: PullRequest[];
  readonly sizes: number[];
  statuses: number;
}

/** All consumers in the process share one object, because the account client copies it at once. */
const outgoing: OutgoingMessage = new OutgoingMessage();

export class DeferredDeliveries {
  readonly #accountClient: AccountClient;
  readonly #reporter: Reporter | undefined;
  #pulls: DeferredPulls | null = null;
  /** Oldest first. */
  readonly #groups: Group[] = [];
  /** The last group, until its turn ends. */
  #open: Group | null = null;
  #bytes = 0;
  /**
   * True while messages are being sent. A subscriber inside the server may call the consumer
   * meanwhile.
   */
  #isSending = false;

  constructor(accountClient: AccountClient, reporter: Reporter | undefined) {
    this.#reporter = reporter;
    this.#accountClient = accountClient;
  }

  get isEmpty(): boolean {
    return this.#groups.length === 0;
  }

  get all(): readonly UnsentDelivery[] {
    return this.#groups.flatMap((group) => group.sequences.map((_, at) => deliveryAt(group, at)));
  }

  /** Whether further deliveries must wait until earlier ones are sent. */
  get isBlocking(): boolean {
    return this.#isSending || this.#bytes >= maxDeferredBytes;
  }

  /**
   * `destination` is the message's `to` subject. Returns false, and keeps nothing, if it has no
   * subscription interest.
   */
  add(
    message: OutgoingMessage,
    destination: string,
    sequence: number,
    deliveries: number,
  ): boolean {
    const isKnown = this.#open?.destinations.has(destination) === true;
    if (!(isKnown || this.#accountClient.hasInterest(destination))) {
      return false;
    }
    if (this.#open === null) {
      this.#open = {
        messages: new VarintWriter(),
        destinations: new Set(),
        sequences: [],
        counts: [],
        requests: [],
        sizes: [],
        statuses: 0,
      };
      this.#groups.push(this.#open);
    }
    this.#open.destinations.add(destination);
    this.#open.sequences.push(sequence);
    this.#open.counts.push(deliveries);
    this.#write(this.#open, message);
    return true;
  }

  /** The message that was just added is for this request. */
  charge(pulls: DeferredPulls, request: PullRequest, size: number): void {
    this.#pulls = pulls;
    request.unsent++;
    request.unsentBytes += size;
    this.#open?.requests.push(request);
    this.#open?.sizes.push(size);
  }

  /**
   * Keeps a status if it would otherwise overtake a message to the same subject. Returns whether it
   * was kept.
   */
  addStatus(status: OutgoingMessage): boolean {
    if (this.#groups.length === 0) {
      return false;
    }
    const destination = textAt(status.toBytes, status.toStart, status.toLength);
    const group = this.#groups.findLast(({ destinations }) => destinations.has(destination));
    if (group === undefined || group.statuses === maxDeferredStatuses) {
      return false;
    }
    group.statuses++;
    this.#write(group, status);
    return true;
  }

  /**
   * Returns a function that sends the messages up to those of this turn, or null if this turn has
   * added none.
   */
  endTurn(): (() => void) | null {
    const group = this.#open;
    this.#open = null;
    return group === null ? null : this.#sendUpTo.bind(this, group);
  }

  #sendUpTo(group: Group): void {
    this.#send(this.#groups.indexOf(group) + 1);
  }

  /** Sends all messages without waiting for their commit. */
  sendAll(): void {
    if (this.#groups.length > 0 && !this.#isSending) {
      this.#open = null;
      this.#send(this.#groups.length);
    }
  }

  /**
   * Drops all deliveries, and returns the pull request of each. The statuses that end pull requests
   * are still sent, because their clients would otherwise wait for the rest of the batch.
   */
  discard(): readonly PullRequest[] {
    this.#open = null;
    this.#bytes = 0;
    const groups = this.#groups.splice(0);
    for (const { messages } of groups.filter(({ statuses }) => statuses > 0)) {
      const reader = new VarintReader(messages.bytes);
      while (!reader.isAtEnd) {
        readOutgoing(reader, messages.bytes);
        if (isEndOfRequest(outgoing)) {
          this.#accountClient.deliver(outgoing);
        }
      }
    }
    return groups.flatMap(({ requests }) => requests);
  }

  #write({ messages }: Group, message: OutgoingMessage): void {
    const before = messages.length;
    messages.range(message.toBytes, message.toStart, message.toLength);
    messages.range(message.subjectBytes, message.subjectStart, message.subjectLength);
    messages.range(message.replyBytes, message.replyStart, message.replyLength);
    messages.range(message.headerBytes, message.headerStart, message.headerLength);
    messages.range(message.bodyBytes, message.bodyStart, message.bodyLength);
    this.#bytes += messages.length - before;
  }

  #send(groupCount: number): void {
    this.#isSending = true;
    for (const group of this.#groups.splice(0, groupCount)) {
      this.#bytes -= group.messages.length;
      this.#deliver(group);
    }
    this.#isSending = false;
  }

  #deliver(group: Group): void {
    const { messages, requests, sizes } = group;
    const { bytes } = messages;
    const reader = new VarintReader(bytes);
    for (let at = 0; !reader.isAtEnd;) {
      readOutgoing(reader, bytes);
      // The statuses of a pull consumer have no reply subject.
      const request = outgoing.replyLength > 0 ? requests[at] : undefined;
      const receivers = this.#accountClient.deliver(outgoing);
      if (request !== undefined) {
        const size = sizes[at] ?? 0;
        request.unsent--;
        request.unsentBytes -= size;
        if (receivers === 0) {
          this.#pulls?.onMissed(request, size, deliveryAt(group, at));
        }
        this.#reporter?.changed(request, request.isUrgent);
        at++;
      }
    }
  }
}

function deliveryAt({ sequences, counts }: Group, at: number): UnsentDelivery {
  return { sequence: sequences[at] ?? 0, deliveries: counts[at] ?? 0 };
}

/** A stored message has no status line. */
function isEndOfRequest({ headerBytes, headerStart, headerLength }: OutgoingMessage): boolean {
  return textAt(headerBytes, headerStart, headerLength).startsWith("NATS/1.0 4");
}

function readOutgoing(reader: VarintReader, bytes: Uint8Array): void {
  outgoing.toBytes = bytes;
  outgoing.toLength = reader.size();
  outgoing.toStart = reader.skip(outgoing.toLength);
  outgoing.subjectBytes = bytes;
  outgoing.subjectLength = reader.size();
  outgoing.subjectStart = reader.skip(outgoing.subjectLength);
  outgoing.replyBytes = bytes;
  outgoing.replyLength = reader.size();
  outgoing.replyStart = reader.skip(outgoing.replyLength);
  outgoing.headerBytes = bytes;
  outgoing.headerLength = reader.size();
  outgoing.headerStart = reader.skip(outgoing.headerLength);
  outgoing.bodyBytes = bytes;
  outgoing.bodyLength = reader.size();
  outgoing.bodyStart = reader.skip(outgoing.bodyLength);
}
