// A stream that is the copy of another one: what the origin delivers is stored under its own sequence and time, and what
// the origin lacks is lacking here. Nothing else is written to it.

import type { PassingMessage } from "../../../broker/message.ts";
import { withoutHeaders } from "../../../protocol/headers.ts";
import type { ApiError } from "../../api-error.ts";
import type { StreamSourceConfig } from "../config/source-config.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { FeatureLifecycle, StreamCore } from "../stream-features.ts";
import { MirrorPosition } from "./mirror-position.ts";
import type { OriginJournal } from "./origin-journal.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import type { HashOf } from "./source-header.ts";
import { type OriginSink, SourceReader } from "./source-reader.ts";
import type { OriginConsumer } from "./source-request.ts";
import type { OriginStatus } from "./source-status.ts";

/** Of less than so many messages behind, a mirror may answer direct gets for its origin. */
const closeBehind = 10;

export class Mirror implements OriginSink, FeatureLifecycle {
  readonly kind = "mirror" as const;
  readonly source: StreamSourceConfig;
  readonly consumerName: string;
  readonly #core: StreamCore;
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #place: MirrorPosition;
  readonly #reader: SourceReader;
  #direct: Disposable | null = null;

  constructor(
    core: StreamCore,
    source: StreamSourceConfig,
    hashOf: HashOf,
    journal: OriginJournal,
  ) {
    this.#core = core;
    this.#place = new MirrorPosition(core, journal);
    this.source = source;
    this.consumerName = `JS_MIRROR_${hashOf(readerId(core))}`;
    this.#reader = new SourceReader(core, this);
  }

  status(): OriginStatus {
    return this.#reader.status();
  }

  linked(): void {
    this.#reader.linked();
  }

  start(): void {
    if (this.#place.isNear) {
      // Whoever led it before did so, and all other replicas do.
      this.#serveDirect(0);
    }
    this.#reader.start();
  }

  stop(): void {
    this.#reader.stop();
    this.#endDirect();
  }

  abandon(): void {
    this.#reader.abandon();
  }

  /** Promoted: a mirror that is none any more lives on as a stream of its own. */
  configured(_former: StreamConfig, current: StreamConfig): void {
    if (current.mirror === null) {
      this.#reader.abandon();
    }
    if (current.mirror === null || !current.mirrorDirect) {
      this.#endDirect();
    }
  }

  /** Sequences that were only skipped say nothing: a mirror may begin far ahead of where its origin is. */
  get position(): number {
    const { store, view } = this.#core;
    const isEmpty = store.state.lastTimeMicros === 0;
    return isEmpty ? 0 : Math.max(0, view.lastSequence - this.#place.offset);
  }

  get identity(): string {
    return this.#place.identity;
  }

  opened({ deliveredSequence, pending }: OriginConsumer, identity: string): number {
    const { offset } = this.#place;
    this.#place.identified(identity);
    if (deliveredSequence + offset > this.#core.view.lastSequence) {
      this.#core.skipTo(deliveredSequence + offset + 1);
    }
    this.#serveDirect(pending);
    // Skipped ones, too, are not given again.
    return Math.max(0, this.#core.view.lastSequence - offset);
  }

  /** What is here stays: it may be all that is left of the former stream. */
  restart(position: number, onReady: () => void): void {
    this.#endDirect();
    this.#place.restart(this.#core.view.lastSequence - position, onReady);
  }

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
    draft.sequence = delivery.streamSequence + this.#place.offset;
    draft.timeMicros = delivery.timeMicros;
    draft.restNanos = delivery.restNanos;
    const refusal = this.#core.storeFromOrigin(draft);
    if (this.#direct === null && refusal === null) {
      this.#serveDirect(delivery.pending);
    }
    return refusal;
  }

  /** Direct gets of the origin are answered here too, once we have nearly all of it, under its own sequences. */
  #serveDirect(pending: number): void {
    const isCopy = pending < closeBehind && this.#place.offset === 0;
    if (this.#direct === null && isCopy && this.#core.config.mirrorDirect) {
      this.#direct = this.#core.serveDirect(this.source.name);
      this.#place.reached();
    }
  }

  #endDirect(): void {
    this.#direct?.[Symbol.dispose]();
    this.#direct = null;
  }
}

/** What the names of followers at their origins are made from: the same after every restart. */
export function readerId(core: StreamCore): string {
  const { domain } = core.settings;
  return domain === "" ? `${core.name} ${core.account}` : `${core.name} ${core.account} ${domain}`;
}

/** The message where it lies; what was a matter between publisher and origin is left out. */
export function fillFromOrigin(
  draft: MessageDraft,
  message: PassingMessage,
  subject: string,
): void {
  draft.clear();
  draft.isFromOrigin = true;
  draft.subject = subject;
  const { bytes, headerLength } = message;
  if (headerLength > 0) {
    draft.headerBytes = bytes;
    draft.headerStart = message.headerStart;
    draft.headerLength = headerLength;
    draft.headers.read(bytes, message.headerStart, headerLength);
    if (betweenOthers.some((header) => draft.headers.has(header))) {
      draft.setHeaders(withoutHeaders(draft.headerBlock, isBetweenOthers));
    }
  }
  draft.bodyBytes = bytes;
  draft.bodyStart = message.bodyStart;
  draft.bodyLength = message.bodyLength;
}

const betweenOthers = [
  natsHeader.expectedStream,
  natsHeader.expectedLastSequence,
  natsHeader.expectedLastSubjectSequence,
  natsHeader.expectedLastSubjectSequenceSubject,
  natsHeader.expectedLastMessageId,
  natsHeader.batchId,
  natsHeader.batchSequence,
  natsHeader.batchCommit,
] as const;

function isBetweenOthers(key: string): boolean {
  return key.startsWith("Nats-Expected-") || key.startsWith("Nats-Batch-");
}
