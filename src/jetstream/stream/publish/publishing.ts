// Implements the path of a publish through a stream: check the buffering limits, divert batch
// messages, run the admission rules, commit, and reply. Replies wait in the AckQueue until the
// message is durable.

import type { ReplyRows } from "../../../base/answers.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import type { Backlog, KeptTrace, Subscriber } from "../../../broker/subscriber.ts";
import { type RandomNumbers, SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { AccountClient } from "../../client/account-client.ts";
import {
  identifySender,
  type Receipts,
  recordReceipts,
  resolveRepeated,
} from "../../failover/publish-path.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { unavailableOrRethrow } from "../../store/unreadable.ts";
import type { Committer, OnCommitted } from "../committer.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { Expiry } from "../removal/expiry.ts";
import type { RetentionPauses } from "../removal/retention-pauses.ts";
import type { Scans } from "../scans.ts";
import type { StreamEvents } from "../stream-deps.ts";
import type { BatchEntry, StreamEntry } from "../stream-entry.ts";
import { holdOf, nameOf } from "../stream-name.ts";
import type { StreamView } from "../stream-view.ts";
import type { Visibility } from "../visibility.ts";
import { Admission, type AdmittingStream } from "./admission.ts";
import { isFastBatchReplyAt } from "./fast-batch-reply.ts";
import { type GrowingStream, GrowthLimit } from "./growth-limit.ts";
import type { MessageClock } from "./message-clock.ts";
import type { MessageDraft } from "./message-draft.ts";
import { expiryOf } from "./message-ttl.ts";
import { natsHeader } from "./nats-headers.ts";
import { type AckQueue, reportsOutageAsError } from "./publish-ack.ts";
import { Republisher, type RepublishingStream } from "./republish.ts";
import { requestedRollup } from "./rules/headers.ts";
import { WaitingPublishes } from "./waiting-publishes.ts";

/** The parts of the stream that the publish path uses. */
export interface PublishedStream extends AdmittingStream, RepublishingStream {
  readonly account: string;
  readonly name: string;
  /** The reason why the store has failed, or null if it is healthy. */
  readonly failure: string | null;
  /** The stream including its entries in flight. */
  readonly view: StreamView;
  readonly store: MessageStore;
  readonly ids: GrowingStream["ids"];
  readonly scans: Scans;
  readonly committer: Committer;
  readonly accountClient: AccountClient;
  readonly events: Pick<StreamEvents, "onRejected" | "senderOf" | "onRolledUp">;
  readonly batches: { take(draft: MessageDraft): boolean };
  propose(entry: StreamEntry, onCommitted?: OnCommitted): void;
}

export interface PublishingDeps {
  readonly stream: PublishedStream;
  readonly clock: MessageClock;
  readonly visibility: Visibility;
  readonly queue: AckQueue;
  readonly expiry: Expiry;
  readonly retentionPauses: Pick<RetentionPauses, "hasKept" | "makeSpaceFor">;
}

/**
 * Publishers are suspended above this many uncommitted bytes, which is half of what a Raft leader
 * accepts.
 */
const maxBytesBeforeSuspend = 32 * 1024 * 1024;

/** Publishers are also suspended while this many bytes wait for a search or a load. */
const maxSearchBytesBeforeSuspend = 4 * 1024 * 1024;

export class Publishing implements Backlog {
  readonly admission: Admission;
  readonly waiting: WaitingPublishes;
  readonly retentionPauses: PublishingDeps["retentionPauses"];
  /** Set in a replicated stream. */
  receipts: Receipts | null = null;
  /**
   * Delays a rejection while this server may have been replaced, because the successor may accept
   * its own copy of the publish.
   */
  pause: { readonly isUnconfirmed: boolean; whenConfirmed(reject: () => void): void } | null = null;
  /**
   * A slow leader may still be transferring its leadership when its successor already stores the
   * same publishes.
   */
  isHandedOver: () => boolean = () => false;
  #republisher: Republisher | null = null;
  readonly #stream: PublishedStream;
  readonly #clock: MessageClock;
  readonly #visibility: Visibility;
  readonly #queue: AckQueue;
  readonly #expiry: Expiry;
  readonly #growth: GrowthLimit;

  constructor({ stream, clock, visibility, queue, expiry, retentionPauses }: PublishingDeps) {
    this.retentionPauses = retentionPauses;
    this.#stream = stream;
    this.#clock = clock;
    this.#visibility = visibility;
    this.#queue = queue;
    this.#expiry = expiry;
    this.#growth = new GrowthLimit(stream);
    this.admission = new Admission(stream);
    this.waiting = new WaitingPublishes({
      store: stream.store,
      scans: stream.scans,
      publish: (draft) => this.#isBuffered(draft) && this.#admit(draft, null, 0),
      reject: (draft) => this.#replyUnavailable(draft),
    });
  }

  get holding(): NonNullable<Subscriber["holding"]> {
    return holdOf(nameOf(this.#stream));
  }

  /**
   * Whether the bytes that wait for the disk or the replicas are halfway to the limit at which
   * publishes are rejected.
   */
  get isHigh(): boolean {
    const { failure, settings, committer } = this.#stream;
    const isHigh =
      committer.waitingBytes > maxBytesBeforeSuspend ||
      this.waiting.isHigh ||
      this.waiting.bytes > maxSearchBytesBeforeSuspend ||
      this.#visibility.waitingBytes > settings.maxBufferedBytes / 2 ||
      this.#backlogBytes > settings.memory.backlogThresholdBytes;
    return isHigh && failure === null;
  }

  /** The memory that this stream's messages use until they are in its files. */
  get #backlogBytes(): number {
    return (
      this.waiting.bytes +
      Math.max(this.#visibility.waitingBytes, this.#stream.committer.logBytes ?? 0)
    );
  }

  get #isOverBudget(): boolean {
    const { memory } = this.#stream.settings;
    return memory.isExhausted || this.#backlogBytes > memory.maxBacklogBytes;
  }

  /** Sets up the subject transform and republishing from the configuration. */
  configure(config: StreamConfig, random: RandomNumbers): void {
    const { subjectTransform, republish } = config;
    this.waiting.maxPerSubject = config.maxMessagesPerSubject;
    const parsed =
      subjectTransform === null
        ? null
        : SubjectTransform.parse(subjectTransform.src, subjectTransform.dest, random);
    this.admission.transform = parsed?.ok === true ? parsed.value : null;
    this.#republisher =
      republish === null ? null : new Republisher(this.#stream, republish, random);
  }

  /** Returns the data that message tracing reports for a publish on this subject. */
  traceOf(subject: string): KeptTrace {
    const { config } = this.#stream;
    const kept = this.admission.transform?.apply(subject) ?? subject;
    const hasNoInterest =
      config.retention === "interest" && !this.#stream.isWanted(new TextBytes().set(kept));
    return { stream: config.name, subject: kept, hasNoInterest };
  }

  /** Notes the sender of a rollup of all messages, while its connection is known. */
  identifyRollup(message: PassingMessage, draft: MessageDraft): void {
    if (requestedRollup(draft.headers) === "all") {
      draft.rollupSender = this.#stream.events.senderOf?.(message) ?? null;
    }
  }

  /**
   * Call this for the first message of each run. `Receipts.addRows` checks the reply subjects of
   * the others.
   */
  checkRepeatable(message: PassingMessage, draft: MessageDraft): void {
    if (this.receipts !== null) {
      identifySender(this.receipts, this.#stream.accountClient, message, draft);
    }
  }

  /**
   * Handles the leading messages of a run that have the same outcome, and shortens the draft to
   * them. That is only the first message unless it is admitted. `rows` has the reply subjects from
   * `firstRow` on; a run of one can do without.
   */
  publish(draft: MessageDraft, rows: ReplyRows | null = null, firstRow = 0): void {
    if (this.isHigh) {
      this.#stream.accountClient.slowPublisher(this);
    }
    if (this.#isBuffered(draft) && !this.waiting.take(draft)) {
      this.#admit(draft, rows, firstRow);
    }
  }

  /**
   * Shortens the draft to the messages that the buffering limits allow. Returns false if it has
   * rejected the first one.
   */
  #isBuffered(draft: MessageDraft): boolean {
    const buffered = this.#bufferRule(draft);
    // Republishing looks up the previous message of each subject before the next one is stored.
    draft.shorten(this.#republisher === null ? buffered : 1);
    if (buffered === 0) {
      this.#replyBusy(draft);
    }
    return buffered > 0;
  }

  /** Runs the admission rules for messages that directly follow those in flight. */
  admitNext(draft: MessageDraft): Admission {
    if (this.retentionPauses.hasKept) {
      this.retentionPauses.makeSpaceFor([draft]);
    }
    return this.admission.admit(draft, this.#stream.view);
  }

  #admit(draft: MessageDraft, rows: ReplyRows | null, firstRow: number): void {
    const isRepeat = isRepeated(draft);
    if ((isRepeat && this.#isSettledRepeat(draft)) || this.#isOfBatch(draft)) {
      return;
    }
    const { error, duplicateOf } = this.admitNext(draft);
    if (error !== null) {
      this.replyError(draft, error, isRepeat);
      return;
    }
    if (duplicateOf > 0) {
      this.#acknowledgeWith(draft, duplicateOf, ',"duplicate": true');
      return;
    }
    this.commit(draft);
    if (this.receipts !== null) {
      recordReceipts(this.receipts, draft, rows, firstRow);
    }
    const ticket = this.#stream.committer.proposed;
    if (draft.counterValue !== "") {
      this.#acknowledgeWith(draft, draft.sequence, `,"val":"${draft.counterValue}"`);
    } else if (rows !== null && !this.#stream.config.noAck) {
      this.#queue.acknowledgeRows(ticket, draft.sequence, rows, firstRow, draft.total);
    } else if (this.#wantsReply(draft)) {
      const { replyBytes, replyStart, replyLength } = draft;
      this.#queue.acknowledge(ticket, draft.sequence, replyBytes, replyStart, replyLength);
    }
    this.#releaseIdle();
  }

  /**
   * Returns true for a repeated publish that must not be stored. The value that a counter had is
   * not known any more.
   */
  #isSettledRepeat(draft: MessageDraft): boolean {
    const { accountClient, config, name } = this.#stream;
    const sequence = resolveRepeated(draft, this.receipts, accountClient.serverId);
    if (sequence === "unsafe" && reportsOutageAsError(name)) {
      this.replyError(draft, apiErrors.clusterNotAvail, true);
    } else if (typeof sequence === "number" && sequence > 0 && !config.allowCounter) {
      this.#acknowledgeWith(draft, sequence, "");
    }
    return sequence !== 0;
  }

  /**
   * Assigns the sequence and timestamp of admitted messages, unless they are preset, and proposes
   * them. Sends no reply.
   */
  commit(draft: MessageDraft): void {
    this.#stamp(draft, this.#stream.view.lastSequence + 1);
    this.#propose(draft);
    this.#followUp(draft);
  }

  /** Like `commit`, for messages that are stored atomically. */
  commitBatch(drafts: readonly MessageDraft[]): void {
    const next = this.#stream.view.lastSequence + 1;
    for (const [index, draft] of drafts.entries()) {
      this.#stamp(draft, next + index);
    }
    this.#propose({ kind: "batch", drafts });
    for (const draft of drafts) {
      this.#followUp(draft);
    }
  }

  /**
   * A message that is not stored still rolls up others, as in nats-server. Replicas expect that as
   * a separate entry.
   */
  #followUp(draft: MessageDraft): void {
    if (!draft.isUnwanted) {
      this.#expiry.stored(draft);
      return;
    }
    const { rollup, purgesSchedule, sequence: below } = draft;
    if (rollup !== "") {
      const filter = rollup === "sub" ? draft.subject : "";
      this.#stream.propose({ kind: "purge", filter, below, isFew: false });
    }
    if (purgesSchedule !== "") {
      this.#stream.propose({ kind: "purge", filter: purgesSchedule, below, isFew: false });
    }
  }

  #stamp(draft: MessageDraft, next: number): void {
    if (draft.rollup === "all" && !draft.isFromOrigin) {
      this.#stream.events.onRolledUp?.(draft.rollupSender, this.#stream.view.messages);
    }
    if (draft.sequence === 0) {
      draft.sequence = next;
    }
    if (draft.timeMicros === 0) {
      draft.timeMicros = this.#clock.stamp(draft.round, draft.total);
    }
    if (draft.ttlSeconds > 0 && !draft.isUnwanted) {
      draft.expiresMicros = expiryOf(draft.timeMicros, draft.ttlSeconds);
    }
  }

  /**
   * Like `storeFromOrigin`, for a message that its origin can send again when the server has memory
   * for it.
   */
  storeCopy(draft: MessageDraft): ApiError | null {
    return this.#isOverBudget || this.#growth.isExceeded
      ? apiErrors.streamStoreFailed("the memory budget is used up")
      : this.storeFromOrigin(draft);
  }

  /**
   * Stores a message from a mirror, a source or the server itself. Duplicates are dropped silently.
   */
  storeFromOrigin(draft: MessageDraft): ApiError | null {
    const { failure } = this.#stream;
    if (failure !== null) {
      return apiErrors.streamStoreFailed(failure);
    }
    draft.isFromOrigin = true;
    const { error, duplicateOf } = this.admitNext(draft);
    if (error === null && duplicateOf === 0) {
      this.commit(draft);
    }
    return error;
  }

  /**
   * Queues a reply after all earlier acknowledgements. It is sent once everything stored so far is
   * durable.
   */
  reply(draft: MessageDraft, body: Uint8Array): void {
    if (this.#wantsReply(draft)) {
      this.#queue.sendAcknowledgement(this.#stream.committer.proposed, replyOf(draft), body);
      this.#releaseIdle();
    }
  }

  replyError(draft: MessageDraft, error: ApiError, isRepeat = false): void {
    if (!this.#wantsReply(draft)) {
      return;
    }
    if (this.pause?.isUnconfirmed) {
      this.pause.whenConfirmed(this.#reject.bind(this, replyOf(draft).slice(), error, isRepeat));
    } else {
      this.#reject(replyOf(draft), error, isRepeat);
    }
  }

  #reject(to: Uint8Array, error: ApiError, isRepeat: boolean): void {
    const { proposed, inFlight } = this.#stream.committer;
    if (isRepeat) {
      this.#queue.refuseRepeated(proposed, to, error);
    } else {
      this.#queue.refuse(proposed, to, error, inFlight !== null);
    }
    this.#releaseIdle();
  }

  /**
   * Returns how many leading messages may wait for the disk now. None may if the store has failed
   * or leadership is being transferred.
   */
  #bufferRule(draft: MessageDraft): number {
    const { failure, settings, committer, config } = this.#stream;
    const { waitingMessages, waitingBytes } = this.#visibility;
    const { refusal } = committer;
    const waiting = Math.max(waitingMessages + committer.waitingMessages, this.#queue.size);
    const messages = settings.maxBufferedMessages - waiting - this.waiting.size;
    const bytes = settings.maxBufferedBytes - waitingBytes - this.waiting.bytes;
    const isStopped = this.#growth.isExceeded;
    if (
      failure !== null ||
      refusal === "full" ||
      messages <= 0 ||
      bytes <= 0 ||
      this.#isOverBudget ||
      (isStopped && !this.#growth.isExempt(draft))
    ) {
      return 0;
    }
    if (refusal !== null) {
      // A publisher that expects no reply would not retry.
      return this.#wantsReply(draft) ? 0 : 1;
    }
    return Math.min(isStopped ? 1 : messages, draft.countWithin(config.storage, bytes));
  }

  /** Replies at once, because the queue must not grow. */
  #replyBusy(draft: MessageDraft): void {
    const { failure, committer, events, settings } = this.#stream;
    const isExhausted = settings.memory.isExhausted || this.#growth.isExceeded;
    if (committer.refusal === "leaving" || committer.refusal === "replaced" || isRepeated(draft)) {
      this.#replyUnavailable(draft);
      return;
    }
    if (failure === null) {
      events.onRejected?.(isExhausted ? "serverMemory" : "publishBacklog");
    }
    if (!this.#wantsReply(draft)) {
      return;
    }
    if (failure === null) {
      this.#queue.refuseNow(
        replyOf(draft),
        isExhausted ? apiErrors.memoryResourcesExceeded : apiErrors.streamTooManyRequests,
      );
    } else {
      this.#queue.refuseNow(replyOf(draft), apiErrors.streamStoreFailed(failure));
    }
  }

  #replyUnavailable(draft: MessageDraft): void {
    if (this.#wantsReply(draft)) {
      this.#queue.refuseUnavailable(
        replyOf(draft),
        isRepeated(draft) || this.isHandedOver() || this.#stream.committer.refusal === "replaced",
      );
    }
  }

  #isOfBatch(draft: MessageDraft): boolean {
    return mayBeOfBatch(draft) && this.#stream.batches.take(draft);
  }

  #wantsReply(draft: MessageDraft): boolean {
    return draft.replyLength > 0 && !this.#stream.config.noAck;
  }

  #acknowledgeWith(draft: MessageDraft, sequence: number, more: string): void {
    if (this.#wantsReply(draft)) {
      this.#queue.acknowledgeWith(this.#stream.committer.proposed, sequence, replyOf(draft), more);
      this.#releaseIdle();
    }
  }

  /** Proposes the messages, and queues their republished copies until they are durable. */
  #propose(entry: MessageDraft | BatchEntry): void {
    const republisher = this.#republisher;
    if (republisher === null) {
      this.#stream.propose(entry);
    } else {
      this.#proposeAndRepublish(entry, republisher);
    }
  }

  #proposeAndRepublish(entry: MessageDraft | BatchEntry, republisher: Republisher): void {
    const drafts = entry.kind === "batch" ? entry.drafts : [entry];
    const lasts: Map<string, number> = new Map();
    const copies = drafts
      .filter(({ isUnwanted }) => !isUnwanted)
      .map((draft) => {
        const { subject, sequence } = draft;
        const destination = republisher.destinationOf(subject);
        const before = lasts.get(subject) ?? this.#lastSequenceOf(subject);
        lasts.set(subject, sequence);
        return { draft, destination, before };
      });
    this.#stream.propose(entry);
    for (const { draft, destination, before } of copies) {
      if (destination !== null) {
        republisher.send(this.#queue, this.#stream.committer.proposed, draft, destination, before);
        this.#releaseIdle();
      }
    }
  }

  #lastSequenceOf(subject: string): number | "unavailable" {
    try {
      return this.#stream.view.lastSequenceOf(subject);
    } catch (failure) {
      return unavailableOrRethrow(failure);
    }
  }

  /** Sends the queued replies immediately if no entry is waiting to become durable. */
  #releaseIdle(): void {
    const { proposed, settled } = this.#stream.committer;
    if (settled >= proposed) {
      this.#queue.release(settled);
    } else {
      this.#stream.committer.expedite?.();
    }
  }
}

function isRepeated({ headers }: MessageDraft): boolean {
  return headers.has(natsHeader.repeated);
}

function replyOf(draft: MessageDraft): Uint8Array {
  const { replyBytes, replyStart, replyLength } = draft;
  return replyBytes.subarray(replyStart, replyStart + replyLength);
}

function mayBeOfBatch(draft: MessageDraft): boolean {
  const { publisherReply, replyBytes, replyStart, replyLength, headers } = draft;
  return (
    publisherReply !== "" ||
    isFastBatchReplyAt(replyBytes, replyStart, replyLength) ||
    headers.hasValue(natsHeader.batchId)
  );
}
