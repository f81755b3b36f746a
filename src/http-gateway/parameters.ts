// Defines the parameters of paths, queries and headers. One definition both validates a value and
// describes it in OpenAPI.

import type { JsonObject } from "../formats/json-fields.ts";

/** The listener's idle timeout is longer. */
const maxWaitMillis = 60_000;
export const defaultWaitMillis = 2000;
const maxFetchedMessages = 1000;
export const maxFilters = 64;

export interface Parameter {
  readonly description: string;
  readonly schema: JsonObject;
  /** Completes the sentence "The value must be ...". */
  readonly form: string;
  accepts(text: string): boolean;
}

export type PathName = "subject" | "bucket" | "key" | "name" | "stream" | "consumer" | "ack";
export type HeaderName =
  | "Idempotency-Key"
  | "If-Match"
  | "If-None-Match"
  | "If-Modified-Since"
  | "If-Unmodified-Since"
  | "If-Range"
  | "Range"
  | "Last-Event-ID";
export type QueryName =
  | "action"
  | "batch"
  | "delay"
  | "filter"
  | "from"
  | "idleHeartbeat"
  | "ignoreDeletes"
  | "include"
  | "maxBytes"
  | "metaOnly"
  | "previousRevision"
  | "purge"
  | "queue"
  | "reply"
  | "resumeRevision"
  | "revision"
  | "timeout";
export type ParameterName = PathName | HeaderName | QueryName;

function text(description: string, form: string, accepts: Parameter["accepts"]): Parameter {
  return { description, form, accepts, schema: { type: "string" } };
}

/** JSON Schema has no flags, and many of its validators lack Unicode properties. */
function matching(description: string, form: string, pattern: RegExp): Parameter {
  return {
    ...text(description, form, (value) => pattern.test(value)),
    schema: {
      type: "string",
      pattern: pattern.source.replaceAll("\\0", "\\x00").replaceAll("@[", "@\\["),
    },
  };
}

/** HTTP requires that an invalid value of such a header causes no error. */
function lenient(description: string, form: string): Parameter {
  return text(description, `${form} to take effect`, () => true);
}

function repeatable(parameter: Parameter): Parameter {
  return { ...parameter, schema: { type: "array", items: parameter.schema, maxItems: maxFilters } };
}

function integer(description: string, minimum = 0, maximum = Number.MAX_SAFE_INTEGER): Parameter {
  return {
    description,
    form: `an integer from ${minimum} to ${maximum}`,
    schema: { type: "integer", minimum, maximum },
    accepts: (value) => /^\d+$/.test(value) && Number(value) >= minimum && Number(value) <= maximum,
  };
}

function choice(description: string, words: readonly string[]): Parameter {
  const base = text(description, `one of ${words.join(", ")}`, (value) => words.includes(value));
  return { ...base, schema: { type: "string", enum: words } };
}

function flag(description: string): Parameter {
  return { ...choice(description, ["true", "false"]), schema: { type: "boolean" } };
}

function subject(description: string): Parameter {
  const form = "a subject without empty tokens, whitespace or control characters";
  return matching(
    description,
    form,
    /^(?:(?:[^\s\0- \x7f-\x9f.>]|[^\s\0- \x7f-\x9f.]{2,})\.)*[^\s\0- \x7f-\x9f.]+$/,
  );
}

/** Describes the check of `Call.literal`. */
export const withoutWildcards: JsonObject = { not: { pattern: /(?:^|\.)[*>](?:\.|$)/.source } };

function assetName(description: string): Parameter {
  return matching(
    description,
    "a name without whitespace, dots, slashes or wildcards",
    /^[^\s\0- \x7f-\x9f.*>/\\]{1,255}$/u,
  );
}

export const parameters: Readonly<Record<ParameterName, Parameter>> = {
  subject: subject("The subject. Only a subscription may have wildcards."),
  bucket: matching(
    "The bucket.",
    "letters, digits, non-ASCII characters, - and _",
    /^[^\s\0-,./:-@[-^`{-\x9f]{1,250}$/u,
  ),
  key: matching(
    "The key.",
    "tokens of letters, digits, non-ASCII characters and -/_= with dots between them",
    /^[^\s\0-,.:-<>-@[-^`{-\x9f]+(?:\.[^\s\0-,.:-<>-@[-^`{-\x9f]+)*$/,
  ),
  name: matching("The object's name.", "at most 1,024 characters", /^[\s\S]{1,1024}$/u),
  stream: assetName("The stream."),
  consumer: assetName("A pull consumer."),
  ack: matching("Identifies a delivery.", "the ack field of a fetched message", /^[\w-]+$/),

  "Idempotency-Key": matching(
    "Becomes Nats-Msg-Id. In a bucket, it applies to each key separately.",
    "1 to 256 printable characters",
    /^(?:[ -~]|[^\0-\x9f]){1,256}$/u,
  ),
  "If-Match": matching(
    "Proceed only if one of these is the current ETag, or with *, if there is one.",
    '* or a list of ETags, such as "7", "8"',
    /^(?:\*|[\s,]*(?:W\/)?"[^"\s]*"(?:\s*,[\s,]*(?:W\/)?"[^"\s]*")*[\s,]*)$/,
  ),
  "If-None-Match": matching(
    "Proceed only if none of these is the current ETag, or with *, if there is none.",
    "ETags or *",
    /^[\t -~]+$/,
  ),
  "If-Modified-Since": lenient("Respond with 304 unless the object is newer.", "an HTTP date"),
  "If-Unmodified-Since": lenient("Respond with 412 if the object is newer.", "an HTTP date"),
  "If-Range": lenient("Ignore Range unless this is the current version.", "an ETag or a date"),
  Range: lenient("A part of the object.", "one range, such as bytes=0-99,"),
  "Last-Event-ID": matching(
    "Resume after this event.",
    "an event ID or a sequence",
    /^\d{1,15}(?:-\d{1,20})?$/,
  ),

  action: choice("The kind of acknowledgement. Default: ack.", ["ack", "nak", "term", "progress"]),
  batch: integer("The number of messages. Default: 1.", 1, maxFetchedMessages),
  delay: integer("With nak, the milliseconds until the redelivery.", 0, 2 ** 32),
  filter: repeatable(
    subject("Selects keys or subjects, and may have wildcards. An object store accepts only >."),
  ),
  from: matching(
    "The first message. Default: all.",
    "all, last, new or a sequence",
    /^(?:all|last|new|\d{1,15})$/,
  ),
  idleHeartbeat: integer(
    "The milliseconds between comments, adjusted to between 1,000 and 15,000.",
  ),
  ignoreDeletes: flag("Omit deletions."),
  include: choice("The entries before the updates. Default: lastValue.", [
    "lastValue",
    "allHistory",
    "updatesOnly",
  ]),
  maxBytes: integer("Lowers the size limit of the batch.", 1),
  metaOnly: flag("Return the object's info instead of its bytes."),
  previousRevision: integer("Write only if this is the current revision."),
  purge: flag("Also remove the key's history."),
  queue: matching("The queue group.", "a name without whitespace", /^[^\s\0- \x7f-\x9f]+$/),
  reply: subject("The reply subject."),
  resumeRevision: integer("The first revision."),
  revision: integer("A revision instead of the latest."),
  timeout: integer("The milliseconds to wait. Default: 2,000.", 1, maxWaitMillis),
};
