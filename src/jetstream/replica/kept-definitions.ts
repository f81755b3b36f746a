// Keeps the configurations of a volatile replica's stream and consumers in its progress file. If
// all replicas restart, the next leader creates the consumers again from them, without their state.

import type { CommittedEntry } from "../../replication/replicated-state.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import {
  type ConsumerDescription,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import { consumerChange, entryKind, isConfiguration } from "./log/entry-layout.ts";
import { readEntry } from "./log/entry-reader.ts";
import { progressOf, type SavedProgress } from "./replica-progress.ts";
import { isKept, type StreamReplica } from "./stream-replica.ts";

/** Limits the rate at which the file is written. A write counts as at least `minWriteBytes`. */
const maxBytesPerSecond = 512 * 1024;
const minWriteBytes = 32 * 1024;

export interface Definitions {
  /** The log entries that configured the stream and its consumers. */
  readonly configuration: Uint8Array | null;
  readonly consumers: readonly Uint8Array[];
  /** See `ReplicaProgress.recency`. */
  readonly recency: number;
}

/** Collects the latest definitions from a progress file of either kind, and from the log. */
export function definitionsOf(
  saved: SavedProgress | null,
  log: readonly CommittedEntry[],
): Definitions {
  const savedIndex = saved?.index ?? 0;
  const later = log.filter(({ index }) => index > savedIndex);
  const entries = [...(saved?.entries ?? []), ...later.map(({ bytes }) => bytes)];
  const consumers: Map<string, Uint8Array> = new Map();
  for (const bytes of entries) {
    const entry = bytes[1] === entryKind.consumer ? readEntry(bytes) : null;
    if (entry?.kind === "consumer" && entry.change === consumerChange.configured) {
      consumers.set(entry.name, bytes);
    } else if (entry?.kind === "consumer" && entry.change === consumerChange.ended) {
      consumers.delete(entry.name);
    }
  }
  return {
    configuration: entries.findLast(isConfiguration) ?? saved?.configuration ?? null,
    consumers: [...consumers.values()],
    recency: saved?.recency || 1 + (later.at(-1)?.index ?? savedIndex),
  };
}

/** Encodes a progress file from which the replica starts empty. */
export function progressWithOnly({ configuration, consumers, recency }: Definitions): Uint8Array {
  return progressOf({
    index: 0,
    stored: 0,
    lastSequence: 0,
    configuration,
    entries: consumers,
    recency,
  });
}

export function* consumersOf({ consumers }: Definitions): Iterable<ConsumerDescription> {
  for (const bytes of consumers) {
    const entry = readEntry(bytes);
    const decoded = entry?.kind === "consumer" ? decodeConsumerDescription(entry.bytes) : null;
    if (decoded?.ok && isKept(decoded.value.config)) {
      yield decoded.value;
    }
  }
}

export class KeptDefinitions {
  readonly #file: ReplacedFile;
  #kept: Definitions;
  /** The replica's `definitionChanges` at the last write, or -1 if another write is needed. */
  #changes = -1;
  #allowedBytes = maxBytesPerSecond;

  /**
   * Replaces the file at once, because it may describe messages that the replica had on disk until
   * now.
   */
  constructor(found: Definitions, openFile: (content: () => Uint8Array) => ReplacedFile) {
    this.#kept = found;
    this.#file = openFile(() => {
      const content = progressWithOnly(this.#kept);
      this.#allowedBytes -= content.length;
      return content;
    });
    this.#write();
  }

  /** Called once a second. */
  maintain(): void {
    this.#allowedBytes = Math.min(this.#allowedBytes, 0) + maxBytesPerSecond;
  }

  /** The replica must have caught up, or older definitions would replace newer ones. */
  update(replica: StreamReplica, configuration: Uint8Array): void {
    const isSame =
      replica.definitionChanges === this.#changes && configuration === this.#kept.configuration;
    if (!isSame && this.#allowedBytes > 0) {
      this.#changes = replica.definitionChanges;
      this.#kept = {
        configuration,
        consumers: [...replica.consumers.values()].flatMap(({ config, configEntry }) =>
          isKept(config) && configEntry !== null ? [configEntry] : [],
        ),
        recency: Math.floor(replica.clock.wallMillis),
      };
      this.#write();
    }
  }

  #write(): void {
    this.#allowedBytes -= minWriteBytes;
    this.#file.replace((failure) => {
      this.#changes = failure === null ? this.#changes : -1;
    });
  }
}
