// Defines the forms that create and edit streams, key-value buckets and object stores.

import type { JSX } from "preact";
import { isUnanswered } from "../api/http.ts";
import type { StreamConfig } from "../api/responses.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { untilFailure } from "../api/until-failure.ts";
import { api, request } from "../session/session.ts";
import { plural } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";
import { adjustments, type Config, type ConfigField, parseExact } from "./config-fields.ts";
import { ConfigButton } from "./config-form.tsx";
import { checkProtection, hasProtection } from "./protection.ts";
import { hasLimitsOf, removedBetween, type StreamState, streamWarning } from "./removals.ts";

const unlimited = "unlimited";
const maxKeyHistory = 64;
const nameField: ConfigField = {
  key: "name",
  label: "Name",
  kind: "name",
  errors: /stream name|bucket name|already exists/,
};
const sharedFields: readonly ConfigField[] = [
  { key: "description", label: "Description", kind: "lines", errors: /description/ },
  {
    key: "storage",
    label: "Storage",
    kind: ["file", "memory"],
    errors: /storage type|memory resources/,
  },
  {
    key: "num_replicas",
    label: "Replicas",
    kind: "number",
    hint: "1",
    errors: /replica|suitable peers/,
  },
  {
    key: "max_age",
    label: "Maximum age",
    kind: "duration",
    hint: "unlimited, or 7d",
    errors: /max age/,
  },
  {
    key: "max_bytes",
    label: "Maximum bytes",
    kind: "number",
    hint: unlimited,
    errors: /max.bytes|storage resources/,
  },
];
const messageSize = {
  key: "max_msg_size",
  kind: "number",
  hint: unlimited,
  errors: /max.(?:message|msg).size/,
} as const;
const perSubject = {
  key: "max_msgs_per_subject",
  kind: "number",
  errors: /msgs.per.subject|history/,
} as const;

export interface StreamKind {
  readonly noun: string;
  /** The prefix of the stream's name. */
  readonly prefix: string;
  readonly fields: readonly ConfigField[];
  /** The settings that a new stream of this kind starts with. */
  readonly defaults: Config;
  subjectsOf?(name: string): readonly string[];
}

const bucketDefaults = { discard: "new", allow_rollup_hdrs: true, allow_direct: true };
export const plainStream: StreamKind = {
  noun: "stream",
  prefix: "",
  defaults: {},
  fields: [
    {
      key: "subjects",
      label: "Subjects",
      kind: "list",
      hint: "orders.>, returns.*",
      errors: /subject/,
    },
    {
      key: "retention",
      label: "Retention",
      kind: ["limits", "interest", "workqueue"],
      errors: /retention/,
    },
    ...sharedFields,
    {
      key: "max_msgs",
      label: "Maximum messages",
      kind: "number",
      hint: unlimited,
      errors: /max_msgs\b/,
    },
    { ...perSubject, label: "Maximum messages per subject", hint: unlimited },
    { ...messageSize, label: "Maximum message size" },
    { key: "discard", label: "Discard at a limit", kind: ["old", "new"], errors: /discard/ },
    {
      key: "duplicate_window",
      label: "Duplicate window",
      kind: "duration",
      hint: "2m",
      errors: /duplicates? window/,
    },
  ],
};
export const bucketKinds: readonly StreamKind[] = [
  {
    noun: "bucket",
    prefix: "KV_",
    defaults: { ...bucketDefaults, deny_delete: true, max_msgs_per_subject: 1 },
    fields: [
      { ...perSubject, label: "History per key" },
      ...sharedFields,
      { ...messageSize, label: "Maximum value size" },
    ],
    subjectsOf: (name) => [`$KV.${name}.>`],
  },
  {
    noun: "object store",
    prefix: "OBJ_",
    defaults: bucketDefaults,
    fields: sharedFields,
    subjectsOf: (name) => [`$O.${name}.C.>`, `$O.${name}.M.>`],
  },
];

/** The server has no notion of buckets. Clients recognize them by the names of their streams. */
export function kindOf(stream: string): StreamKind {
  return bucketKinds.find(({ prefix }) => stream.startsWith(prefix)) ?? plainStream;
}

/** Returns the name by which clients know a stream, a bucket or an object store. */
export function ownName(stream: string): string {
  return stream.slice(kindOf(stream).prefix.length) || stream;
}

/**
 * Enforces the rule of the client libraries, because to the server a bucket is an ordinary stream.
 */
function checkHistory({ prefix }: StreamKind, config: Config): void {
  const history = Number(config[perSubject.key]);
  if (prefix === "KV_" && !(history >= 1 && history <= maxKeyHistory)) {
    throw new Error(`The history must be between 1 and ${maxKeyHistory}.`);
  }
}

