// Implements one source of a stream. It stores the origin's messages that were not copied before,
// each with a Nats-Stream-Source header from which the position can be recovered.

import type { PassingMessage } from "../../../broker/message.ts";
import { withHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { ApiError } from "../../api-error.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { Agreement, SeenMessage } from "./history-search.ts";
import {
  type Beginning,
  beginningOf,
  candidateOf,
  inherit,
  inheritable,
  isOfSameOrigin,
  isSelectedAlike,
  type SourceCandidate,
  type WantedSource,
} from "./inherited-position.ts";
import { fillFromOrigin } from "./mirror.ts";
import type { MessageStamp, OriginHistory } from "./origin-history.ts";
import type { OriginSink } from "./origin-sink.ts";
import type { ResumedOrigin } from "./position-check.ts";
import type { ConsumerChange } from "./source-consumers.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import { formerName, nameInHeaders, sourceHeader } from "./source-header.ts";
import type { SourcePositions } from "./source-positions.ts";
import { SourceReader } from "./source-reader.ts";
import { keepsPosition, type OriginConsumer } from "./source-request.ts";
import { SourceSelection } from "./source-selection.ts";
import { isForward, nextOf, sequenceIn, startOf, timeIn, withStart } from "./source-start.ts";
import { copyStartOf, isAfterStart, type Position } from "./stored-position.ts";

const sourceHeaderName = "Nats-Stream-Source";
const noChange: ConsumerChange = { name: "", isStale: false, predecessors: [], obsolete: [] };

export interface SourceDeps {
  readonly core: StreamCore;
  readonly positions: SourcePositions;
  /** Called whenever the origin has a consumer for this source. */
  readonly onConsumer: (source: Source) => void;
  /** The filters of the other configured sources of the same origin. */
  readonly siblingFilters: (source: Source) => readonly SubjectFilter[];
}

export class Source implements OriginSink, WantedSource {
  readonly kind = "source" as const;
  readonly reader: SourceReader;
  readonly indexName: string;
  /** The part of the index name that does not depend on filters and transforms. */
  readonly origin: string;
  source: StreamSourceConfig;
  selection: SourceSelection;
  change: ConsumerChange = noChange;
  hasConsumer = false;
  readonly #core: StreamCore;
  readonly #deps: SourceDeps;
  readonly #positions: SourcePositions;
  readonly #draft: MessageDraft = new MessageDraft();
  /** "reread" is like "derive", but continues no position, because one has proved incomplete. */
  #beginning: Beginning | "reread" = "continue";

  constructor(source: StreamSourceConfig, indexName: string, deps: SourceDeps) {
    this.#deps = deps;
    this.#core = deps.core;
    this.#positions = deps.positions;
    this.source = source;
    this.selection = SourceSelection.of(source);
    this.indexName = indexName;
    this.origin = nameInHeaders(indexName);
    this.reader = new SourceReader(deps.core, this);
  }

  // --- configuration

  /** Decides how the source finds its position. `removed` has those of the removed sources. */
  prepare(removed: ReadonlyMap<string, Position>): void {
    const own = this.#own;
    const hasBacklog = own?.isDurable && !own.isWithdrawn;
    if (own?.isRemoved && own.sequence === 0 && own.starts.length > 0 && !hasBacklog) {
      // The source was removed before it copied anything, so its start says nothing about this one.
      this.#update({ from: 0, starts: [], isWithdrawn: false });
    }
    this.selection = this.#selectionOf(this.source, own?.selection);
    const isEmpty = this.#core.store.state.messages === 0;
    this.#begin(beginningOf(this, own, removed, isEmpty));
  }

  #begin(beginning: Beginning | "reread"): void {
    const own = this.#own;
    this.#beginning = beginning;
    if (own === undefined) {
      return;
    }
    if (this.isEdited) {
      // The next leader then decides alike, if this one fails before `resume`.
      this.#update({ isRemoved: true, isWithdrawn: own.isRemoved && own.isWithdrawn });
      return;
    }
    // Another source may have taken the consumer's name while this one was removed.
    const consumer = own.isRemoved ? "" : own.consumer;
    this.#update({
      isRemoved: false,
      shared: null,
      consumer,
      starts: withStart(own.starts, this.start),
    });
    if (this.source.consumer === null) {
      this.#adoptSelection();
    }
  }

  /** Completes a position of an earlier release, whose exemptions apply to any destination. */
  #adoptSelection(): void {
    const { record, selection } = this;
    if (record.selection === null) {
      const copied = record.copied.map((range) => ({
        ...range,
        selection: new SourceSelection(range.selection.filter.patterns, selection.transforms),
      }));
      this.#update({ selection, copied });
    }
  }

  /**
   * The filters of a source's `consumer` are the last known ones, until the origin reports them.
   */
  #selectionOf(config: StreamSourceConfig, known?: SourceSelection | null): SourceSelection {
    return config.consumer === null
      ? SourceSelection.of(config)
      : new SourceSelection(known?.filter.patterns ?? [], config.subjectTransforms);
  }

  /** Takes a configuration with the same index name. Returns false if it needs another source. */
  reconfigure(config: StreamSourceConfig): boolean {
    const { source, indexName, record } = this;
    const start = startOf(config);
    const selection = this.#selectionOf(config, this.selection);
    const isMoved =
      start !== this.start &&
      (this.isEdited ||
        beginningOf({ indexName, selection, start }, record, new Map(), false) !== "continue");
    if (isMoved || !selection.equals(this.selection)) {
      return false;
    }
    this.source = config;
    if (!this.isEdited) {
      this.#begin("continue");
    }
    if (
      config.external?.deliver !== source.external?.deliver ||
      config.consumer?.deliverSubject !== source.consumer?.deliverSubject
    ) {
      this.reader.redirect();
    }
    return true;
  }

  // --- the position

  get start(): string {
    return startOf(this.source);
  }

  get keepsMessages(): boolean {
    return this.#core.config.retention === "limits";
  }

  get consumerName(): string {
    return this.change.name;
  }

  get isEdited(): boolean {
    return this.#beginning !== "continue";
  }

  /**
   * Whether this edit must not repeat jobs that workers may have finished. In these cases,
   * nats-server starts at the time of the stream's last message, at a new start after the copied
   * messages, or at the position of the origin's durable consumer.
   */
  get #skipsEarlierJobs(): boolean {
    const { config, store } = this.#core;
    const hasRemoved = store.state.messages < store.state.lastSequence;
    const readsAgain = sequenceIn(this.start) > 0 && !this.reader.isDurable;
    const skips = timeIn(this.start) !== null || (hasRemoved && !readsAgain);
    const isRestart = this.#beginning === "restart";
    return this.isEdited && config.retention !== "limits" && (skips || isRestart);
  }

  /**
   * A source that is added again after a pause takes no progress from other destinations, because
   * nats-server continues it from its stored messages.
   */
  get #ignoresDestinations(): boolean {
    const { isWithdrawn, sequence, selection } = this.record;
    const isResumed =
      isWithdrawn &&
      sequence > 0 &&
      this.#core.store.state.messages > 0 &&
      selection?.equals(this.selection) === true;
    return this.#skipsEarlierJobs && !isResumed;
  }

  get #wanted(): WantedSource {
    const { indexName, selection, start } = this;
    if (!this.#ignoresDestinations) {
      return this;
    }
    // Several sources can turn one message into several jobs. For those subjects, the progress of
    // one source says nothing about the others.
    const shared = selection.overlapWith([
      ...this.#formerlyShared,
      ...this.#deps.siblingFilters(this),
    ]);
    return { indexName, selection, start, ignoresDestinations: true, shared };
  }

  /** The subjects that this source shared when it was removed, possibly with other filters. */
  get #formerlyShared(): readonly (SubjectFilter | null)[] {
    const found = [this.record.shared];
    this.#positions.all.forEach(({ shared, selection }, name) => {
      if (
        shared !== null &&
        selection?.sharesSubjectsWith(this.selection) &&
        selection.sharesDestinationsWith(this.selection) &&
        nameInHeaders(name) === this.origin
      ) {
        found.push(shared);
      }
    });
    return found;
  }

  get #own(): Position | undefined {
    return this.#positions.all.get(this.indexName);
  }

  #update(changes: Partial<Position>): void {
    this.#positions.update(this.indexName, changes);
  }

  get record(): Readonly<Position> {
    return this.#positions.of(this.indexName);
  }

  get position(): number {
    return this.record.sequence;
  }

  get identity(): string {
    return this.record.identity;
  }

  get startMicros(): number {
    return this.isEdited ? 0 : this.record.startMicros;
  }

  /**
   * A start that was declared later skips neither this source's backlog, nor the one that an origin
   * keeps for the consumers from before an edit.
   */
  firstSequence(isOriginChanged: boolean): number {
    const { start, record } = this;
    const bounds = this.change.predecessors
      .map((name) => this.#positions.of(name))
      .filter((one) => one.isRemoved && one.isDurable && !one.isWithdrawn && isForward(start, one))
      .map(nextOf);
    const { from } = copyStartOf(record);
    if (this.#beginning !== "restart" && from > 0) {
      if (sequenceIn(start) > from) {
        bounds.push(from);
      } else if (isForward(start, record)) {
        // The sequence may mean nothing in a changed origin, and cannot be compared with a time.
        bounds.push(isOriginChanged ? 1 : Math.min(from, nextOf(record)));
      }
    }
    return bounds.length === 0 ? 0 : bounds.reduce((one, other) => Math.min(one, other));
  }

  current(): SourceCandidate {
    const { indexName, record, selection } = this;
    return candidateOf(this.#wanted, indexName, record, selection);
  }

  candidates(): readonly SourceCandidate[] {
    // A durable consumer may begin before a new start, so positions before that start still count.
    const removed = inheritable(this.#wanted, this.#positions.all).filter(
      ({ position }) =>
        this.#beginning !== "restart" ||
        (this.reader.isDurable && sequenceIn(this.start) > position.sequence),
    );
    return this.isEdited ? removed : [...removed, this.current()];
  }

  verified(history: OriginHistory): void {
    this.#update({ history });
  }

  hasCopied(message: SeenMessage): boolean {
    const { record } = this;
    return (
      message.sequence <= record.sequence &&
      isAfterStart(record, message) &&
      this.selection.filter.matches(message.subject)
    );
  }

  reread(): void {
    this.#begin("reread");
  }

  resume(
    agreements: readonly Agreement<SourceCandidate>[],
    origin: ResumedOrigin,
    onReady: () => void,
    first: MessageStamp,
  ): void {
    const { record, startMicros, selection, start, isEdited } = this;
    const beginning = this.#beginning;
    // A dropped start does not bring back the history that it skipped, unless the origin may
    // delete the messages that it delivers. An origin without an identity does not say if it does.
    const mayDelete = origin.isDurable || origin.identity === "";
    const keepsStart = this.#skipsEarlierJobs && start === "" && !mayDelete;
    const mayContinue = ({ range, position, isOwn }: SourceCandidate): boolean =>
      isEdited
        ? beginning === "derive" &&
          (keepsStart || isAfterStart(range, first)) &&
          (isOwn || !isForward(start, position))
        : // Older messages that a restore has brought back are copied only to avoid deleting them.
          !origin.isDurable || isAfterStart(range, first);
    const { continued, ...inherited } = inherit(selection, agreements, mayContinue);
    if (beginning !== "restart" && inherited.sequence < record.sequence) {
      this.#keepFormer();
    }
    const begun = continued ?? (isEdited && beginning !== "restart" ? record : undefined);
    const related = agreements.filter(isOfSameOrigin).map(({ candidate }) => candidate.position);
    const starts = [record, ...related]
      .flatMap((position) => position.starts)
      .reduce(withStart, [begun?.starts[0] ?? start]);
    this.#beginning = "continue";
    this.#update({
      ...inherited,
      ...(keepsStart && { copied: inherited.copied.map((range) => ({ ...range, from: 1 })) }),
      ...origin,
      ...(isEdited && continued === undefined && { from: first.sequence }),
      selection,
      starts: withStart(starts, start),
      startMicros,
      seenMillis: 0,
      isRemoved: false,
      isWithdrawn: false,
      shared: null,
    });
    this.#positions.save(onReady);
  }

  /** Keeps the position under another name, because a restore may bring its history back. */
  #keepFormer(): void {
    const { record, indexName } = this;
    const { history, sequence } = record;
    if (history.lastMicros > 0) {
      this.#positions.update(formerName(indexName, history.lastMicros), {
        ...record,
        history: history.upTo(sequence),
        isDurable: false,
        isRemoved: true,
      });
    }
  }

  consumerReady(consumer: OriginConsumer): void {
    if (this.source.consumer !== null) {
      this.#takeFilters(consumer.filters);
    } else if (this.isEdited && this.#own === undefined) {
      // The search may wait long for a first message, and a further edit must find this consumer.
      this.#update({ isRemoved: true, from: consumer.deliveredSequence + 1 });
    }
    if (this.source.consumer === null) {
      const isDurable = this.isEdited ? this.reader.isDurable : this.record.isDurable;
      this.#update({ consumer: this.consumerName, isDurable });
    }
    this.hasConsumer = true;
    this.#deps.onConsumer(this);
  }

  /** The user may change the filters of a source's `consumer`, which is an edit too. */
  #takeFilters(filters: readonly string[]): void {
    const selection = new SourceSelection(filters, this.source.subjectTransforms);
    if (!selection.equals(this.selection)) {
      this.selection = selection;
      if (!this.isEdited && this.record.selection !== null) {
        this.#begin("derive");
      }
    }
  }

  opened(consumer: OriginConsumer, identity: string): number {
    const next = consumer.deliveredSequence + 1;
    this.#adoptSelection();
    this.#update({ starts: withStart(this.record.starts, this.start) });
    const { record } = this;
    let start = copyStartOf(record);
    if (this.source.consumer !== null && next > Math.max(start.from, nextOf(record))) {
      // The user may have moved the consumer past messages that were never copied.
      this.#keepFormer();
      start = { from: next, fromMicros: 0 };
    } else if (record.sequence === 0) {
      // The earlier messages of a restored source were copied before the backup.
      const from = record.startMicros > 0 ? 1 : next;
      start = { from: Math.min(start.from || from, from), fromMicros: 0 };
    }
    const isDurable = keepsPosition(consumer, identity);
    this.#update({ ...start, identity, isDurable, seenMillis: 0 });
    return Math.max(this.position, consumer.deliveredSequence);
  }

  // --- messages

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const { streamSequence, timeMicros } = delivery;
    const isExempt =
      this.record.copied.length > 0 &&
      this.#wasCopied({ sequence: streamSequence, timeMicros, subject: message.displaySubject });
    const refusal = isExempt ? null : this.#copy(message, delivery, subject);
    if (refusal === null) {
      this.#positions.moved(this.indexName, streamSequence, timeMicros);
    }
    return refusal;
  }

  /** Whether a source from before an edit has stored this message under the same subject. */
  #wasCopied(message: SeenMessage): boolean {
    const { copied } = this.record;
    const ranges = copied.filter(
      (range) => message.sequence <= range.upTo && isSelectedAlike(range, this.selection, message),
    );
    if (ranges.some((range) => isAfterStart(range, message))) {
      return true;
    }
    if (ranges.length > 0 && this.#core.config.maxMessagesPerSubject > 0) {
      // This older value replaces a newer one in a bucket, so the newer ones must follow it again.
      this.#update({ copied: copied.filter((range) => !ranges.includes(range)) });
    }
    return false;
  }

  #copy(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
    draft.needsConsumer = this.reader.needsConsumer;
    const header = sourceHeader(
      this.indexName,
      delivery.streamSequence,
      message.displaySubject,
      this.identity,
    );
    // If the origin sourced the message itself, its header is replaced.
    const block = draft.headers.has(natsHeader.streamSource)
      ? withoutHeader(draft.headerBlock, sourceHeaderName)
      : draft.headerBlock;
    draft.setHeaders(withHeader(block, sourceHeaderName, header));
    return this.#core.publishing.storeCopy(draft);
  }
}
