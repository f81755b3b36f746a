// Compares a definition with the configuration that a server reports, and builds the configuration
// for an update.

import { required } from "../base/assert.ts";
import { defaultWindowNanos } from "../client/bucket-config.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { integerIn, ownMetadata, text } from "./field-kinds.ts";
import { consumerFields, type Field, metadataRules, streamFields } from "./fields.ts";
import {
  alwaysSafe,
  isCopy,
  isLowered,
  type Risk,
  textsIn,
  type UpdateContext,
} from "./update-rules.ts";

export interface Difference {
  readonly field: string;
  /** Both values are printed for the user. */
  readonly current: string;
  readonly defined: string;
  /** Null unless the update needs `--force`. */
  readonly risk: Risk | null;
}

/** Without a context, the differences are only to be printed, and have no risks. */
export function differencesOf(
  { stream, consumer, given }: Definition,
  config: JsonObject,
  context?: UpdateContext,
): readonly Difference[] {
  const table: Readonly<Record<string, Field>> = consumer === null ? streamFields : consumerFields;
  const { metadata, ...fields }: Record<string, unknown> = given;
  const { subjects } = streamFields;
  // A stream without subjects gets its name as its subject.
  if (
    subjects.print(fields["subjects"]) === subjects.print([]) &&
    subjects.print(config["subjects"]) === subjects.print([stream])
  ) {
    delete fields["subjects"];
  }
  const compare = (
    name: string,
    field: Field,
    current: unknown,
    defined: unknown,
  ): Difference[] => {
    const printed = { current: field.print(current), defined: field.print(defined) };
    if (printed.current === printed.defined) {
      return [];
    }
    const update = { current, defined, before: config, after: { ...config, ...fields } };
    const risk = context === undefined ? null : field.riskOf({ ...context, ...update });
    return [{ field: name, ...printed, risk }];
  };
  const stored = new Map(Object.entries(ownMetadata(config["metadata"])));
  return [
    ...Object.entries(fields).flatMap(([name, value]) =>
      compare(name, required(table[name], "a defined field"), config[name], value),
    ),
    ...Object.entries(ownMetadata(metadata)).flatMap(([key, value]) => {
      const field = { ...text, riskOf: metadataRules.get(key) ?? alwaysSafe };
      return compare(`metadata ${JSON.stringify(key)}`, field, stored.get(key), value);
    }),
  ];
}

export function subjectsDefinedIn(definitions: readonly Definition[]): readonly string[] {
  return definitions.flatMap(({ given }) => textsIn(given["subjects"]));
}

/** Keeps every field that the definition does not set, including those that Midge does not know. */
export function updatedConfig(definition: Definition, config: JsonObject): JsonObject {
  const { given } = definition;
  const metadata = { ...ownMetadata(config["metadata"]), ...ownMetadata(given["metadata"]) };
  return {
    ...config,
    ...("max_age" in given && windowFor(definition, config)),
    ...given,
    metadata,
  };
}

/** Lets the duplicate window follow `max_age`, as it does when the stream is created. */
function windowFor({ given, initial }: Definition, config: JsonObject): JsonObject {
  const { max_age } = given;
  const [window, formerAge] = [integerIn(config["duplicate_window"]), integerIn(config["max_age"])];
  // The server rejects a window that is longer than `max_age`.
  if (window > 0n && isLowered(config["duplicate_window"], max_age)) {
    return { duplicate_window: max_age };
  }
  const wasShortened = window > 0n && window === formerAge && window < defaultWindowNanos;
  // The server replaces 0 with its default, except in a mirror or a stream with sources.
  const fresh = isCopy({ ...config, ...given }) ? initial["duplicate_window"] : 0;
  return wasShortened && fresh !== undefined ? { duplicate_window: fresh } : {};
}
