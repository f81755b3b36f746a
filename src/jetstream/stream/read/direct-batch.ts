// Serves direct gets for multiple messages: a batch from a start position, or the last messages of several subjects. A response
// pauses while the client's connection has too much buffered output.

import { attemptRead, isAwaited, readMessage, readNext } from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { DirectGetRequest } from "./direct-get-request.ts";
import type { MessageMetadata, MetadataPurpose } from "./message-metadata.ts";
import { sequenceAtNanos } from "./sequence-at.ts";

/** The most messages that a `multi_last` request may match. */
export const maxLastMessages = 1024;

/** The operations that a batch needs to send its responses. */
export interface DirectAnswers {
  readonly store: MessageStore;
  readonly metadata: MessageMetadata;
  /** The byte limit for a request that does not set `max_bytes`. */
  readonly maxBytes: number;
  isHeld(sequence: number): boolean;
  mustWait(onWritable: () => void): boolean;
  sendStatus(to: Uint8Array, status: string, isHeld: boolean): void;
  sendMessage(to: Uint8Array, message: MessageView, headers: Uint8Array, isHeld: boolean): void;
}

/** Not 503 for a message that cannot be read now: clients take that status to mean that there are no responders. */
export const missingStatus = {
  absent: "404 Message Not Found",
  unavailable: "500 Message Can Not Be Read Now",
} as const;

/** Returns the sequence at which a request starts, or 0 if it gives none. */
export function startOf(store: MessageStore, request: DirectGetRequest): number | "unavailable" {
  const { start_time: time, seq } = request;
  return time === null ? seq : attemptRead(store, () => sequenceAtNanos(store, time));
}

export function beginMetadata(
  metadata: MessageMetadata,
  message: MessageView,
  purpose: MetadataPurpose,
): void {
  metadata.begin(message.bytes, message.headerStart, message.headerLength, purpose);
  metadata.subject(message.bytes, message.subjectStart, message.subjectLength);
  metadata.sequence(message.sequence);
  metadata.time(message.timeMicros, message.restNanos);
}

/** Sends the messages and statuses of both kinds of batch. */
class BatchSender {
  readonly answers: DirectAnswers;
  readonly to: Uint8Array;
  readonly #hasMetadata: boolean;
  readonly #maxBytes: number;
  /** The sequence last sent, or 0 if there is none. */
  lastSequence = 0;
  sentBytes = 0;
  #isHeld = false;

  constructor(answers: DirectAnswers, to: Uint8Array, request: DirectGetRequest) {
    this.answers = answers;
    this.to = to;
    this.#hasMetadata = !request.no_hdr;
    this.#maxBytes = request.max_bytes === 0 ? answers.maxBytes : request.max_bytes;
  }

