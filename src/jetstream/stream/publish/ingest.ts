// Receives the publishes of a stream, as one internal subscriber on all of its subjects. It points
// the stream's draft at a message and the plain ones that directly follow it, without copying them,
// and passes the draft to Publishing.

import type { LoadLabel } from "../../../base/load-cause.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { KeptTrace, Subscriber } from "../../../broker/subscriber.ts";
import { Fields, parseJsonObject } from "../../../formats/json-fields.ts";
import { withOnlyHeader, withoutHeader } from "../../../protocol/headers.ts";
import { collide, matches } from "../../../subjects/overlap.ts";
import { calloutSubjects } from "../../../subjects/reserved.ts";
import type { AccountClient } from "../../client/account-client.ts";
import { MessageDraft, maxRunMessages } from "./message-draft.ts";
import { natsHeader, natsHeaderNames } from "./nats-headers.ts";
import type { Publishing } from "./publishing.ts";
import { maxHeaderBytes } from "./rules/headers.ts";

const versionLength = 8;
const carriageReturn = 0x0d;
/**
 * Replaces the value of Nats-Trace-Dest. It is not a valid subject, so delivering the stored
 * message starts no trace.
 */
const traceDisabled = "trace disabled";
/** Larger messages cost so much individually that a run gains nothing. */
const maxRunMessageBytes = maxHeaderBytes;

export class Ingest implements Subscriber {
  readonly loadLabel: LoadLabel;
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #publishing: Publishing;
  readonly #subscriptions: Map<string, Disposable> = new Map();
  /**
   * The length of the next run. It follows what the rules admit, so that a stream that admits few
   * does not collect many in vain.
   */
  #runLength: number = maxRunMessages;
  /** Whether the stream is running on this server. */
  isListening = false;
  /** Called when the stream has started, stopped or been reconfigured. */
  onChanged: (() => void) | null = null;
  /**
   * Whether a link still carries messages from before this leadership. They were meant for another
   * leader, and may be repeated.
   */
  isStale: ((origin: PassingMessage["origin"]) => boolean) | null = null;

  constructor(publishing: Publishing, loadLabel: LoadLabel) {
    this.loadLabel = loadLabel;
    this.#publishing = publishing;
  }

  get holding(): Publishing["holding"] {
    return this.#publishing.holding;
  }

  /**
   * Subscribes to exactly these subjects and drops any other subscriptions. Null means that the
   * stream has stopped.
   */
  listenTo(accountClient: AccountClient, subjects: readonly string[] | null): void {
    const wanted = new Set(subjects);
    for (const [subject, subscription] of this.#subscriptions) {
      if (!wanted.has(subject)) {
        subscription[Symbol.dispose]();
        this.#subscriptions.delete(subject);
      }
    }
    for (const subject of wanted) {
      if (!this.#subscriptions.has(subject)) {
        this.#subscriptions.set(
          subject,
          accountClient.subscribe(subject, this.#subscriberFor(subject)),
        );
      }
    }
    this.isListening = subjects !== null;
    this.onChanged?.();
  }

  /**
   * Switches to local-only subscriptions. Messages in transit are still accepted, but other servers
   * stop sending new ones.
   */
  listenHere(accountClient: AccountClient): void {
    this.#renew((subject, subscriber) => accountClient.subscribeHere(subject, subscriber));
  }

  /** Reverses `listenHere`. */
  advertise(accountClient: AccountClient): void {
    this.#renew((subject, subscriber) => accountClient.subscribe(subject, subscriber));
  }

