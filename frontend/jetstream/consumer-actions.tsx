// Renders the actions that create, edit, pause, reset and delete a consumer.

import type { JSX } from "preact";
import { useContext } from "preact/hooks";
import type { ConsumerInfo } from "../api/responses.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { FieldError } from "../ui/field.tsx";
import { dateTime, plural } from "../ui/format.tsx";
import { linkToConsumers } from "../ui/route.ts";
import type { Config, ConfigField } from "./config-fields.ts";
import { ConfigButton } from "./config-form.tsx";
import { ResetButton } from "./consumer-reset.tsx";
import { DefinitionButton } from "./definition.tsx";
import {
  type Backlog,
  backlogChange,
  deleteConsumerEffect,
  pauseEffect,
  StreamSettings,
  unfinishedOf,
} from "./effects.ts";
import { consumerRefusal } from "./protection.ts";
import { isNarrowed } from "./removals.ts";
import { currentConfig, requireNew, saveConfig } from "./stream-forms.tsx";

const minuteMillis = 60_000;
/** Ten years. */
const maxPauseMinutes = 5_256_000;
const nameField: ConfigField = {
  key: "durable_name",
  label: "Name",
  kind: "name",
  errors: /(?:consumer|durable) name|already exists/,
};
const fields: readonly ConfigField[] = [
  { key: "description", label: "Description", kind: "lines", errors: /description/ },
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
    key: "backoff",
    label: "Backoff",
    kind: "durations",
    hint: "none, or 5s, 1m, 10m",
    errors: /backoff/,
  },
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
    kind: "subject",
    hint: "none: a pull consumer",
    errors: /deliver subject|(?:pull|push) based/,
  },
  {
    key: "midge.dead_letter.subject",
    label: "Dead letter subject",
    kind: "subject",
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
  {
    key: "midge.fair.key",
    label: "Share fairly by key",
    kind: "text",
    hint: "subject, tokens:2 or header:Name",
    errors: /midge\.fair\.key/,
  },
  {
    key: "midge.fair.max_in_flight",
    label: "Maximum in flight per fair key",
    kind: "number",
    hint: "unlimited",
    errors: /midge\.fair\.max_in_flight/,
  },
  {
    key: "midge.retry.isolate",
    label: "Deliver a last attempt alone",
    kind: ["", "true"],
    hint: "false",
    errors: /midge\.retry\.isolate/,
  },
  {
    key: "midge.retry.nak",
    label: "Retry after a plain NAK",
    kind: ["", "backoff"],
    hint: "immediate",
    errors: /midge\.retry\.nak/,
  },
];

export function filtersOf(config: Config): readonly string[] {
  return [config["filter_subjects"] ?? config["filter_subject"] ?? []].flat().map(String);
}

/**
 * A single filter goes into the request's subject, as client libraries send it, because permissions
 * may depend on it.
 */
function save(
  stream: string,
  name: string,
  form: Config,
  action: string,
): Promise<Backlog & { readonly adjusted: string }> {
  const [filter, ...more] = filtersOf(form);
  const isSingle = filter !== undefined && more.length === 0;
  const config = isSingle ? { ...form, filter_subjects: undefined, filter_subject: filter } : form;
  const operation = `CONSUMER.CREATE.${stream}.${name}${isSingle ? `.${filter}` : ""}`;
  return saveConfig<Backlog>(operation, fields, config, { stream_name: stream, config, action });
}

/** Rejects an edit of the ack wait that the server would ignore. */
function checkAckWait(current: Config, next: Config): void {
  const [first] = [next["backoff"] ?? []].flat();
  const [before, wanted, actual] = [current["ack_wait"], next["ack_wait"], first].map((one) =>
    JSON.stringify(one),
  );
  if (
    first !== undefined &&
    wanted !== before &&
    (wanted === undefined ? before === actual : wanted !== actual)
  ) {
    throw new FieldError(
      "ack_wait",
      "The first delay of backoff is the ack wait. Change it there.",
    );
  }
}

