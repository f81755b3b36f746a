// Renders the button and the form that create or edit a stream, a bucket or a consumer.

import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { isUnanswered } from "../api/http.ts";
import { useFetched } from "../api/use-fetched.ts";
import { ActionButton } from "../ui/action-button.tsx";
import type { Run } from "../ui/action-dialog.tsx";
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

interface ConfigButtonProps {
  readonly title: string;
  readonly description: string;
  readonly fields: readonly ConfigField[];
  /** Returns the configuration that the form starts with. */
  load(): Promise<Config>;
  /** Resolves with a sentence that says what has happened. */
  save(config: Config): Promise<string>;
  /**
   * Is given for an edit. Resolves with a warning if the change will remove messages, and otherwise
   * with "".
   */
  removalsOf?(current: Config, next: Config): Promise<string>;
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
              <option key={option} selected={option === text}>
                {option}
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

export function ConfigButton(props: ConfigButtonProps): JSX.Element {
  const { title, description, fields, save, removalsOf } = props;
  const loaded = useRef<Config>({});
  const load = async (): Promise<Config> => {
    loaded.current = await props.load();
    return loaded.current;
  };
  const saved = (config: Config): Promise<string> =>
    save(config).catch((failure: unknown) => {
      throw isUnanswered(failure) ? failure : atField(fields, failure);
    });
  const run = async (form: FormData, { confirm }: Run): Promise<string> => {
    if (!form.has(otherField)) {
      throw new Error("The current configuration has not been loaded.");
    }
    if (removalsOf === undefined) {
      return saved(configOf(fields, form));
    }
    const current = await props.load();
    const { config, changes, conflicts } = editOf(fields, form, loaded.current, current);
    if (changes === "") {
      return "Nothing was changed.";
    }
    if (conflicts.length > 0) {
      const question = `Another client has changed the configuration: ${conflicts.join("; ")}.`;
      confirm(question, question + changes);
    }
    const warning = await removalsOf(current, config);
    if (warning !== "") {
      confirm(warning, changes);
    }
    return saved(config);
  };
  return (
    <ActionButton title={title} description={description} run={run}>
      <Inputs {...props} load={load} />
    </ActionButton>
  );
}
