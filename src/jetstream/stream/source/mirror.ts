// Implements a mirror, which stores the messages of an origin stream with their original sequences
// and timestamps and reproduces the origin's gaps. Nothing else is written to a mirror.

import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { withoutHeaders } from "../../../protocol/headers.ts";
import { isMigrationCopy } from "../../../protocol/migration-copy.ts";
import type { ApiError } from "../../api-error.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { OriginJournal } from "./origin-journal.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import type { HashOf } from "./source-header.ts";
import { type OriginSink, SourceReader } from "./source-reader.ts";
import type { OriginConsumer } from "./source-request.ts";

/** A mirror may serve direct gets for its origin once it lags by fewer messages than this. */
const maxLagToServe = 10;

export class Mirror implements OriginSink {
  readonly kind = "mirror" as const;
  readonly source: StreamSourceConfig;
  readonly consumerName: string;
  readonly formerConsumerNames: readonly string[];
  readonly reader: SourceReader;
  readonly #core: StreamCore;
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #position: MirrorPosition;
  #direct: Disposable | null = null;
  #isOriginLinearizable = false;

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
    this.formerConsumerNames = [`JS_MIRROR_${hashOf(natsReaderId(core))}`];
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
    this.#endDirect();
  }

  /** If the mirror setting was removed, the stream is promoted to an ordinary stream. */
  configured(current: StreamConfig): void {
    if (current.mirror === null) {
      this.reader.abandon();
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
    const isEmpty = store.state.lastTimeMicros === 0;
    return isEmpty ? 0 : Math.max(0, view.lastSequence - this.#position.offset);
  }

  get identity(): string {
    return this.#position.identity;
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

  opened({ deliveredSequence, pending }: OriginConsumer, identity: string): number {
    const { offset } = this.#position;
    this.#position.identified(identity);
    if (deliveredSequence + offset > this.#core.view.lastSequence) {
      this.#core.skipTo(deliveredSequence + offset + 1);
    }
    this.#serveDirect(pending);
    // Skipped sequences also count as taken, because they cannot be assigned again.
    return Math.max(0, this.#core.view.lastSequence - offset);
  }

  /** Keeps the stored messages, because they may be all that remains of the former origin. */
  restart(position: number, onReady: () => void): void {
    this.#endDirect();
    this.#position.restart(this.#core.view.lastSequence - position, onReady);
  }

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
    draft.sequence = delivery.streamSequence + this.#position.offset;
    draft.timeMicros = delivery.timeMicros;
    draft.restNanos = delivery.restNanos;
    const refusal = this.#core.publishing.storeCopy(draft);
    if (this.#direct === null && refusal === null) {
      this.#serveDirect(delivery.pending);
    }
    return refusal;
  }

  /**
   * Starts serving the origin's direct gets once the mirror has nearly caught up, provided that it
   * has the same sequences.
   */
  #serveDirect(pending: number): void {
    const isCopy =
      pending < maxLagToServe && this.#position.offset === 0 && !this.#isOriginLinearizable;
    if (this.#direct === null && isCopy && this.#core.config.mirrorDirect) {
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

interface StoredPosition {
  readonly identity: string;
  readonly offset: number;
  readonly isNear: boolean;
}

export function mirrorState({ identity, offset, isNear }: StoredPosition): readonly unknown[] {
  return [0, [], isNear ? [identity, offset, 1] : [identity, offset]];
}

/** Reads the position from the persisted state. The defaults apply if there is none. */
export function positionIn(state: readonly unknown[]): StoredPosition {
  // The first two elements are for sources, which a former mirror may have.
  const [, , position] = state;
  const [identity, offset, near]: unknown[] = Array.isArray(position) ? position : [];
  return typeof identity === "string" && typeof offset === "number"
    ? { identity, offset, isNear: near === 1 }
    : { identity: "", offset: 0, isNear: false };
}

/**
 * Whether a mirror's followers may serve direct gets for its origin: it has caught up at least once
 * and has the same sequences.
 */
export function isCopyIn(state: readonly unknown[]): boolean {
  const { isNear, offset } = positionIn(state);
  return isNear && offset === 0;
}

/**
 * Records which origin stream a mirror follows and the offset between their sequences. The offset
 * is 0 until the origin is recreated or rolled back. From then on, its messages are appended after
 * those that the mirror already has.
 */
class MirrorPosition {
  /** The identity of the origin stream, or "" if it is unknown. */
  identity = "";
  /** The local sequence of a message minus its sequence in the origin. */
  offset = 0;
  /**
   * Whether the mirror has nearly caught up at least once since it began to follow this origin.
   * Never for linearizable reads.
   */
  isNear = false;
  readonly #core: StreamCore;
  readonly #journal: OriginJournal;

  constructor(core: StreamCore, journal: OriginJournal) {
    this.#core = core;
    this.#journal = journal;
    Object.assign(this, positionIn(journal.state));
  }

  /**
   * Records whether the mirror may serve direct gets for its origin, and replicates that to the
   * followers.
   */
  setNear(isNear: boolean): void {
    if (this.isNear !== isNear) {
      this.isNear = isNear;
      this.#write();
    }
  }

  identified(identity: string): void {
    if (identity !== this.identity) {
      this.identity = identity;
      this.#write();
    }
  }

  /**
   * The new offset is durable before `onDone` is called. Otherwise a restart in between would
   * resume at the wrong origin sequence.
   */
  restart(offset: number, onDone: () => void): void {
    this.identity = "";
    this.offset = offset;
    this.isNear = false;
    this.#write(onDone);
  }

  #write(onDone: () => void = (): void => {}): void {
    const state = mirrorState(this);
    this.#core.propose({ kind: "origins", state }, () => this.#journal.whenDurable(onDone));
  }
}
