// Compares a definition with the configuration that a server reports, and builds the configuration
// for an update. It also decides which differences can discard or skip messages.

import type { JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { type FieldKinds, integerIn, ownMetadata, text } from "./field-kinds.ts";
import { consumerFields, streamFields } from "./fields.ts";

export interface Difference {
  readonly field: string;
  /** Both values are printed for the user. */
  readonly current: string;
  readonly defined: string;
  /** Null unless the update needs `--force`. */
  readonly risk: string | null;
}

type DiscardRule = (current: unknown, defined: unknown) => boolean;
type DiscardRules = Readonly<Record<string, DiscardRule>>;

/** 0 and -1 mean no limit. */
const isLowered: DiscardRule = (current, defined) => {
  const [before, after] = [integerIn(current), integerIn(defined)];
  return after > 0n && (before <= 0n || after < before);
};

const streamRules: DiscardRules = {
  max_msgs: isLowered,
  max_bytes: isLowered,
  max_age: isLowered,
  max_msgs_per_subject: isLowered,
  retention: (_, defined) => defined !== "limits",
  discard: (_, defined) => defined === "old",
  discard_new_per_subject: (_, defined) => defined === false,
};

const filterRules: DiscardRules = { filter_subject: () => true, filter_subjects: () => true };

/**
 * The rules for a consumer, by the retention policy of its stream. An interest stream discards the
 * messages that no consumer waits for any more. The consumer of a work queue does not go back
 * for the jobs that only its new filter matches, and nats-server and Midge 1.8 can delete those.
 */
const consumerRules: ReadonlyMap<unknown, DiscardRules> = new Map([
  ["interest", { ...filterRules, inactive_threshold: isLowered, max_deliver: isLowered }],
  ["workqueue", filterRules],
]);

/** `retention` is the current policy of the stream, and matters only for a consumer. */
export function differencesOf(
  { stream, consumer, given }: Definition,
  config: JsonObject,
  retention?: unknown,
): readonly Difference[] {
  const kinds: FieldKinds = consumer === null ? streamFields : consumerFields;
  const rules = consumer === null ? streamRules : consumerRules.get(retention);
  const risk =
    retention === "workqueue" && consumer !== null
      ? "can skip waiting jobs"
      : "can discard messages";
  const { metadata, ...fields }: Record<string, unknown> = given;
  const { subjects } = streamFields;
  // A stream without subjects gets its name as its subject.
  if (
    subjects.print(fields["subjects"]) === subjects.print([]) &&
    subjects.print(config["subjects"]) === subjects.print([stream])
  ) {
    delete fields["subjects"];
  }
  const stored = new Map(Object.entries(ownMetadata(config["metadata"])));
  return [
    ...Object.entries(fields).map(([field, value]) => ({
      field,
      current: (kinds[field] ?? text).print(config[field]),
      defined: (kinds[field] ?? text).print(value),
      risk: rules?.[field]?.(config[field], value) ? risk : null,
    })),
    ...Object.entries(ownMetadata(metadata)).map(([key, value]) => ({
      field: `metadata ${JSON.stringify(key)}`,
      current: text.print(stored.get(key)),
      defined: text.print(value),
      risk: null,
    })),
  ].filter(({ current, defined }) => current !== defined);
}

/** Keeps every field that the definition does not set, including those that Midge does not know. */
export function updatedConfig({ given }: Definition, config: JsonObject): JsonObject {
  const metadata = { ...ownMetadata(config["metadata"]), ...ownMetadata(given["metadata"]) };
  // The server rejects a duplicate window that is longer than `max_age`.
  const isWindowTooLong = isLowered(config["duplicate_window"] ?? 1, given["max_age"]);
  return {
    ...config,
    ...(isWindowTooLong && { duplicate_window: given["max_age"] }),
    ...given,
    metadata,
  };
}