  /** Returns false once the byte limit has been reached. */
  send(message: MessageView, pending: number): boolean {
    const { metadata } = this.answers;
    if (this.#hasMetadata) {
      beginMetadata(metadata, message, "batch");
      metadata.line("Nats-Num-Pending: ", pending);
      metadata.line("Nats-Last-Sequence: ", this.lastSequence);
      metadata.end();
    }
    // Once one message waits to become durable, all later ones must wait too, to keep the order.
    this.#isHeld ||= this.answers.isHeld(message.sequence);
    const headers = this.#hasMetadata ? metadata.block : noHeaders;
    this.answers.sendMessage(this.to, message, headers, this.#isHeld);
    this.lastSequence = message.sequence;
    this.sentBytes += message.subjectLength + message.headerLength + message.bodyLength;
    return this.sentBytes < this.#maxBytes;
  }

  status(status: string): void {
    this.answers.sendStatus(this.to, status, this.#isHeld);
  }
}

const noHeaders: Uint8Array = new Uint8Array(0);

export class BatchRead {
  readonly #sender: BatchSender;
  readonly #store: MessageStore;
  readonly #filter: SubjectFilter;
  readonly #message: MessageView = new MessageView();
  readonly #lastAtStart: number;
  #left: number;
  #next: number;
  #pending: number;
  #isUnavailable: boolean;
  #hasSent = false;

  constructor(answers: DirectAnswers, to: Uint8Array, request: DirectGetRequest) {
    this.#sender = new BatchSender(answers, to, request);
    this.#store = answers.store;
    this.#filter =
      request.next_by_subj === "" ? SubjectFilter.all : new SubjectFilter([request.next_by_subj]);
    this.#left = request.batch;
    const start = startOf(this.#store, request);
    this.#next = start === "unavailable" ? 1 : Math.max(1, start);
    const pending = attemptRead(this.#store, () =>
      this.#store.count(this.#filter, this.#next, false),
    );
    this.#pending = pending === "unavailable" ? 0 : pending;
    this.#isUnavailable = start === "unavailable" || pending === "unavailable";
    this.#lastAtStart = this.#store.state.lastSequence;
  }

  run(): void {
    const message = this.#message;
    while (this.#left > 0 && !this.#isUnavailable) {
      if (this.#hasSent && this.#sender.answers.mustWait(() => this.run())) {
        return;
      }
      const result = readNext(this.#store, this.#filter, this.#next, message);
      if (result !== "found") {
        this.#isUnavailable = result === "unavailable";
        break;
      }
      this.#hasSent = true;
      this.#left -= 1;
      this.#next = message.sequence + 1;
      this.#pending = Math.max(0, this.#pending - 1);
      if (!this.#sender.send(message, this.#pending)) {
        break;
      }
    }
    this.#end();
  }

  #end(): void {
    if (!this.#hasSent || this.#isUnavailable) {
      this.#sender.status(this.#isUnavailable ? missingStatus.unavailable : missingStatus.absent);
      return;
    }
    const pending =
      this.#store.state.lastSequence > this.#lastAtStart
        ? this.#store.count(this.#filter, this.#next, false)
        : this.#pending;
    const { lastSequence } = this.#sender;
    this.#sender.status(
      `204 EOB\r\nNats-Num-Pending: ${pending}\r\nNats-Last-Sequence: ${lastSequence}`,
    );
  }
}

export class LastOfManyRead {
  readonly #sender: BatchSender;
  readonly #store: MessageStore;
  readonly #request: DirectGetRequest;
  readonly #message: MessageView = new MessageView();
  #sequences: readonly number[] = [];
  #upTo = 0;
  #at = 0;
  #pending = 0;
  #sent = 0;

  constructor(answers: DirectAnswers, to: Uint8Array, request: DirectGetRequest) {
    this.#sender = new BatchSender(answers, to, request);
    this.#store = answers.store;
    this.#request = request;
  }

  run(): void {
    const found = attemptRead(this.#store, () => {
      this.#upTo = this.#ceiling();
      return this.#upTo > 0 ? lastSequences(this.#store, this.#request, this.#upTo) : [];
    });
    if (found === "unavailable" || isAwaited(this.#store, 0)) {
      this.#sender.status(missingStatus.unavailable);
    } else if (found === null) {
      this.#sender.status("413 Too Many Results");
    } else if (found.length === 0) {
      this.#sender.status("404 No Results");
    } else {
      this.#sequences = found;
      this.#pending = found.length;
      this.#continue();
    }
  }

  /** Returns the highest sequence to consider, or 0 if no message is old enough. */
  #ceiling(): number {
    const { up_to_seq: upToSequence, up_to_time: upToTime } = this.#request;
    const { firstSequence, lastSequence } = this.#store.state;
    if (upToTime !== null) {
      const behind = sequenceAtNanos(this.#store, upToTime);
      return behind <= firstSequence ? 0 : behind - 1;
    }
    return upToSequence === 0 ? lastSequence : upToSequence;
  }

  #continue(): void {
    const message = this.#message;
    const { batch, seq } = this.#request;
    for (; this.#at < this.#sequences.length; this.#at++) {
      const sequence = this.#sequences[this.#at] ?? 0;
      const isFirst = this.#sent === 0;
      if (!isFirst && this.#sender.answers.mustWait(() => this.#continue())) {
        return;
      }
      this.#pending -= 1;
      const result = sequence < seq ? "absent" : readMessage(this.#store, sequence, message);
      if (result === "unavailable") {
        this.#sender.status(missingStatus.unavailable);
        return;
      }
      if (result === "absent") {
        continue;
      }
      this.#sent += 1;
      if (!this.#sender.send(message, this.#pending) || this.#sent === batch) {
        break;
      }
    }
    const { lastSequence } = this.#sender;
    this.#sender.status(
      `204 EOB\r\nNats-Num-Pending: ${this.#pending}\r\nNats-Last-Sequence: ${lastSequence}` +
        `\r\nNats-UpTo-Sequence: ${this.#upTo}`,
    );
  }
}

/** Returns the matching sequences in ascending order without duplicates, or null if there are too many. */
function lastSequences(
  store: MessageStore,
  request: DirectGetRequest,
  upTo: number,
): readonly number[] | null {
  const found = new Set<number>();
  const newer: string[] = [];
  for (const pattern of request.multi_last) {
    store.eachSubject(new SubjectFilter([pattern]), (subject, totals) => {
      if (totals.last <= upTo) {
        found.add(totals.last);
      } else if (totals.first <= upTo) {
        newer.push(subject);
      }
      return found.size + newer.length <= maxLastMessages * 2;
    });
    addNewer(store, newer.splice(0), upTo, found);
    if (found.size > maxLastMessages) {
      return null;
    }
  }
  return [...found].sort((one, other) => one - other);
}

/** For subjects whose last message is after `upTo`, adds the last one at or before it. */
function addNewer(
  store: MessageStore,
  subjects: readonly string[],
  upTo: number,
  found: Set<number>,
): void {
  const message = new MessageView();
  for (const subject of subjects) {
    if (store.previous(new SubjectFilter([subject]), upTo, message)) {
      found.add(message.sequence);
    }
  }
}
