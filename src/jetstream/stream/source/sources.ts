// Implements the sources of a stream. Each source has its own reader. Every stored message gets a
// Nats-Stream-Source header, so that the position can be recovered after a restart.

import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import { bigNanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { withHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { ApiError } from "../../api-error.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import { backedUpSource } from "./carried-positions.ts";
import { fillFromOrigin, natsReaderId, readerId } from "./mirror.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import { type HashOf, natsIndexName, sourceHeader, sourceIndexName } from "./source-header.ts";
import type { SourcePositions } from "./source-positions.ts";
import { type OriginSink, SourceReader } from "./source-reader.ts";
import type { OriginConsumer } from "./source-request.ts";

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
    return [...(this.#isRecovered ? this.#positions.applied : [])].map(([name, position]) => {
      const silentNanos = this.#sources.get(name)?.reader.status().activeNanos ?? null;
      if (silentNanos === null) {
        return backedUpSource(name, position);
      }
      const seenMillis = Number((nowNanos - silentNanos) / bigNanosPerMilli) + 1;
      const identity = position.identity || this.#positions.identityOf(name);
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
    for (const reader of this.readers) {
      reader.start();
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
    for (const { reader } of this.#isRecovered ? this.#match(current.sources) : []) {
      reader.start();
    }
  }

  /** Adds and removes sources to match the configuration. Returns the added ones. */
  #match(configs: readonly StreamSourceConfig[]): readonly Source[] {
    const wanted = new Map(
      configs.map((config) => [sourceIndexName(config, this.#hashOf), config] as const),
    );
    for (const [indexName, source] of this.#sources) {
      if (!wanted.has(indexName)) {
        source.reader.abandon();
        this.#sources.delete(indexName);
      }
    }
    const added: Source[] = [];
    for (const [indexName, config] of wanted) {
      if (!this.#sources.has(indexName)) {
        const names = consumerNames(this.#core, config, indexName, configs, this.#hashOf);
        const source = new Source(this.#core, config, indexName, names, this.#positions);
        this.#sources.set(indexName, source);
        added.push(source);
      }
    }
    return added;
  }
}

class Source implements OriginSink {
  readonly kind = "source" as const;
  readonly source: StreamSourceConfig;
  readonly consumerName: string;
  readonly formerConsumerNames: readonly string[];
  readonly reader: SourceReader;
  readonly #core: StreamCore;
  readonly #indexName: string;
  readonly #positions: SourcePositions;
  readonly #draft: MessageDraft = new MessageDraft();

  constructor(
    core: StreamCore,
    source: StreamSourceConfig,
    indexName: string,
    names: ConsumerNames,
    positions: SourcePositions,
  ) {
    this.#core = core;
    this.source = source;
    this.#indexName = indexName;
    this.consumerName = names.current;
    this.formerConsumerNames = names.former;
    this.#positions = positions;
    this.reader = new SourceReader(core, this);
  }

  get position(): number {
    return this.#positions.of(this.#indexName);
  }

  get identity(): string {
    return this.#positions.identityOf(this.#indexName);
  }

  get seenMillis(): number {
    return this.#positions.seenMillisOf(this.#indexName);
  }

  get startMicros(): number {
    return this.#positions.startMicrosOf(this.#indexName);
  }

  opened({ deliveredSequence }: OriginConsumer, identity: string): number {
    this.#positions.identified(this.#indexName, identity);
    return Math.max(this.position, deliveredSequence);
  }

  restart(position: number, onReady: () => void): void {
    this.#positions.restart(this.#indexName, position, onReady);
  }

  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null {
    const draft = this.#draft;
    fillFromOrigin(draft, message, subject);
    const header = sourceHeader(
      this.#indexName,
      delivery.streamSequence,
      message.displaySubject,
      this.identity,
    );
    // If the origin sourced the message itself, its header is replaced.
    const block = draft.headers.has(natsHeader.streamSource)
      ? withoutHeader(draft.headerBlock, sourceHeaderName)
      : draft.headerBlock;
    draft.setHeaders(withHeader(block, sourceHeaderName, header));
    const refusal = this.#core.publishing.storeCopy(draft);
    if (refusal === null) {
      this.#positions.moved(this.#indexName, delivery.streamSequence);
    }
    return refusal;
  }
}

/** Returns the first part of an index name, with which every form of the header begins. */
export function nameInHeaders(indexName: string): string {
  return indexName.slice(0, indexName.indexOf(" "));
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
    `JS_SRC_${hashOf(isOnly ? base : `${base} ${source}`)}`;
  const [id, own] = [readerId(core), bytesAsLatin1(indexName)];
  const ofNatsServer = nameOf(hashOf(natsReaderId(core)), natsIndexName(config, hashOf));
  // Releases before 1.0 did not hash the id first.
  return { current: nameOf(hashOf(id), own), former: [nameOf(id, own), ofNatsServer] };
}
