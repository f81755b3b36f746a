// Finds the guarantees that an update removes, and those that the server requires and a stream
// lacks.

import { required } from "../base/assert.ts";
import {
  type AssetKind,
  type MetadataSetting,
  metadataSettings,
  settingsOf,
} from "../formats/metadata-settings.ts";
import type { ConsumerConfig } from "./consumer/config/consumer-config.ts";
import { keyOrderOf } from "./consumer/config/key-order-config.ts";
import type { EngineSettings } from "./engine-settings.ts";
import { usesCaching } from "./stream/config/caching-config.ts";
import { readModeOf } from "./stream/config/read-config.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import { tierConfigOf } from "./stream/config/tier-config.ts";

interface Definition<Test> {
  /** The settings that give the guarantee. */
  readonly needs: string;
  readonly isMet: Test;
}

type StreamTest = (config: StreamConfig, settings: EngineSettings) => boolean;
type ConsumerTest = (config: ConsumerConfig) => boolean;
type MetadataTest = (config: Pick<StreamConfig, "metadata">) => boolean;

const { allowStale, writeCaching, tierLocalBytes, tierLocalAge, orderOnFailure } = metadataSettings;

const ofStreams: ReadonlyMap<string, Definition<StreamTest>> = definitionsOf<StreamTest>("stream", {
  [allowStale.guarantee]: {
    needs: `metadata without ${allowStale.key}`,
    isMet: (config) => readModeOf(config) !== "stale",
  },
  [writeCaching.guarantee]: {
    needs: `the metadata ${writeCaching.key}=false or, with one replica, file storage, the default persist mode and sync_interval: always`,
    isMet: (config, { stream, syncsEveryWrite }) =>
      config.replicas > 1
        ? !usesCaching(config, stream.cachesWrites)
        : syncsEveryWrite && config.storage === "file" && config.persistMode === "default",
  },
  [tierLocalBytes.guarantee]: {
    needs: `the metadata ${tierLocalBytes.key} or ${tierLocalAge.key}`,
    isMet: (config) => tierConfigOf(config) !== null,
  },
});

const ofConsumers: ReadonlyMap<string, Definition<ConsumerTest>> = definitionsOf<ConsumerTest>(
  "consumer",
  {
    [orderOnFailure.guarantee]: {
      ...byKeptValue(orderOnFailure),
      isMet: (config) => keyOrderOf(config)?.blocksOnFailure === true,
    },
  },
);

/** `rules` defines the guarantees that depend on more than the value of one key. */
function definitionsOf<Test>(
  asset: AssetKind,
  rules: Readonly<Record<string, Definition<Test>>>,
): ReadonlyMap<string, Definition<Test | MetadataTest>> {
  return new Map<string, Definition<Test | MetadataTest>>(
    settingsOf(asset).flatMap((setting) => {
      const { guarantee } = setting;
      return guarantee === null ? [] : [[guarantee, rules[guarantee] ?? byKeptValue(setting)]];
    }),
  );
}

/** An invalid value gives no guarantee. A server that ignores the key may have stored one. */
function byKeptValue({ key, values, kept }: MetadataSetting): Definition<MetadataTest> {
  const giving = kept === "any" ? values : kept;
  return {
    needs: `the metadata ${key}${giving === null ? "" : `=${giving.join(" or ")}`}`,
    isMet: ({ metadata }) => {
      const value = metadata?.[key] ?? "";
      return giving === null ? value !== "" : giving.includes(value);
    },
  };
}

/** Returns a text for the log for each guarantee that the update removes. */
export function removedFromStream(
  former: StreamConfig,
  next: StreamConfig,
  settings: EngineSettings,
): readonly string[] {
  return [...ofStreams]
    .filter(([, { isMet }]) => isMet(former, settings) && !isMet(next, settings))
    .map(([name, { needs }]) => removalText(name, needs));
}

export function removedFromConsumer(
  former: ConsumerConfig,
  next: ConsumerConfig,
): readonly string[] {
  return [...ofConsumers]
    .filter(([, { isMet }]) => isMet(former) && !isMet(next))
    .map(([name, { needs }]) => removalText(name, needs));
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
  const definitionOf = (guarantee: string): Definition<StreamTest> =>
    required(ofStreams.get(guarantee), "the definition of a guarantee");
  const unmet = settings.options.requiredGuarantees
    .filter((rule) => (rule.account ?? account) === account)
    .filter(({ streams }) => streams.some((pattern) => matches(pattern, name)))
    .flatMap(({ guarantees }) => guarantees)
    .find((guarantee) => !definitionOf(guarantee).isMet(config, settings));
  return unmet === undefined
    ? null
    : `the server's required_guarantees demand ${unmet} of this stream, which needs ${definitionOf(unmet).needs}`;
}

/** A lone `*` leaves out the server's own streams, whose configuration no user chooses. */
function matches(pattern: string, name: string): boolean {
  if (pattern === "*") {
    return !name.startsWith("$");
  }
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}
