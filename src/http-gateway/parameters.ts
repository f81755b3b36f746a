// Defines the parameters of paths, queries and headers. One definition both validates a value and describes it in OpenAPI.

import { protocolWord } from "../client/client-connection.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { isValidLiteral, isValidSubject } from "../subjects/subject.ts";

/** The listener's idle timeout is longer. */
const maxWaitMillis = 60_000;
export const defaultWaitMillis = 2000;
const maxFetchedMessages = 1000;

export interface Parameter {
  readonly description: string;
  readonly schema: JsonObject;
  /** Completes the sentence "The value must be ...". */
  readonly form: string;
  accepts(text: string): boolean;
}

export type PathName = "subject" | "bucket" | "key" | "name" | "stream" | "consumer" | "ack";
export type HeaderName = "Idempotency-Key" | "If-Match" | "If-None-Match" | "Last-Event-ID";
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

function matching(description: string, form: string, pattern: RegExp): Parameter {
  return text(description, form, (value) => pattern.test(value));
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
  return text(description, form, (value) => protocolWord.test(value) && isValidSubject(value));
}

function assetName(description: string): Parameter {
  return matching(
    description,
    "a name without whitespace, dots, slashes or wildcards",
    /^[^\s\p{Cc}.*>/\\]{1,255}$/u,
  );
}

export const parameters: Readonly<Record<ParameterName, Parameter>> = {
  subject: subject("The subject. Only a subscription may have wildcards."),
  bucket: matching("The bucket.", "letters, digits, - and _", /^[\w-]{1,250}$/),
  key: text(
    "The key.",
    "tokens of letters, digits and -/_= with dots between them",
    (value) => /^[\w/=.-]+$/.test(value) && isValidLiteral(value),
  ),
  name: matching("The object's name.", "at most 1,024 characters", /^.{1,1024}$/s),
  stream: assetName("The stream."),
  consumer: assetName("A pull consumer."),
  ack: matching("Identifies a delivery.", "the ack field of a fetched message", /^[\w-]+$/),

  "Idempotency-Key": matching(
    "Becomes Nats-Msg-Id. In a bucket, it applies to each key separately.",
    "1 to 256 printable ASCII characters",
    /^[ -~]{1,256}$/,
  ),
  "If-Match": matching(
    "Write only if this is the current ETag.",
    'one ETag, such as "7"',
    /^"\d{1,15}"$/,
  ),
  "If-None-Match": matching(
    "In a get, known ETags. In a put, * to create the key.",
    "ETags or *",
    /^[ -~]+$/,
  ),
  "Last-Event-ID": matching(
    "Resume after this event.",
    "an event ID or a sequence",
    /^\d{1,15}(?:-\d{1,20})?$/,
  ),

  action: choice("The kind of acknowledgement. Default: ack.", ["ack", "nak", "term", "progress"]),
  batch: integer("The number of messages. Default: 1.", 1, maxFetchedMessages),
  delay: integer("With nak, the milliseconds until the redelivery.", 0, 2 ** 32),
  filter: subject("Selects keys or subjects, and may have wildcards."),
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
  queue: matching("The queue group.", "a name without whitespace", protocolWord),
  reply: subject("The reply subject."),
  resumeRevision: integer("The first revision."),
  revision: integer("A revision instead of the latest."),
  timeout: integer("The milliseconds to wait. Default: 2,000.", 1, maxWaitMillis),
};
