// Republishes stored messages on another subject (ADR-28), with headers that give their position in
// the stream. Subscribers can detect gaps with Nats-Last-Sequence.

import { utf8Bytes } from "../../../base/text.ts";
import type { Log } from "../../../ports/log.ts";
import { isValidLiteral } from "../../../subjects/subject.ts";
import type { RandomNumbers } from "../../../subjects/transform.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { isReservedDestination } from "../../reserved-destination.ts";
import type { RepublishConfig } from "../config/stream-config.ts";
import { MessageMetadata } from "../message-metadata.ts";
import type { MessageDraft } from "./message-draft.ts";
import type { AckQueue } from "./publish-ack.ts";

const none: Uint8Array = new Uint8Array(0);
const space = /[\t\n\f\r ]/;
/**
 * A destination that starts like this cannot start with a reserved subject, a wildcard or a mapping
 * function.
 */
const plainBeginning = /^[A-Za-z0-9]/;

export interface RepublishingStream {
  readonly account: string;
  readonly name: string;
  readonly log: Log;
}

export class Republisher {
  readonly #transform: SubjectTransform | null;
  readonly #isHeadersOnly: boolean;
  readonly #metadata: MessageMetadata;
  readonly #stream: RepublishingStream;
  readonly #mayBeReserved: boolean;
  #hasWarned = false;

  constructor(stream: RepublishingStream, config: RepublishConfig, random: RandomNumbers) {
    const parsed = SubjectTransform.parse(config.src, config.dest, random);
    this.#transform = parsed.ok ? parsed.value : null;
    this.#isHeadersOnly = config.headersOnly;
    this.#metadata = new MessageMetadata(stream.name);
    this.#stream = stream;
    this.#mayBeReserved = !plainBeginning.test(config.dest);
  }

  /**
   * Returns the subject to republish on, or null if there is none. Called before the message is
   * stored.
   */
  destinationOf(subject: string): string | null {
    const destination = this.#transform?.apply(subject) ?? null;
    const isUsable =
      destination !== null && isValidLiteral(destination) && !space.test(destination);
    if (isUsable && this.#mayBeReserved && isReservedDestination(destination)) {
      this.#warn(destination);
      return null;
    }
    return isUsable ? destination : null;
  }

  #warn(destination: string): void {
    if (!this.#hasWarned) {
      const { account, name, log } = this.#stream;
      this.#hasWarned = true;
      log.warn(
        `JetStream: stream ${name} of account ${account} does not republish to subjects that are reserved by the server, ` +
          `such as ${JSON.stringify(destination)}`,
      );
    }
  }

  /**
   * `lastOfSubject` is the previous sequence on this subject, or 0 if there is none. If it is
   * unknown, its header is omitted.
   */
  send(
    queue: AckQueue,
    ticket: number,
    draft: MessageDraft,
    destination: string,
    lastOfSubject: number | "unavailable",
  ): void {
    const metadata = this.#metadata;
    const purpose = this.#isHeadersOnly ? "bare" : "republish";
    metadata.begin(draft.headerBytes, draft.headerStart, draft.headerLength, purpose);
    metadata.subjectText(draft.subject);
    metadata.sequence(draft.sequence);
    metadata.time(draft.timeMicros, draft.restNanos);
    if (lastOfSubject !== "unavailable") {
      metadata.line("Nats-Last-Sequence: ", lastOfSubject);
    }
    if (this.#isHeadersOnly) {
      metadata.line("Nats-Msg-Size: ", draft.bodyLength);
    }
    const to = utf8Bytes(destination);
    queue.send(ticket, to, metadata.end(), this.#isHeadersOnly ? none : draft.body);
  }
}