/** The server also reports success if one with the same configuration exists. */
export async function requireNew(noun: string, infoOperation: string): Promise<void> {
  if (await api(infoOperation).catch(() => null)) {
    throw new Error(`This ${noun} already exists.`);
  }
}

/** Creates or updates an asset. `adjusted` describes the settings that the server has replaced. */
export async function saveConfig<Reply>(
  operation: string,
  fields: readonly ConfigField[],
  config: Config,
  body: object = config,
): Promise<Reply & { readonly adjusted: string }> {
  const reply = await request<Reply & { readonly config: Config }>(
    `$JS.API.${operation}`,
    JSON.stringify(body),
    { parse: parseExact },
  );
  return { ...reply, adjusted: adjustments(fields, config, reply.config) };
}

async function create(kind: StreamKind, account: string, config: Config): Promise<string> {
  const given = String(config["name"]);
  const name = kind.prefix + given;
  if (kind !== plainStream && !/^[\w-]+$/.test(given)) {
    throw new Error("A bucket name may contain only letters, digits, '-' and '_'.");
  }
  checkHistory(kind, config);
  await requireNew(kind.noun, `STREAM.INFO.${name}`);
  const { adjusted } = await saveConfig(`STREAM.CREATE.${name}`, kind.fields, {
    subjects: kind.subjectsOf?.(given),
    ...config,
    name,
  });
  location.hash = linkTo("stream", account, name);
  return `Created the ${kind.noun} ${given}.${adjusted}`;
}

export function CreateButtons({
  account,
  kinds = [plainStream, ...bucketKinds],
}: {
  readonly account: string;
  readonly kinds?: readonly StreamKind[];
}): JSX.Element {
  return (
    <>
      {kinds.map((kind) => (
        <ConfigButton
          key={kind.noun}
          title={`Create ${kind.noun}`}
          description={`Creates the ${kind.noun} in the account ${account}.`}
          fields={[nameField, ...kind.fields]}
          load={async () => kind.defaults}
          save={(config) => create(kind, account, config)}
        />
      ))}
    </>
  );
}

/** Requests a stream's or consumer's configuration as the logged-in user. */
export async function currentConfig(operation: string): Promise<Config> {
  const subject = `$JS.API.${operation}`;
  return (await request<{ readonly config: Config }>(subject, "", { parse: parseExact })).config;
}

/**
 * Resolves with the sentences that follow the outcome. `before` is the stream's state if the update
 * removes messages. The server replies only after that, which may outlast the request.
 */
async function update(name: string, config: Config, before: StreamState | null): Promise<string> {
  type Reply = { readonly config: Config; readonly state: StreamState };
  const removed = (after: StreamState): string =>
    plural(removedBetween(before ?? after, after), "message");
  try {
    const { fields } = kindOf(name);
    const { state, adjusted } = await saveConfig<Reply>(`STREAM.UPDATE.${name}`, fields, config);
    return (before === null ? "" : ` That deleted ${removed(state)}.`) + adjusted;
  } catch (failure) {
    const mayBeRemoving = before !== null && isUnanswered(failure);
    const now = mayBeRemoving ? await api<Reply>(`STREAM.INFO.${name}`).catch(() => null) : null;
    if (now === null || !hasLimitsOf(now.config, config)) {
      throw failure;
    }
    return ` That has deleted ${removed(now.state)} so far, and may still be deleting more.`;
  }
}

export function EditStreamButton({ shown }: { readonly shown: StreamConfig }): JSX.Element {
  const { name } = shown;
  const caution = hasProtection(shown)
    ? "The stream is protected, so its limits and replicas cannot be lowered, and its retention cannot change."
    : "Those that would delete data or cannot be undone need another confirmation.";
  const kind = kindOf(name);
  const load = async (): Promise<Config> => {
    const config = await currentConfig(`STREAM.INFO.${name}`);
    // A bucket's duplicate window follows from its maximum age.
    return kind === plainStream ? config : { ...config, duplicate_window: undefined };
  };
  // A user who may not read messages is told the upper bound.
  const readSince = untilFailure((time: Date) => messagesOf(name, { since: time.toISOString() }));
  const firstSince = async (time: Date) => (await readSince(time))?.[0]?.seq;
  return (
    <ConfigButton
      title={`Edit ${kind.noun}`}
      description={`Saves the settings that you change here. ${caution}`}
      warningOf={async (current, next) => {
        checkProtection(
          current,
          next,
          kind.fields.map(({ key }) => key),
        );
        const { state } = await api<{ state: StreamState }>(`STREAM.INFO.${name}`);
        const warning = await streamWarning([current, next], state, firstSince);
        return warning && { ...warning, state };
      }}
      fields={kind.fields}
      load={load}
      save={async (config, warning) => {
        checkHistory(kind, config);
        const details = await update(name, config, warning?.figures ? warning.state : null);
        return `Updated the ${kind.noun} ${ownName(name)}.${details}`;
      }}
    />
  );
}