export function CreateConsumerButton({ stream }: { readonly stream: string }): JSX.Element {
  return (
    <ConfigButton
      title="Create consumer"
      description={`Creates a durable consumer of ${stream}.`}
      fields={[nameField, ...fields]}
      load={async () => ({})}
      save={async (config) => {
        const name = String(config[nameField.key]);
        await requireNew("consumer", `CONSUMER.INFO.${stream}.${name}`);
        const { adjusted } = await save(stream, name, config, "create");
        return `Created the consumer ${name}.${adjusted}`;
      }}
    />
  );
}

function EditConsumerButton(props: {
  readonly stream: string;
  readonly name: string;
}): JSX.Element {
  const { stream, name } = props;
  const infoOperation = `CONSUMER.INFO.${stream}.${name}`;
  const load = async (): Promise<Config> => {
    const config = await currentConfig(infoOperation);
    return { ...config, filter_subject: undefined, filter_subjects: filtersOf(config) };
  };
  return (
    <ConfigButton
      title="Edit consumer"
      description={`Saves the settings of ${name} that you change here. Its delivery state is kept.`}
      warningOf={async (current, next, info) => {
        checkAckWait(current, next);
        const isInterest = info?.config.retention === "interest";
        if (!(isInterest && isNarrowed(filtersOf(current), filtersOf(next)))) {
          return null;
        }
        const message = unfinishedOf(await api<Backlog>(infoOperation));
        const refusal = consumerRefusal(info.config, current, message, "narrow");
        if (refusal !== "") {
          throw new FieldError("filter_subjects", refusal);
        }
        return {
          description:
            "The stream permanently deletes the messages that leave the filter, unless another consumer is waiting for them.",
          figures: `That is up to ${plural(message, "message")}.`,
          losses: { message },
        };
      }}
      fields={fields}
      load={load}
      save={async (config, warning) => {
        const saved = await save(stream, name, config, "update");
        const after = unfinishedOf(saved);
        const change = warning === null ? "" : backlogChange(warning.losses.message, after);
        return `Updated the consumer ${name}.${change}${saved.adjusted}`;
      }}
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
  const pause = async (until?: number): Promise<string> => {
    const reply = await api<{ paused: boolean; pause_until: string }>(
      `CONSUMER.PAUSE.${stream}.${name}`,
      { pause_until: until && new Date(until) },
    );
    if (until !== undefined && !reply.paused) {
      throw new Error(
        "The consumer is not paused, because that time has passed on the server's clock.",
      );
    }
    return reply.paused
      ? `Paused ${name} until ${dateTime(reply.pause_until)}.`
      : `Resumed ${name}.`;
  };
  return (
    <div class="buttons">
      <EditConsumerButton stream={stream} name={name} />
      <DefinitionButton stream={stream} consumer={name} />
      {paused ? (
        <ActionButton
          key="resume"
          title="Resume"
          description={`Resumes delivery for the consumer ${name}.`}
          run={() => pause()}
        />
      ) : (
        <ActionButton
          key="pause"
          title="Pause"
          {...pauseEffect(settings, name)}
          run={(form) => pause(Date.now() + Number(form.get("minutes")) * minuteMillis)}
        >
          <label>
            Minutes
            <input
              name="minutes"
              type="number"
              min={1}
              max={maxPauseMinutes}
              defaultValue="10"
              required
            />
          </label>
        </ActionButton>
      )}
      <ResetButton stream={stream} consumer={props.consumer} />
      <ActionButton
        title="Delete consumer"
        {...deleteConsumerEffect(settings, name)}
        run={async (_, { info }) => {
          await api(`CONSUMER.DELETE.${stream}.${name}`);
          const [last] = info?.consumers ?? [];
          const backlog = last && ` with ${plural(unfinishedOf(last), "unfinished message")}`;
          return `Deleted the consumer ${name}${backlog ?? ""}.`;
        }}
        onDone={() => {
          location.hash = linkToConsumers(account, stream);
        }}
      />
    </div>
  );
}
