// Receives the publishes of a stream, as one internal subscriber on all of its subjects. Plain messages go to PublishRuns.
// For any other, it points the stream's draft at the message, without copying it, and passes the draft to Publishing.

import { byteTextOf, readableText } from "../../../base/byte-text.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import type { KeptTrace, Subscriber } from "../../../broker/subscriber.ts";
import { Fields, parseJsonObject } from "../../../formats/json-fields.ts";
import { withOnlyHeader, withoutHeader } from "../../../protocol/headers.ts";
import { collide, matches } from "../../../subjects/overlap.ts";
import { calloutSubjects } from "../../../subjects/reserved.ts";
import type { AccountClient } from "../../client/account-client.ts";
import { MessageDraft } from "./message-draft.ts";
import { natsHeader, natsHeaderNames } from "./nats-headers.ts";
import type { PublishRuns } from "./publish-runs.ts";
import type { Publishing } from "./publishing.ts";

const versionLength = 8;
const carriageReturn = 0x0d;
/** Replaces the value of Nats-Trace-Dest. It is not a valid subject, so delivering the stored message starts no trace. */
const traceDisabled = "trace disabled";

export class Ingest implements Subscriber {
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #publishing: Publishing;
  readonly #publishRuns: PublishRuns;
  readonly #subscriptions: Map<string, Disposable> = new Map();

  constructor(publishing: Publishing, publishRuns: PublishRuns) {
    this.#publishing = publishing;
    this.#publishRuns = publishRuns;
  }

  /** Subscribes to exactly these subjects and drops any other subscriptions. */
  listenTo(accountClient: AccountClient, subjects: readonly string[]): void {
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
  }

  /**
   * Switches to local-only subscriptions. Messages already in transit are still accepted, but other servers stop sending new
   * ones.
   */
  listenHere(accountClient: AccountClient): void {
    for (const [subject, subscription] of this.#subscriptions) {
      this.#subscriptions.set(
        subject,
        accountClient.subscribeHere(subject, this.#subscriberFor(subject)),
      );
      subscription[Symbol.dispose]();
    }
  }

  /** No stream stores auth callout traffic, which contains passwords. Only patterns that could match it pay for the check. */
  #subscriberFor(pattern: string): Subscriber {
    const overlapping = calloutSubjects.filter((reserved) => collide(reserved, pattern));
    if (overlapping.length === 0) {
      return this;
    }
    return {
      trace: (subject) => this.trace(subject),
      deliver: (message) => {
        if (!overlapping.some((reserved) => matches(reserved, message.subject))) {
          this.#publish(message);
        }
      },
    };
  }

  trace(subject: string): KeptTrace {
    return this.#publishing.traceOf(subject);
  }

  deliver(message: PassingMessage): void {
    if (!this.#publishRuns.take(message)) {
      this.#publish(message);
    }
  }

  /** Publishes a message that arrived while the stream was not subscribed. */
  publishKept({ subject, reply, headers, body }: KeptMessage): void {
    if (calloutSubjects.some((reserved) => matches(reserved, subject))) {
      return;
    }
    const draft = this.#draft;
    draft.clear();
    draft.subject = subject;
    draft.setReply(Uint8Array.from(reply, (character) => character.charCodeAt(0)));
    draft.setBody(body);
    this.#publishDraft(headers, 0, headers.length);
  }

  #publish(message: PassingMessage): void {
    const draft = this.#draft;
    draft.clear();
    const { bytes } = message;
    draft.round = message.round;
    draft.subject = message.subject;
    draft.replyBytes = bytes;
    draft.replyStart = message.replyStart;
    draft.replyLength = message.replyLength;
    draft.bodyBytes = bytes;
    draft.bodyStart = message.bodyStart;
    draft.bodyLength = message.bodyLength;
    this.#publishDraft(bytes, message.headerStart, message.headerLength);
  }

  #publishDraft(headerBytes: Uint8Array, headerStart: number, headerLength: number): void {
    const draft = this.#draft;
    if (headerLength > 0) {
      draft.headerBytes = headerBytes;
      draft.headerStart = headerStart;
      draft.headerLength = headerLength;
      try {
        readHeaders(draft);
      } catch (error) {
        this.#publishing.replyError(draft, this.#publishing.admission.contain(error));
        return;
      }
    }
    this.#publishing.publish(draft);
  }
}

/** Parses the headers, removes the status and Nats-Request-Info, which must not be stored, and disables tracing. */
function readHeaders(draft: MessageDraft): void {
  if (draft.headerBytes[draft.headerStart + versionLength] !== carriageReturn) {
    draft.setHeaders(withoutStatus(draft.headerBlock));
  } else {
    draft.headers.read(draft.headerBytes, draft.headerStart, draft.headerLength);
  }
  if (draft.headers.has(natsHeader.requestInfo)) {
    draft.publisherReply = fastReplyIn(draft.headers.text(natsHeader.requestInfo));
    draft.setHeaders(
      withoutHeader(draft.headerBlock, natsHeaderNames[natsHeader.requestInfo] ?? ""),
    );
  }
  if (draft.headers.has(natsHeader.traceDestination)) {
    const name = natsHeaderNames[natsHeader.traceDestination] ?? "";
    draft.setHeaders(withOnlyHeader(draft.headerBlock, name, traceDisabled));
  }
}

/**
 * Extracts the original reply subject of a fast batch from Nats-Request-Info, because a service import replaces the reply
 * subject.
 */
function fastReplyIn(info: string): string {
  const parsed = info.includes(".$FI") ? parseJsonObject(readableText(info)) : null;
  return parsed?.ok === true ? byteTextOf(new Fields(parsed.value).string("reply", "")) : "";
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
