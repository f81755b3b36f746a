// Applies the settings that the user has changed in a form to the current configuration, which
// another client may have changed since the form was loaded.

import { keptKeys } from "../../src/formats/metadata-settings.ts";
import { type Config, type ConfigField, configOf, fieldText, typedText } from "./config-fields.ts";

/** Distinguishes the metadata's keys from the settings. */
const inMetadata = "metadata ";

type Settings = ReadonlyMap<string, unknown>;

function settingsOf({ metadata, ...others }: Config): Settings {
  const entries = Object.entries(metadata ?? {});
  return new Map([
    ...Object.entries(others),
    ...entries.map(([key, value]) => [inMetadata + key, value] as const),
  ]);
}

function configFrom(settings: Settings): Config {
  const entries = [...settings].filter(([, value]) => value !== undefined);
  const metadata = entries.filter(([key]) => key.startsWith(inMetadata));
  return {
    ...Object.fromEntries(entries.filter(([key]) => !key.startsWith(inMetadata))),
    metadata: Object.fromEntries(
      metadata.map(([key, value]) => [key.slice(inMetadata.length), value]),
    ),
  };
}

export interface Edit {
  /** The current configuration with the user's changes. */
  readonly config: Config;
  /** Identifies the user's changes. It is "" if there are none. */
  readonly changes: string;
  /** Describes each setting that another client has changed too, with both values. */
  readonly conflicts: readonly string[];
}

/** `loaded` is the configuration that the form started with. Throws FieldError. */
export function editOf(
  fields: readonly ConfigField[],
  form: FormData,
  loaded: Config,
  current: Config,
): Edit {
  const typed = configOf(fields, form);
  const [before, mine, theirs] = [settingsOf(loaded), settingsOf(typed), settingsOf(current)];
  const result = new Map(theirs);
  const [changes, conflicts]: [string[], string[]] = [[], []];
  for (const path of new Set([...before.keys(), ...mine.keys()])) {
    const key = path.replace(inMetadata, "");
    const field = fields.find((one) => one.key === key);
    const textIn = (config: Config, settings: Settings): string =>
      field ? fieldText(field, config) : (JSON.stringify(settings.get(path)) ?? "");
    const [old, own, other] = [
      textIn(loaded, before),
      textIn(typed, mine),
      textIn(current, theirs),
    ];
    // An input field cannot show every stored text, so an untouched one counts as unchanged.
    if (
      own === old ||
      (field && typedText(field, form) === old.replaceAll(/\r\n?/g, "\n").trim())
    ) {
      continue;
    }
    // The server keeps some metadata keys if an update omits them.
    const isRemoved = mine.get(path) === undefined && keptKeys.includes(key);
    result.set(path, isRemoved ? "" : mine.get(path));
    changes.push(`${path}=${own}`);
    if (other !== old && other !== own) {
      conflicts.push(
        `${field?.label ?? key} is now ${other || "not set"}, and you entered ${own || "nothing"}`,
      );
    }
  }
  return { config: configFrom(result), changes: changes.join("\n"), conflicts };
}
