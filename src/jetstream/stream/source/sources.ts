// Keeps the sources of a stream in line with its configuration, and deletes the consumers on the
// origins that edits have made obsolete.

import { bigNanosPerMilli } from "../../../base/time-units.ts";
import { extensionKeys } from "../../../formats/extension-keys.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import type { StreamCore } from "../stream-core.ts";
import { backedUpSource } from "./carried-positions.ts";
import { natsReaderId, readerId } from "./mirror.ts";
import { Source } from "./source.ts";
import { type ConsumerNaming, compareConsumers } from "./source-consumers.ts";
import { type HashOf, nameInHeaders, sourceIndexName } from "./source-header.ts";
import type { SourcePositions } from "./source-positions.ts";
import type { SourceReader } from "./source-reader.ts";
import type { Position } from "./stored-position.ts";

export class Sources {
  readonly #core: StreamCore;
  readonly #retry: ReadRetry;
  readonly #naming: ConsumerNaming;
  readonly #positions: SourcePositions;
  /** By index name. */
  readonly #sources: Map<string, Source> = new Map();
  #isRecovered = false;

  constructor(core: StreamCore, hashOf: HashOf, positions: SourcePositions) {
    this.#core = core;
    this.#retry = new ReadRetry(core.timers);
    this.#naming = { id: readerId(core), natsId: natsReaderId(core), hashOf };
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
    this.#sources.clear();
    const added = this.#match(this.#core.config.sources);
    this.#isRecovered = this.#positions.recover([...this.#sources.keys()], nameInHeaders);
    if (!this.#isRecovered) {
      // Starting from incompletely recovered positions would store messages twice.
      this.#retry.again(this.#core.store, () => this.start());
      return;
    }
    this.#begin(added);
  }

  #begin(added: readonly Source[]): void {
    // A migration removes sources to close a stream, and puts them back if it is interrupted.
    if (this.#core.config.metadata?.[extensionKeys.migration.closed] === undefined) {
      this.#markRemoved(added.length === 0);
    }
    const removed = this.#removed;
    for (const source of added) {
      source.prepare(removed);
    }
    this.#nameConsumers(added);
    for (const { reader, change } of added) {
      reader.start(change.isStale);
    }
  }

  /** Marks the positions whose sources are no longer configured. */
  #markRemoved(isWithdrawn: boolean): void {
    const hasJobs = this.#core.config.retention !== "limits";
    const running = [...this.#positions.all].filter(([, { isRemoved }]) => !isRemoved);
    const byOrigin = Map.groupBy(hasJobs ? running : [], ([name]) => nameInHeaders(name));
    for (const [name, { selection }] of running.filter(([one]) => !this.#sources.has(one))) {
      const siblings = byOrigin.get(nameInHeaders(name))?.filter(([one]) => one !== name) ?? [];
      const shared = selection?.overlapWith(siblings.map(([, one]) => one.selection?.filter));
      this.#positions.update(name, { isRemoved: true, isWithdrawn, shared: shared ?? null });
    }
  }

  get #removed(): ReadonlyMap<string, Position> {
    return new Map([...this.#positions.all].filter(([, { isRemoved }]) => isRemoved));
  }

  #nameConsumers(sources: readonly Source[]): void {
    const removed = this.#removed;
    const byStream = Map.groupBy(this.#sources.values(), ({ source }) => source.name);
    for (const source of sources) {
      const { source: config, indexName } = source;
      const isOnly = byStream.get(config.name)?.length === 1;
      const compared = { config, indexName, isOnly, own: this.#positions.all.get(indexName) };
      source.change = compareConsumers(compared, removed, this.#naming);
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
      configs.map((config) => [sourceIndexName(config, this.#naming.hashOf), config] as const),
    );
    const removed: Source[] = [];
    for (const [indexName, source] of this.#sources) {
      const config = wanted.get(indexName);
      if (config === undefined || !source.reconfigure(config)) {
        removed.push(source);
        this.#sources.delete(indexName);
      }
    }
    const added: Source[] = [];
    const onConsumer = (source: Source): void => this.#deleteObsolete(source);
    const siblingFilters = (source: Source): readonly SubjectFilter[] =>
      this.#siblingFilters(source);
    for (const [indexName, config] of wanted) {
      if (!this.#sources.has(indexName)) {
        const deps = { core: this.#core, positions: this.#positions, onConsumer, siblingFilters };
        const source = new Source(config, indexName, deps);
        this.#sources.set(indexName, source);
        added.push(source);
      }
    }
    for (const source of removed) {
      this.#retire(source, added);
    }
    return added;
  }

  #siblingFilters(source: Source): readonly SubjectFilter[] {
    return [...this.#sources.values()]
      .filter((one) => one !== source && one.origin === source.origin)
      .map(({ selection }) => selection.filter);
  }

  /** An interest stream deletes messages with their last consumer, so an edit keeps it for now. */
  #retire(source: Source, added: readonly Source[]): void {
    const { reader, record, origin, indexName, change } = source;
    const isDurable = record.isDurable || reader.isDurable || change.predecessors.length > 0;
    if (
      isDurable &&
      source.source.consumer === null &&
      added.some((next) => next.origin === origin)
    ) {
      reader.stop();
      // A source that has no position yet must not seem to have one.
      const isRemoved = !this.#positions.all.has(indexName) || record.isRemoved;
      const consumer = record.consumer === change.name || !record.isDurable ? change.name : "";
      this.#positions.update(indexName, { isDurable, consumer, isRemoved });
    } else {
      reader.abandon();
      if (change.predecessors.length > 0) {
        this.#deleteObsolete(source);
      }
    }
  }

  /** Deletes all consumers on the origins, because the stream is being deleted. */
  abandon(): void {
    if (!this.#isRecovered) {
      this.#nameConsumers([...this.#sources.values()]);
    }
    for (const [name, source] of this.#sources) {
      this.#sources.delete(name);
      this.#retire(source, []);
    }
  }

  /**
   * Deletes the durable consumers from before an edit, once all successors have their own. Until
   * then their positions stay marked as durable, so that the next leader can finish the edit.
   */
  #deleteObsolete(caller: Source): void {
    const { reader, change, origin, source } = caller;
    if (change.predecessors.length === 0 && !(reader.isDurable && change.obsolete.length > 0)) {
      return;
    }
    const siblings = [...this.#sources.values()].filter((one) => one.source.name === source.name);
    const successors = siblings.filter(
      (one) => one.origin === origin && (one.hasConsumer || this.#mayReplaceConsumer(one)),
    );
    if (successors.some(({ hasConsumer }) => !hasConsumer)) {
      return;
    }
    const used = new Set(siblings.map(({ consumerName }) => consumerName));
    const obsolete = new Set<string>();
    for (const one of new Set([caller, ...successors])) {
      for (const name of one.change.obsolete.filter((other) => !used.has(other))) {
        obsolete.add(name);
      }
      for (const name of one.change.predecessors.filter((other) => !this.#sources.has(other))) {
        this.#positions.update(name, { isDurable: false });
      }
      one.change = { name: one.consumerName, isStale: false, predecessors: [], obsolete: [] };
    }
    for (const name of obsolete) {
      reader.deleteConsumer(name);
    }
  }

  /**
   * Whether a consumer of another name may hold this source's backlog. Without a stored name, that
   * can be the name of an only source, which the other sources of the origin list as obsolete too.
   */
  #mayReplaceConsumer({ change, indexName }: Source): boolean {
    const own = this.#positions.all.get(indexName);
    return change.predecessors.length > 0 || (own !== undefined && own.consumer !== change.name);
  }
}
