// Implements a mirror, which stores the messages of an origin stream with their original sequences
// and timestamps and reproduces the origin's gaps. Nothing else is written to a mirror.

import { assert, required } from "../../../base/assert.ts";
import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { withoutHeaders } from "../../../protocol/headers.ts";
import { isMigrationCopy } from "../../../protocol/migration-copy.ts";
import type { RestoreGap } from "../../../protocol/restore-extension.ts";
import type { ApiError } from "../../api-error.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { Agreement, Candidate } from "./history-search.ts";
import { type Branch, MirrorPosition, mirrorState } from "./mirror-position.ts";
import type { Likeness, OriginHistory } from "./origin-history.ts";
import type { OriginJournal } from "./origin-journal.ts";
import type { OriginRecord } from "./origin-record.ts";
import type { OriginSink } from "./origin-sink.ts";
import { bestAgreement, type ResumedOrigin } from "./position-check.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import type { HashOf } from "./source-header.ts";
import { SourceReader } from "./source-reader.ts";
import { keepsPosition, type OriginConsumer } from "./source-request.ts";
import { SourceSelection } from "./source-selection.ts";

/** A mirror may serve direct gets for its origin once it lags by fewer messages than this. */
const maxLagToServe = 10;

type MirrorCandidate = Candidate & Branch;

export class Mirror implements OriginSink {
  readonly kind = "mirror" as const;
  readonly isEdited = false;
  readonly source: StreamSourceConfig;
  readonly consumerName: string;
  readonly selection: SourceSelection;
  readonly reader: SourceReader;
  readonly #core: StreamCore;
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #view: MessageView = new MessageView();
  readonly #position: MirrorPosition;
  /** The name of nats-server's consumer, until its deletion was requested. */
  #formerConsumerName: string;
  #direct: Disposable | null = null;
  #isOriginLinearizable = false;
  #restoreGaps: readonly RestoreGap[] = [];

  constructor(
    core: StreamCore,
    source: StreamSourceConfig,
    hashOf: HashOf,
    journal: OriginJournal,
  ) {
    this.#core = core;
    this.#position = new MirrorPosition(core, journal);
    this.source = source;
    this.consumerName = `JS_MIRROR_${hashOf(readerId(core))}`;
    this.#formerConsumerName = `JS_MIRROR_${hashOf(natsReaderId(core))}`;
    this.selection = SourceSelection.of(source);
    this.reader = new SourceReader(core, this);
  }

  start(): void {
    if (this.#position.isNear) {
      // The previous leader already served direct gets for the origin, and the followers still do.
      this.#serveDirect(0);
    }
    this.reader.start();
  }

  stop(): void {
    this.reader.stop();
    this.#position.stop();
    this.#endDirect();
  }

  /** If the mirror setting was removed, the stream is promoted to an ordinary stream. */
  configured(current: StreamConfig): void {
    if (current.mirror === null) {
      this.reader.abandon();
      this.#position.stop();
    } else if (isMigrationCopy(current.metadata)) {
      // The command that feeds this mirror has started again, and writes may be paused until the
      // mirror responds.
      this.reader.linked();
    }
    if (current.mirror === null || !current.mirrorDirect) {
      this.#endDirect();
    }
  }

