// Renders the button and the form that create or edit a stream, a bucket or a consumer.

import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { isUnanswered } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { useFetched } from "../api/use-fetched.ts";
import type { Run, Warning } from "../ui/action.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { Field } from "../ui/field.tsx";
import { ErrorText } from "../ui/format.tsx";
import { editOf } from "./config-edits.ts";
import {
  atField,
  type Config,
  type ConfigField,
  configOf,
  fieldText,
  otherField,
  otherSettings,
} from "./config-fields.ts";

interface ConfigButtonProps<T extends Warning = Warning> {
  readonly title: string;
  readonly description: string;
  readonly fields: readonly ConfigField[];
  /** Returns the configuration that the form starts with. */
  load(): Promise<Config>;
  /** Resolves with a sentence that says what has happened. */
  save(config: Config, warning: T | null): Promise<string>;
  /** Is given for an edit. Resolves with null if the change needs no second confirmation. */
  warningOf?(current: Config, next: Config, info: StreamInfo | null): Promise<T | null>;
}

function Input({
  field,
  config,
}: {
  readonly field: ConfigField;
  readonly config: Config;
}): JSX.Element {
  const { key, label, kind, hint = "" } = field;
  const text = fieldText(field, config);
  return (
    <Field name={key} label={label}>
      {(attributes) =>
        kind === "lines" ? (
          <textarea {...attributes} rows={text.split("\n").length} defaultValue={text} />
        ) : typeof kind === "string" ? (
          <input
            {...attributes}
            defaultValue={text}
            placeholder={hint}
            required={kind === "name"}
            autocomplete="off"
          />
        ) : (
          <select {...attributes}>
            {(text === "" || kind.includes(text) ? kind : [...kind, text]).map((option) => (
              <option key={option} value={option} selected={option === text}>
                {option || hint}
              </option>
            ))}
          </select>
        )
      }
    </Field>
  );
}

function Inputs({ fields, load }: ConfigButtonProps): JSX.Element {
  const { value: config, error } = useFetched("", load);
  const container = useRef<HTMLDivElement>(null);
  // The dialog opens before the fields exist, so it cannot focus the first one itself.
  useEffect(() => container.current?.querySelector<HTMLElement>("[name]")?.focus(), [config]);
  if (config === null) {
    return error === "" ? <p class="quiet">Loading…</p> : <ErrorText text={error} />;
  }
  return (
    <>
      <div ref={container} class="fields">
        {fields.map((field) => (
          <Input key={field.key} field={field} config={config} />
        ))}
      </div>
      <details>
        <summary>Other settings</summary>
        <Field name={otherField} label="JSON">
          {(attributes) => (
            <textarea
              {...attributes}
              rows={8}
              spellcheck={false}
              defaultValue={otherSettings(fields, config)}
            />
          )}
        </Field>
      </details>
    </>
  );
}

export function ConfigButton<T extends Warning>(props: ConfigButtonProps<T>): JSX.Element {
  const { title, description, fields, save, warningOf } = props;
  const loaded = useRef<Config>({});
  const load = async (): Promise<Config> => {
    loaded.current = await props.load();
    return loaded.current;
  };
  const saved = (config: Config, warning: T | null): Promise<string> =>
    save(config, warning).catch((failure: unknown) => {
      throw isUnanswered(failure) ? failure : atField(fields, failure);
    });
  const run = async (form: FormData, { confirm, warn, info }: Run): Promise<string> => {
    if (!form.has(otherField)) {
      throw new Error("The current configuration has not been loaded.");
    }
    if (warningOf === undefined) {
      return saved(configOf(fields, form), null);
    }
    const current = await props.load();
    const { config, changes, conflicts } = editOf(fields, form, loaded.current, current);
    if (changes === "") {
      return "Nothing was changed.";
    }
    if (conflicts.length > 0) {
      confirm(`Another client has changed the configuration: ${conflicts.join("; ")}.`, changes);
    }
    return saved(config, await warn(changes, () => warningOf(current, config, info)));
  };
  return (
    <ActionButton title={title} description={description} run={run}>
      <Inputs {...props} load={load} />
    </ActionButton>
  );
}