  #renew(subscribe: (subject: string, subscriber: Subscriber) => Disposable): void {
    for (const [subject, subscription] of this.#subscriptions) {
      this.#subscriptions.set(subject, subscribe(subject, this.#subscriberFor(subject)));
      subscription[Symbol.dispose]();
    }
  }

  /**
   * No stream stores auth callout traffic, which contains passwords. Only patterns that could match
   * it pay for the check.
   */
  #subscriberFor(pattern: string): Subscriber {
    const overlapping = calloutSubjects.filter((reserved) => collide(reserved, pattern));
    if (overlapping.length === 0) {
      return this;
    }
    return {
      holding: this.holding,
      loadLabel: this.loadLabel,
      trace: (subject) => this.trace(subject),
      deliver: (message) => {
        if (!overlapping.some((reserved) => matches(reserved, message.subject))) {
          this.#publish(message, 1);
        }
      },
    };
  }

  trace(subject: string): KeptTrace {
    return this.#publishing.traceOf(subject);
  }

  deliver(message: PassingMessage): void {
    this.#publish(message, this.#runLength);
  }

  /**
   * Publishes the message and up to `maxMessages - 1` after it. The router delivers those that are
   * not taken in a later call.
   */
  #publish(message: PassingMessage, maxMessages: number): void {
    if (this.isStale?.(message.origin)) {
      return;
    }
    const draft = this.#draft;
    const { rows, row } = message;
    const { bytes } = rows;
    draft.clear();
    draft.round = message.round;
    if (message.isSubjectOverridden) {
      draft.subject = message.subject;
    } else {
      draft.subjectBytes.point(bytes, rows.subjectStart(row), rows.subjectLength(row));
    }
    draft.setReply(bytes, rows.replyStart(row), rows.replyLength(row));
    draft.setBody(bytes, rows.bodyStart(row), rows.bodyLength(row));
    if (!this.#readHeaders(bytes, rows.headerStart(row), rows.headerLength(row))) {
      return;
    }
    if (draft.headers.has(natsHeader.rollup)) {
      this.#publishing.identifyRollup(message, draft);
    }
    const plain = maxMessages > 1 ? rows.plainRows(row, maxRunMessageBytes, maxMessages) : 1;
    if (plain > 1) {
      extendRun(draft, message, plain);
    }
    this.#publishing.checkRepeatable(message, draft);
    const offered = draft.total;
    this.#publishing.publish(draft, rows, row);
    const taken = draft.total;
    const next = taken < offered ? taken : Math.max(this.#runLength, 2 * taken);
    this.#runLength = Math.min(next, maxRunMessages);
    if (offered > 1) {
      message.take(taken - 1);
      draft.release();
    }
  }

  /** Returns false, after replying with an error, if the headers cannot be read. */
  #readHeaders(bytes: Uint8Array, start: number, length: number): boolean {
    try {
      if (length > 0) {
        readHeaders(this.#draft, bytes, start, length);
      }
      return true;
    } catch (error) {
      this.#publishing.replyError(this.#draft, this.#publishing.admission.contain(error));
      return false;
    }
  }
}

/** Adds the rows after the delivered one to the draft, until it has `total` messages. */
function extendRun(draft: MessageDraft, message: PassingMessage, total: number): void {
  const { rows, row: firstRow, isSubjectOverridden } = message;
  let subject = draft.subjectBytes.start;
  let subjectLength = draft.subjectBytes.length;
  for (let row = firstRow + 1; row < firstRow + total; row++) {
    if (!rows.repeatsSubject(row)) {
      if (isSubjectOverridden) {
        // An import has renamed only the first subject.
        return;
      }
      subject = rows.subjectStart(row);
      subjectLength = rows.subjectLength(row);
    }
    draft.add(
      subject,
      subjectLength,
      rows.headerStart(row),
      rows.headerLength(row),
      rows.bodyStart(row),
      rows.bodyLength(row),
      rows.idOffset(row),
      rows.idLength(row),
    );
  }
}

/**
 * Parses the headers, removes the status and the servers' own headers, which must not be stored,
 * and disables tracing.
 */
function readHeaders(draft: MessageDraft, bytes: Uint8Array, start: number, length: number): void {
  if (bytes[start + versionLength] === carriageReturn) {
    draft.setHeaders(bytes, start, length);
  } else {
    draft.setHeaders(withoutStatus(bytes.subarray(start, start + length)));
  }
  if (draft.headers.has(natsHeader.requestInfo)) {
    draft.publisherReply = fastReplyIn(draft.headers.text(natsHeader.requestInfo));
    draft.setHeaders(
      withoutHeader(draft.headerBlock, natsHeaderNames[natsHeader.requestInfo] ?? ""),
    );
  }
  if (draft.headers.has(natsHeader.restriction)) {
    draft.setHeaders(
      withoutHeader(draft.headerBlock, natsHeaderNames[natsHeader.restriction] ?? ""),
    );
  }
  if (draft.headers.has(natsHeader.traceDestination)) {
    const name = natsHeaderNames[natsHeader.traceDestination] ?? "";
    draft.setHeaders(withOnlyHeader(draft.headerBlock, name, traceDisabled));
  }
}

/**
 * Extracts the original reply subject of a fast batch from Nats-Request-Info, because a service
 * import replaces the reply subject.
 */
function fastReplyIn(info: string): string {
  const parsed = info.includes(".$FI") ? parseJsonObject(info) : null;
  return parsed?.ok === true ? new Fields(parsed.value).string("reply", "") : "";
}

/** Removes the status from a header block. Returns an empty block if no header remains. */
function withoutStatus(block: Uint8Array): Uint8Array {
  const end = block.indexOf(carriageReturn);
  if (end <= versionLength) {
    return block;
  }
  const left = new Uint8Array(block.length - end + versionLength);
  left.set(block.subarray(0, versionLength));
  left.set(block.subarray(end), versionLength);
  return left.length <= versionLength + 4 ? new Uint8Array(0) : left;
}
