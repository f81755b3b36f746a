// Renders the button and the form that create or edit a stream, a bucket or a consumer.

import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { useFetched } from "../api/use-fetched.ts";
import { ActionButton, Field } from "../ui/action-button.tsx";
import { ErrorText } from "../ui/format.tsx";
import {
  atField,
  type Config,
  type ConfigField,
  configOf,
  fieldText,
  otherField,
  otherSettings,
  withRemovals,
} from "./config-fields.ts";

interface ConfigButtonProps {
  readonly title: string;
  readonly description: string;
  readonly canDestroy?: boolean;
  readonly fields: readonly ConfigField[];
  /** Returns the configuration that the form starts with. */
  load(): Promise<Config>;
  save(config: Config): Promise<unknown>;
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
        typeof kind === "string" ? (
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
  useEffect(() => container.current?.querySelector("input")?.focus(), [config]);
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
  const { title, description, canDestroy = false, fields, save } = props;
  const loaded = useRef<Config>({});
  const load = async (): Promise<Config> => {
    loaded.current = await props.load();
    return loaded.current;
  };
  const run = async (form: FormData): Promise<void> => {
    if (!form.has(otherField)) {
      throw new Error("The current configuration has not been loaded.");
    }
    await save(withRemovals(configOf(fields, form), loaded.current)).catch((failure: unknown) => {
      throw atField(fields, failure);
    });
  };
  return (
    <ActionButton title={title} description={description} canDestroy={canDestroy} run={run}>
      <Inputs {...props} load={load} />
    </ActionButton>
  );
}
