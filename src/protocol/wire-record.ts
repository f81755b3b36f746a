// Encodes and decodes the JSON records of INFO and CONNECT. One table gives each field's JSON name
// and its default value.

import { utf8Text } from "../base/bytes.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";

type WireValue = string | number | boolean | readonly string[] | JsonObject | null;

/**
 * Maps every field to its JSON name and the value it has when absent. Such values are not written.
 */
export type WireTable<Record_> = {
  readonly [Name in keyof Record_]: readonly [json: string, absent: Record_[Name]];
};

export function emptyRecord<R extends object>(table: WireTable<R>): R {
  const fields = Object.entries<readonly [string, unknown]>(table);
  return Object.fromEntries(fields.map(([name, [, absent]]) => [name, absent])) as R;
}

/** `always` are the fields that are written even when empty. */
export function writeRecord<R extends object>(
  table: WireTable<R>,
  record: R,
  always: ReadonlySet<keyof R>,
): string {
  const advertised: Record<string, unknown> = {};
  for (const [name, [json]] of Object.entries<readonly [string, unknown]>(table)) {
    const value = record[name as keyof R];
    if (always.has(name as keyof R) || !isEmpty(value as WireValue)) {
      advertised[json] = value;
    }
  }
  return JSON.stringify(advertised);
}

function isEmpty(value: WireValue): boolean {
  return Array.isArray(value) ? value.length === 0 : !value;
}

/** A field of the wrong type fails the whole record. Unknown fields are ignored. */
export function readRecord<R extends object>(
  table: WireTable<R>,
  bytes: Uint8Array,
): Result<R, string> {
  const parsed = parseJsonObject(utf8Text(bytes));
  if (!parsed.ok) {
    // The syntax error would quote part of the input, which may contain a password.
    return refused("not a valid JSON object");
  }
  const fields = new Fields(parsed.value);
  const record: Record<string, unknown> = {};
  for (const [name, [json, absent]] of Object.entries<readonly [string, unknown]>(table)) {
    record[name] = readField(fields, json, absent as WireValue);
  }
  return fields.problem === null ? accepted(record as R) : refused(fields.problem);
}

function readField(fields: Fields, name: string, absent: WireValue): WireValue {
  switch (typeof absent) {
    case "string":
      return fields.string(name, absent);
    case "boolean":
      return fields.boolean(name, absent);
    case "number":
      return fields.integer(name, absent);
    default:
      return Array.isArray(absent) ? fields.strings(name) : fields.object(name);
  }
}
