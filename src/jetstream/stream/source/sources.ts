// Implements the sources of a stream. Each source has its own reader. Every stored message gets a
// Nats-Stream-Source header, so that the position can be recovered after a restart.

import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import { bigNanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { extensionKeys } from "../../../formats/extension-keys.ts";
import { withHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { ApiError } from "../../api-error.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import { backedUpSource } from "./carried-positions.ts";
import type { Agreement, Candidate } from "./history-search.ts";
import { candidateOf, inherit, inheritable, overrides, startOf } from "./inherited-position.ts";
import { fillFromOrigin, natsReaderId, readerId } from "./mirror.ts";
import type { OriginHistory } from "./origin-history.ts";
import type { ResumedOrigin } from "./position-check.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import {
  type HashOf,
  nameInHeaders,
  natsIndexName,
  sourceHeader,
  sourceIndexName,
} from "./source-header.ts";
import type { Position, SourcePositions } from "./source-positions.ts";
import { type OriginSink, SourceReader } from "./source-reader.ts";
import { keepsPosition, type OriginConsumer, placeholderName } from "./source-request.ts";

const sourceHeaderName = "Nats-Stream-Source";

export class Sources {
  readonly #core: StreamCore;
  readonly #retry: ReadRetry;
  readonly #hashOf: HashOf;
  readonly #positions: SourcePositions;
  /** By index name. */
  readonly #sources: Map<string, Source> = new Map();
  #isRecovered = false;

  constructor(core: StreamCore, hashOf: HashOf, positions: SourcePositions) {
    this.#core = core;
    this.#retry = new ReadRetry(core.timers);
    this.#hashOf = hashOf;
    this.#positions = positions;
  }

  get readers(): readonly SourceReader[] {
    return [...this.#sources.values()].map(({ reader }) => reader);
  }

  /**
   * The positions that correspond to the stored messages, for a backup. Empty while they are being
   * recovered.
   */
  backedUp(): readonly object[] {
    const nowNanos = this.#core.clock.wallNanos();
    return [...(this.#isRecovered ? this.#positions.applied : [])].map(([name, applied]) => {
      // The last entry lacks the samples of the newest messages.
      const ahead = this.#positions.of(name);
      const isContinued =
        ahead.sequence >= applied.sequence && [ahead.identity, ""].includes(applied.identity);
      const position = isContinued
        ? { ...applied, history: ahead.history.upTo(applied.sequence) }
        : applied;
      const silentNanos = this.#sources.get(name)?.reader.status().activeNanos ?? null;
      if (silentNanos === null) {
        return backedUpSource(name, position);
      }
      const seenMillis = Number((nowNanos - silentNanos) / bigNanosPerMilli) + 1;
      const identity = position.identity || ahead.identity;
      return backedUpSource(name, { ...position, identity, seenMillis });
    });
  }

  start(): void {
    this.#match(this.#core.config.sources);
    this.#isRecovered = this.#positions.recover([...this.#sources.keys()], nameInHeaders);
    if (!this.#isRecovered) {
      // Starting from incompletely recovered positions would store messages twice.
      this.#retry.again(this.#core.store, () => this.start());
      return;
    }
    this.#begin([...this.#sources.values()]);
  }

  #begin(added: readonly Source[]): void {
    // A migration removes sources to close a stream, and puts them back if it is interrupted.
    const isClosed = this.#core.config.metadata?.[extensionKeys.migration.closed] !== undefined;
    const isWithdrawn = added.length === 0 && !isClosed;
    for (const [name, { isRemoved }] of [...this.#positions.all]) {
      if (!isRemoved && !this.#sources.has(name)) {
        this.#positions.update(name, { isRemoved: true, isWithdrawn });
      }
    }
    const removed = new Map([...this.#positions.all].filter(([, { isRemoved }]) => isRemoved));
    for (const source of added) {
      source.start(removed);
    }
  }

  stop(): void {
    this.#retry[Symbol.dispose]();
    for (const reader of this.readers) {
      reader.stop();
    }
    this.#positions.stop();
  }

  configured(current: StreamConfig): void {
    if (this.#isRecovered) {
      this.#begin(this.#match(current.sources));
    }
  }

  /** Adds and removes sources to match the configuration. Returns the added ones. */
  #match(configs: readonly StreamSourceConfig[]): readonly Source[] {
    const wanted = new Map(
      configs.map((config) => [sourceIndexName(config, this.#hashOf), config] as const),
    );
    const removed: Source[] = [];
    for (const [indexName, source] of this.#sources) {
      const config = wanted.get(indexName);
      if (config === undefined || source.isRestartedBy(config)) {
        removed.push(source);
        this.#sources.delete(indexName);
      }
    }
    const added: Source[] = [];
    for (const [indexName, config] of wanted) {
      if (!this.#sources.has(indexName)) {
        const names = consumerNames(this.#core, config, indexName, configs, this.#hashOf);
        const source: Source = new Source(
          this.#core,
          config,
          indexName,
          names,
          this.#positions,
          () => this.#deleteReplaced(source),
        );
        this.#sources.set(indexName, source);
        added.push(source);
      }
    }
    for (const source of removed) {
      this.#retire(source, added);
    }
    return added;
  }

  /** An interest stream deletes messages with their last consumer, so an edit keeps it for now. */
  #retire(source: Source, added: readonly Source[]): void {
    const { reader, record, origin } = source;
    const isDurable = record.isDurable || reader.isDurable || source.isSuccessor;
    if (isDurable && added.some((next) => next.origin === origin)) {
      reader.stop();
      this.#positions.update(source.indexName, { isDurable });
    } else {
      reader.abandon();
      this.#deleteReplaced(source);
    }
  }

  /** Deletes all consumers on the origins, because the stream is being deleted. */
  abandon(): void {
    for (const [name, source] of this.#sources) {
      this.#sources.delete(name);
      this.#retire(source, []);
    }
  }

  /**
   * Deletes the durable consumers from before an edit, once all successors have their own. The
   * names follow from the stored positions, so the next leader can finish an interrupted edit.
   */
  #deleteReplaced({ isSuccessor, origin, reader, indexName }: Source): void {
    if (!isSuccessor) {
      return;
    }
    const current = [...this.#sources.values()].filter((one) => one.origin === origin);
    if (current.some((one) => one.isSuccessor && !one.hasConsumer)) {
      return;
    }
    const replaced = durableIn(this.#positions.all, origin);
    const id = this.#hashOf(readerId(this.#core));
    const names = new Set(
      ["", indexName, ...replaced, ...current.map((one) => one.indexName)]
        .map((name) => consumerNameOf(id, bytesAsLatin1(name), this.#hashOf))
        .flatMap((name) => [name, placeholderName(name)]),
    );
    for (const source of current) {
      source.isSuccessor = false;
      names.delete(source.consumerName);
    }
    for (const name of names) {
      reader.deleteConsumer(name);
    }
    for (const name of replaced.filter((one) => !this.#sources.has(one))) {
      this.#positions.update(name, { isDurable: false });
    }
  }
}

/** The index names of the removed sources that may have left a durable consumer on this origin. */
function durableIn(positions: ReadonlyMap<string, Position>, origin: string): readonly string[] {
  const names: string[] = [];
  positions.forEach(({ isRemoved, isDurable }, name) => {
    if (isRemoved && isDurable && nameInHeaders(name) === origin) {
      names.push(name);
    }
  });
  return names;
}

class Source implements OriginSink {
  readonly kind = "source" as const;
  source: StreamSourceConfig;
  readonly consumerName: string;
  readonly formerConsumerNames: readonly string[];
  readonly reader: SourceReader;
  readonly indexName: string;
  /** The part of the index name that does not depend on filters and transforms. */
  readonly origin: string;
  isEdited = false;
  /** The origin may still have a durable consumer from before an edit. */
  isSuccessor = false;
  hasConsumer = false;
  readonly #core: StreamCore;
  readonly #onConsumer: () => void;
  readonly #positions: SourcePositions;
  readonly #draft: MessageDraft = new MessageDraft();

  constructor(
    core: StreamCore,
    source: StreamSourceConfig,
    indexName: string,
    names: ConsumerNames,
    positions: SourcePositions,
    onConsumer: () => void,
  ) {
    this.#onConsumer = onConsumer;
    this.origin = nameInHeaders(indexName);
    this.#core = core;
    this.source = source;
    this.indexName = indexName;
    this.consumerName = names.current;
    this.formerConsumerNames = names.former;
    this.#positions = positions;
    this.reader = new SourceReader(core, this);
  }

  /** `removed` has the positions of the removed sources. */
  start(removed: ReadonlyMap<string, Position>): void {
    const [name, start] = [this.indexName, this.#start];
    const own = this.#positions.all.get(name);
    const isAdded = own === undefined || own.isRemoved;
    const isEmpty = this.#core.store.state.messages === 0;
    if (isAdded && own?.isWithdrawn && isEmpty && this.source.optStartSequence > 0n) {
      // This is how users refill a stream on nats-server, so even the former start counts as new.
      for (const [other] of inheritable(name, start, removed)) {
        this.#positions.update(other, { start: null });
      }
    }
    this.isEdited =
      (own !== undefined && overrides(start, own)) ||
      (isAdded && inheritable(name, start, removed).some(([other]) => other !== name));
    this.isSuccessor =
      this.source.consumer === null &&
      ((this.isEdited && this.record.isDurable) || durableIn(removed, this.origin).length > 0);
    if (own !== undefined) {
      this.#positions.update(
        name,
        this.isEdited ? { isRemoved: true } : { isRemoved: false, start },
      );
    }
    this.reader.start(this.isSuccessor);
  }

  /** Returns false, and notes the new start, if the source can continue as it is. */
  isRestartedBy(config: StreamSourceConfig): boolean {
    const start = startOf(config);
    if (start === this.#start) {
      return false;
    }
    if (this.isEdited || overrides(start, { ...this.record, start: this.#start })) {
      return true;
    }
    this.source = config;
    this.#positions.update(this.indexName, { start });
    return false;
  }

  consumerReady(): void {
    this.hasConsumer = true;
    this.#onConsumer();
  }

  get #start(): string {
    return startOf(this.source);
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

  current(): Candidate {
    return candidateOf(this.indexName, this.indexName, this.record);
  }

  candidates(): readonly Candidate[] {
    const removed = inheritable(this.indexName, this.#start, this.#positions.all).map(
      ([name, position]) => candidateOf(this.indexName, name, position),
    );
    return this.isEdited ? removed : [...removed, this.current()];
  }

  verified(history: OriginHistory): void {
    this.#positions.update(this.indexName, { history });
  }

  resume(agreements: readonly Agreement[], origin: ResumedOrigin, onReady: () => void): void {
    const name = this.indexName;
    const { record, startMicros } = this;
    const inherited = inherit(name, agreements);
    if (!this.isEdited && inherited.sequence < record.sequence) {
      // A later restore may bring this history back. No stream has a dot in its name.
      this.#positions.update(`${record.history.lastMicros}.${name}`, {
        ...record,
        isRemoved: true,
      });
    }
    const start = this.#start;
    this.isEdited = false;
    this.#positions.update(name, {
      ...inherited,
      ...origin,
      start,
      startMicros,
      seenMillis: 0,
      isRemoved: false,
    });
    this.#positions.save(onReady);
  }

  opened(consumer: OriginConsumer, identity: string): number {
    const isDurable = keepsPosition(consumer, identity);
    this.#positions.update(this.indexName, {
      identity,
      isDurable,
      start: this.#start,
      seenMillis: 0,
    });
    return Math.max(this.position, consumer.deliveredSequence);
  }

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const { streamSequence, timeMicros } = delivery;
    const refusal = this.#wasCopied(message, streamSequence)
      ? null
      : this.#copy(message, delivery, subject);
    if (refusal === null) {
      this.#positions.moved(this.indexName, streamSequence, timeMicros);
    }
    return refusal;
  }

  #wasCopied(message: PassingMessage, sequence: number): boolean {
    for (const { filter, upTo } of this.record.copied) {
      if (sequence <= upTo && filter.matches(message.displaySubject)) {
        return true;
      }
    }
    return false;
  }

  #copy(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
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

interface ConsumerNames {
  readonly current: string;
  readonly former: readonly string[];
}

/**
 * Sources of the same origin stream need distinct consumer names. An only source gets a name that
 * does not depend on its filters. For ASCII, the name is the one that nats-server uses, so that an
 * imported stream takes over its durable consumer on the origin.
 */
function consumerNames(
  core: StreamCore,
  config: StreamSourceConfig,
  indexName: string,
  all: readonly StreamSourceConfig[],
  hashOf: HashOf,
): ConsumerNames {
  const isOnly = all.filter(({ name }) => name === config.name).length === 1;
  const nameOf = (base: string, source: string): string =>
    consumerNameOf(base, isOnly ? "" : source, hashOf);
  const [id, own] = [readerId(core), bytesAsLatin1(indexName)];
  const ofNatsServer = nameOf(hashOf(natsReaderId(core)), natsIndexName(config, hashOf));
  // Releases before 1.0 did not hash the id first.
  return { current: nameOf(hashOf(id), own), former: [nameOf(id, own), ofNatsServer] };
}

/** `indexName` is "" for the only source of an origin. */
function consumerNameOf(id: string, indexName: string, hashOf: HashOf): string {
  return `JS_SRC_${hashOf(indexName === "" ? id : `${id} ${indexName}`)}`;
}
