// Renders the actions that create, edit, pause, reset and delete a consumer.

import type { JSX } from "preact";
import { useContext } from "preact/hooks";
import type { ConsumerInfo } from "../api/responses.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { linkToConsumers } from "../ui/route.ts";
import type { Config, ConfigField } from "./config-fields.ts";
import { ConfigButton } from "./config-form.tsx";
import { ResetButton } from "./consumer-reset.tsx";
import { DefinitionButton } from "./definition.tsx";
import {
  deleteConsumerEffect,
  editConsumerEffect,
  pauseEffect,
  StreamSettings,
} from "./effects.ts";
import { currentConfig } from "./stream-forms.tsx";

const minuteMillis = 60_000;
const nameField: ConfigField = {
  key: "durable_name",
  label: "Name",
  kind: "name",
  errors: /(?:consumer|durable) name|already exists/,
};
const fields: readonly ConfigField[] = [
  { key: "description", label: "Description", kind: "text", errors: /description/ },
  {
    key: "filter_subjects",
    label: "Filter subjects",
    kind: "list",
    hint: "all",
    errors: /filter|invalid subject/,
  },
  {
    key: "deliver_policy",
    label: "Start with",
    kind: ["all", "new", "last", "last_per_subject"],
    errors: /deliver(?:y)? policy|deliver all/,
  },
  {
    key: "ack_policy",
    label: "Ack policy",
    kind: ["explicit", "all", "none"],
    errors: /ack policy|explicit ack/,
  },
  { key: "ack_wait", label: "Ack wait", kind: "duration", hint: "30s", errors: /ack wait/ },
  {
    key: "max_deliver",
    label: "Maximum deliveries",
    kind: "number",
    hint: "unlimited",
    errors: /max.deliver/,
  },
  {
    key: "max_ack_pending",
    label: "Maximum unacknowledged",
    kind: "number",
    hint: "1000",
    errors: /max.ack.pending/,
  },
  {
    key: "deliver_subject",
    label: "Deliver subject",
    kind: "text",
    hint: "none: a pull consumer",
    errors: /deliver subject|(?:pull|push) based/,
  },
  {
    key: "midge.dead_letter.subject",
    label: "Dead letter subject",
    kind: "text",
    hint: "none",
    errors: /dead.letter/,
  },
  {
    key: "midge.order.key",
    label: "Order by key",
    kind: "text",
    hint: "subject, tokens:2 or header:Name",
    errors: /midge\.order|key order/,
  },
];

export function filtersOf(config: Config): readonly string[] {
  return [config["filter_subjects"] ?? config["filter_subject"] ?? []].flat().map(String);
}

/**
 * A single filter goes into the request's subject, as client libraries send it, because permissions
 * may depend on it.
 */
function save(stream: string, name: string, form: Config, action: string): Promise<unknown> {
  const [filter, ...more] = filtersOf(form);
  const isSingle = filter !== undefined && more.length === 0;
  const config = isSingle ? { ...form, filter_subjects: undefined, filter_subject: filter } : form;
  const suffix = isSingle && !filter.split(".").includes("") ? `.${filter}` : "";
  return api(`CONSUMER.CREATE.${stream}.${name}${suffix}`, { stream_name: stream, config, action });
}

export function CreateConsumerButton({ stream }: { readonly stream: string }): JSX.Element {
  return (
    <ConfigButton
      title="Create consumer"
      description={`Creates a durable consumer of ${stream}.`}
      fields={[nameField, ...fields]}
      load={async () => ({})}
      save={(config) => save(stream, String(config[nameField.key]), config, "create")}
    />
  );
}

export function ConsumerActions(props: {
  readonly account: string;
  readonly stream: string;
  readonly consumer: ConsumerInfo;
}): JSX.Element {
  const { account, stream } = props;
  const { name, paused = false } = props.consumer;
  const settings = useContext(StreamSettings);
  const pause = (body: object): Promise<unknown> => api(`CONSUMER.PAUSE.${stream}.${name}`, body);
  const load = async (): Promise<Config> => {
    const config = await currentConfig(`CONSUMER.INFO.${stream}.${name}`);
    return { ...config, filter_subject: undefined, filter_subjects: filtersOf(config) };
  };
  return (
    <div class="buttons">
      <ConfigButton
        title="Edit consumer"
        {...editConsumerEffect(settings, name)}
        fields={fields}
        load={load}
        save={(config) => save(stream, name, config, "update")}
      />
      <DefinitionButton stream={stream} consumer={name} />
      {paused ? (
        <ActionButton
          key="resume"
          title="Resume"
          description={`Resumes delivery for the consumer ${name}.`}
          run={() => pause({})}
        />
      ) : (
        <ActionButton
          key="pause"
          title="Pause"
          {...pauseEffect(settings, name)}
          run={(form) =>
            pause({
              pause_until: new Date(Date.now() + Number(form.get("minutes")) * minuteMillis),
            })
          }
        >
          <label>
            Minutes
            <input name="minutes" type="number" min={1} defaultValue="10" required />
          </label>
        </ActionButton>
      )}
      <ResetButton stream={stream} consumer={props.consumer} />
      <ActionButton
        title="Delete consumer"
        {...deleteConsumerEffect(settings, name)}
        run={() => api(`CONSUMER.DELETE.${stream}.${name}`)}
        onDone={() => {
          location.hash = linkToConsumers(account, stream);
        }}
      />
    </div>
  );
}
