// Finds the guarantees that an update removes, and those that the server requires and a stream
// lacks.

import { type StreamGuarantee, streamGuarantees } from "../base/stream-guarantee.ts";
import type { ConsumerConfig } from "./consumer/config/consumer-config.ts";
import { deadLetterSubjectOf } from "./consumer/config/dead-letter-config.ts";
import { keyOrderOf } from "./consumer/config/key-order-config.ts";
import type { EngineSettings } from "./engine-settings.ts";
import { usesCaching } from "./stream/config/caching-config.ts";
import { readModeOf } from "./stream/config/read-config.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import { tierConfigOf } from "./stream/config/tier-config.ts";

interface Definition {
  /** The settings that give the guarantee. */
  readonly needs: string;
  isMet(config: StreamConfig, settings: EngineSettings): boolean;
}

const ofStreams: Readonly<Record<StreamGuarantee, Definition>> = {
  linearizable_reads: {
    needs: "the metadata midge.reads=linearizable",
    isMet: (config) => readModeOf(config) === "linearizable",
  },
  recent_reads: {
    needs: "metadata without midge.direct_get.allow_stale",
    isMet: (config) => readModeOf(config) !== "stale",
  },
  synced_writes: {
    needs:
      "the metadata midge.write_caching=false or, with one replica, file storage, the default persist mode and sync_interval: always",
    isMet: (config, { stream, syncsEveryWrite }) =>
      config.replicas > 1
        ? !usesCaching(config, stream.cachesWrites)
        : syncsEveryWrite && config.storage === "file" && config.persistMode === "default",
  },
  tiered_storage: {
    needs: "the metadata midge.tier.local_bytes or midge.tier.local_age",
    isMet: (config) => tierConfigOf(config) !== null,
  },
};

/** Order per key is not listed, because an update that removes it is rejected. */
const ofConsumers = [
  {
    name: "dead_letters",
    needs: "the metadata midge.dead_letter.subject",
    isMet: (config: ConsumerConfig): boolean => deadLetterSubjectOf(config) !== "",
  },
  {
    name: "block_on_failure",
    needs: "the metadata midge.order.on_failure=block",
    isMet: (config: ConsumerConfig): boolean => keyOrderOf(config)?.blocksOnFailure === true,
  },
] as const;

/** Returns a text for the log for each guarantee that the update removes. */
export function removedFromStream(
  former: StreamConfig,
  next: StreamConfig,
  settings: EngineSettings,
): readonly string[] {
  return streamGuarantees.flatMap((name) => {
    const { isMet, needs } = ofStreams[name];
    return isMet(former, settings) && !isMet(next, settings) ? removalText(name, needs) : [];
  });
}

export function removedFromConsumer(
  former: ConsumerConfig,
  next: ConsumerConfig,
): readonly string[] {
  return ofConsumers
    .filter(({ isMet }) => isMet(former) && !isMet(next))
    .map(({ name, needs }) => removalText(name, needs));
}

function removalText(name: string, needs: string): string {
  return `an update removed the guarantee ${name}, which needs ${needs}`;
}

/**
 * Describes the first guarantee that the server requires of the stream and that its configuration
 * lacks, or returns null.
 */
export function unmetRequirement(
  account: string,
  config: StreamConfig,
  settings: EngineSettings,
): string | null {
  const { name } = config;
  const unmet = settings.requiredGuarantees
    .filter((rule) => (rule.account ?? account) === account)
    .filter(({ streams }) => streams.some((pattern) => matches(pattern, name)))
    .flatMap(({ guarantees }) => guarantees)
    .find((guarantee) => !ofStreams[guarantee].isMet(config, settings));
  return unmet === undefined
    ? null
    : `the server's required_guarantees demand ${unmet} of this stream, which needs ${ofStreams[unmet].needs}`;
}

/** A lone `*` leaves out the server's own streams, whose configuration no user chooses. */
function matches(pattern: string, name: string): boolean {
  if (pattern === "*") {
    return !name.startsWith("$");
  }
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}