  /**
   * The last origin sequence stored. It is 0 if sequences were only skipped, because a mirror may
   * start far ahead of its origin.
   */
  get position(): number {
    const { store, view } = this.#core;
    const isEmpty = store.state.lastTimeMicros === 0 && this.record.history.lastMicros === 0;
    return isEmpty ? 0 : Math.max(0, view.lastSequence - this.#position.offset);
  }

  get identity(): string {
    return this.#position.identity;
  }

  get offset(): number {
    return this.#position.offset;
  }

  /** The position including the proposed entries, in journal format. */
  get proposedState(): readonly unknown[] {
    return mirrorState(this.#position);
  }

  get record(): OriginRecord {
    return this.#position;
  }

  current(): MirrorCandidate {
    const { position: sequence, offset, identity } = this;
    return this.#candidate({ sequence, offset, identity, history: this.record.history }, true);
  }

  candidates(): readonly MirrorCandidate[] {
    return [...this.#position.former.map((one) => this.#candidate(one, false)), this.current()];
  }

  #candidate(branch: Branch, isSameName: boolean): MirrorCandidate {
    const compare = this.#compare.bind(this, branch);
    return { ...branch, isSameName, filter: SubjectFilter.all, compare };
  }

  /** The messages that the mirror still has are better evidence than the sample. */
  #compare({ offset, history }: Branch, sequence: number, timeMicros: number): Likeness {
    const { store } = this.#core;
    const local = sequence + offset;
    if (local === store.state.lastSequence && timeMicros === store.state.lastTimeMicros) {
      return "same";
    }
    const isStored = attemptRead(() => store.describe(local, this.#view)) === true;
    if (isStored && this.#view.timeMicros === timeMicros) {
      return "same";
    }
    // With an offset, the stored message may be from before that offset applied. It is not if it
    // follows a sample. Without samples, a message that was copied before it would be older.
    const likeness = history.compare(sequence, timeMicros);
    const isCounterpart =
      offset === 0 ||
      (likeness === "unknown" && (history.lastMicros > 0 || timeMicros > this.#view.timeMicros));
    return isStored && isCounterpart ? "different" : likeness;
  }

  verified(history: OriginHistory): void {
    this.#position.history = history;
    this.#position.writeLater();
    this.#serveDirect(this.reader.status().lag);
  }

  originChanged(): void {
    this.#endDirect();
    this.#position.setNear(false);
  }

  /**
   * A mirror lags, so it must not respond for such an origin. The followers, and a later process,
   * learn that from the position.
   */
  setLinearizable(isLinearizable: boolean): void {
    this.#isOriginLinearizable = isLinearizable;
    if (isLinearizable) {
      this.#endDirect();
      this.#position.setNear(false);
    }
  }

  /** The mirror would return an undone value for a key that the origin has not written since. */
  setRestoreGaps(gaps: readonly RestoreGap[]): void {
    this.#restoreGaps = gaps;
    if (this.#hasUndoneMessages) {
      this.#endDirect();
      this.#position.setNear(false);
    }
  }

  /** With an offset, the gaps do not refer to the mirror's sequences. */
  get undoneMessages(): number {
    const { index } = this.#core.store;
    const gaps = this.offset === 0 ? this.#restoreGaps : [];
    return gaps.reduce((sum, { first, last }) => sum + index.countBetween(first, last), 0);
  }

  /** This ends when the mirror's limits or newer values have removed them. */
  get #hasUndoneMessages(): boolean {
    for (const { first, last } of this.#restoreGaps) {
      if (this.#core.store.nextPresent(first) <= last) {
        return true;
      }
    }
    return false;
  }

  consumerReady(): void {
    if (this.reader.isDurable && this.#formerConsumerName !== this.consumerName) {
      // Left behind, it would keep an interest stream from ever removing a message.
      this.reader.deleteConsumer(this.#formerConsumerName);
      this.#formerConsumerName = this.consumerName;
    }
  }

  opened(consumer: OriginConsumer, identity: string): number {
    const { deliveredSequence, pending } = consumer;
    const { offset } = this.#position;
    this.#position.identified(identity, keepsPosition(consumer, identity));
    if (deliveredSequence + offset > this.#core.view.lastSequence) {
      this.#core.skipTo(deliveredSequence + offset + 1);
    }
    this.#serveDirect(pending);
    // Skipped sequences also count as taken, because they cannot be assigned again.
    return Math.max(0, this.#core.view.lastSequence - offset);
  }

  /**
   * Keeps the stored messages, because they may be all that remains of the former origin. The
   * offset is the smallest with which the origin's next message follows them.
   */
  resume(
    agreements: readonly Agreement<MirrorCandidate>[],
    origin: ResumedOrigin,
    onReady: () => void,
  ): void {
    const { candidate, common, settled, history } = required(
      bestAgreement(agreements),
      "the mirror's own position",
    );
    const { lastSequence } = this.#core.view;
    const offset = Math.max(common > 0 ? candidate.offset : 0, lastSequence - settled);
    assert(lastSequence - offset <= settled, "a mirror resumes before the first new message");
    assert(
      this.#direct === null,
      "a mirror serves no gets for its origin while its offset changes",
    );
    if (offset !== this.offset) {
      this.#position.leave(this.current());
    }
    this.#position.resume({ ...origin, offset, history }, onReady);
  }

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
    draft.needsConsumer = this.reader.needsConsumer;
    draft.sequence = delivery.streamSequence + this.#position.offset;
    draft.timeMicros = delivery.timeMicros;
    draft.restNanos = delivery.restNanos;
    const refusal = this.#core.publishing.storeCopy(draft);
    if (refusal === null) {
      this.#position.copied(delivery.streamSequence, delivery.timeMicros);
      this.#serveDirect(delivery.pending);
    }
    return refusal;
  }

  /**
   * Starts serving the origin's direct gets once the mirror has nearly caught up, provided that it
   * has the same sequences and no undone messages.
   */
  #serveDirect(pending: number): void {
    const isCopy =
      pending < maxLagToServe && this.#position.offset === 0 && !this.#isOriginLinearizable;
    if (
      this.#direct === null &&
      isCopy &&
      this.#core.config.mirrorDirect &&
      !this.#hasUndoneMessages
    ) {
      this.#direct = this.#core.serveDirect(this.source.name);
      this.#position.setNear(true);
    }
  }

  #endDirect(): void {
    this.#direct?.[Symbol.dispose]();
    this.#direct = null;
  }
}

/**
 * Returns the input for naming this stream's consumers on its origins. It is stable across
 * restarts.
 */
export function natsReaderId(core: StreamCore, name: string = core.name): string {
  const { domain } = core.settings;
  const id = `${name} ${core.account}`;
  return domain === "" ? id : `${id} ${domain}`;
}

/** The id that all releases of Midge hash. It differs only if the stream's name is not ASCII. */
export function readerId(core: StreamCore): string {
  return natsReaderId(core, bytesAsLatin1(core.name));
}

/**
 * Points the draft at a delivered message and removes the Nats-Expected-* and Nats-Batch-* headers,
 * which applied only to the origin.
 */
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
    draft.setHeaders(bytes, message.headerStart, headerLength);
    if (originOnlyHeaders.some((header) => draft.headers.has(header))) {
      draft.setHeaders(withoutHeaders(draft.headerBlock, isOriginOnly));
    }
  }
  draft.setBody(bytes, message.bodyStart, message.bodyLength);
}

const originOnlyHeaders = [
  natsHeader.expectedStream,
  natsHeader.expectedLastSequence,
  natsHeader.expectedLastSubjectSequence,
  natsHeader.expectedLastSubjectSequenceSubject,
  natsHeader.expectedLastMessageId,
  natsHeader.batchId,
  natsHeader.batchSequence,
  natsHeader.batchCommit,
] as const;

function isOriginOnly(key: string): boolean {
  return key.startsWith("Nats-Expected-") || key.startsWith("Nats-Batch-");
}
