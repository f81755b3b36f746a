// Converts between a stream or consumer configuration and the text of its form fields, and assigns
// server errors to fields.

import { errorMessage, HttpError } from "../api/http.ts";
import { FieldError } from "../ui/field.tsx";
import { parseSubjects, subjectList } from "../ui/format.tsx";
import { type SubjectKind, subjectProblem } from "../ui/subject-input.tsx";
import { durationText, nanosPerUnit } from "./durations.ts";

export type Config = Record<string, unknown>;

export interface ConfigField {
  /** The key in the configuration, or in its metadata if it begins with "midge.". */
  readonly key: string;
  readonly label: string;
  /** A list of strings is a choice between them, in which "" is shown as the hint. */
  readonly kind:
    | "name"
    | "text"
    | "lines"
    | "subject"
    | "list"
    | "number"
    | "duration"
    | "durations"
    | readonly string[];
  readonly hint?: string;
  /** Matches the server's errors about this field. */
  readonly errors: RegExp;
}

/** The name of the form field with the JSON of all settings that have no field of their own. */
export const otherField = "other";

interface ExactJson {
  rawJSON?(text: string): unknown;
}

/** Parses JSON, and keeps the 64-bit integers that a JavaScript number would round. */
export function parseExact(text: string): unknown {
  return JSON.parse(text, (_key, value: unknown, context?: { readonly source?: string }) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source !== undefined
      ? ((JSON as ExactJson).rawJSON?.(context.source) ?? value)
      : value,
  );
}

function isMetadata({ key }: ConfigField): boolean {
  return key.startsWith("midge.");
}

/** Limits that are not set are shown as empty. */
export function fieldText(field: ConfigField, config: Config): string {
  const value = isMetadata(field)
    ? (config["metadata"] as Config | undefined)?.[field.key]
    : config[field.key];
  if (value === undefined || value === 0 || (value === -1 && field.key !== "max_ack_pending")) {
    return "";
  }
  if (field.kind === "duration") {
    return durationText(value);
  }
  if (field.kind === "durations") {
    return [value ?? []].flat().map(durationText).join(", ");
  }
  if (field.kind === "number" && !isMetadata(field)) {
    return JSON.stringify(value);
  }
  return Array.isArray(value) ? subjectList(value) : String(value);
}

export function otherSettings(fields: readonly ConfigField[], config: Config): string {
  const without = (object: unknown): Config =>
    Object.fromEntries(
      Object.entries(object ?? {}).filter(([key]) => !fields.some((field) => field.key === key)),
    );
  return JSON.stringify(
    { ...without(config), metadata: config["metadata"] && without(config["metadata"]) },
    null,
    2,
  );
}

function durationOf(key: string, text: string): unknown {
  const parts = [...text.matchAll(/(\d+)(ms|ns|[dhms])/g)];
  if (parts.map(([part]) => part).join("") !== text.replaceAll(" ", "")) {
    throw new FieldError(key, "Enter a duration such as 30s, 1h30m or 7d.");
  }
  const nanos = parts.reduce(
    (sum, [, number = "", unit = ""]) => sum + BigInt(number) * (nanosPerUnit[unit] ?? 0n),
    0n,
  );
  return parseExact(String(nanos));
}

function checkedSubject(key: string, subject: string, kind: SubjectKind): string {
  const problem = subjectProblem(subject, kind);
  if (problem !== "") {
    throw new FieldError(key, `"${subject}" is invalid. ${problem}`);
  }
  return subject;
}

function subjectsOf(key: string, text: string): readonly string[] {
  const subjects = parseSubjects(text);
  if (subjects === null) {
    throw new FieldError(key, 'Enter subjects such as orders.>, returns.* or "with,comma".');
  }
  return subjects.map((subject) => checkedSubject(key, subject, "pattern"));
}

function parseField({ key, kind }: ConfigField, text: string): unknown {
  if (kind === "number" && !/^-?\d+$/.test(text)) {
    throw new FieldError(key, "Enter a whole number.");
  }
  // A name becomes a token of the request's subject, so the server would never see an invalid one.
  if (kind === "name" && /[\s.*>]/.test(text)) {
    throw new FieldError(key, "A name cannot contain spaces, '.', '*' or '>'.");
  }
  switch (kind) {
    case "number":
      return parseExact(String(BigInt(text)));
    case "duration":
      return durationOf(key, text);
    case "durations":
      return text
        .split(",")
        .filter((one) => one.trim() !== "")
        .map((one) => durationOf(key, one));
    case "subject":
      return checkedSubject(key, text, "literal");
    case "list":
      return subjectsOf(key, text);
    default:
      return text;
  }
}

/** Returns the error if the JSON is invalid. */
function otherSettingsIn(form: FormData): Config | string {
  try {
    return { ...(parseExact(String(form.get(otherField) ?? "")) as Config) };
  } catch (failure) {
    return errorMessage(failure);
  }
}

/** A form submits the line breaks of a text area as CRLF. */
export function typedText({ key }: ConfigField, form: FormData): string {
  return String(form.get(key) ?? "")
    .replaceAll("\r\n", "\n")
    .trim();
}

/**
 * Throws FieldError if a field's text is invalid. Empty fields are omitted, so that the server's
 * defaults apply.
 */
export function configOf(fields: readonly ConfigField[], form: FormData): Config {
  const config = otherSettingsIn(form);
  if (typeof config === "string") {
    throw new FieldError(otherField, config);
  }
  for (const field of fields) {
    const typed = typedText(field, form);
    const text = typed === "unlimited" && field.hint?.startsWith(typed) ? "" : typed;
    if (text === "" && field.kind === "name") {
      throw new FieldError(field.key, "Enter a name.");
    }
    const value = text === "" ? undefined : parseField(field, text);
    if (value !== undefined && isMetadata(field)) {
      config["metadata"] = { ...(config["metadata"] as Config), [field.key]: text };
    } else if (value !== undefined) {
      config[field.key] = value;
    }
  }
  return config;
}

/**
 * Returns a sentence for each setting that the server has stored differently than it was sent. An
 * empty setting asks for the default.
 */
export function adjustments(fields: readonly ConfigField[], sent: Config, stored: Config): string {
  return fields
    .map((field) => [field.label, fieldText(field, sent), fieldText(field, stored)])
    .filter(([, wanted, actual]) => wanted !== "" && wanted !== actual)
    .map(
      ([label, wanted, actual]) =>
        ` The server set "${label}" to ${actual || "its default"} instead of ${wanted}.`,
    )
    .join("");
}

/**
 * Returns a FieldError for the field that the error mentions first, or the failure itself if it
 * mentions none.
 */
export function atField(fields: readonly ConfigField[], failure: unknown): unknown {
  const text = errorMessage(failure);
  const [first] = fields
    .map(({ key, errors }) => ({ key, at: text.toLowerCase().search(errors) }))
    .filter(({ at }) => at >= 0)
    .sort((one, other) => one.at - other.at);
  return first === undefined || failure instanceof HttpError
    ? failure
    : new FieldError(first.key, text);
}
