// Reads nested objects, arrays and times from monitoring responses. Missing objects and arrays are
// treated as empty.

import { bigNanosPerMilli } from "../../base/time-units.ts";
import { parseGoTime } from "../../formats/go-time.ts";
import { Fields, isJsonObject } from "../../formats/json-fields.ts";

export function* objectsIn(fields: Fields, name: string): Iterable<Fields> {
  for (const one of fields.array(name)) {
    if (isJsonObject(one)) {
      yield new Fields(one);
    }
  }
}

export function inside(fields: Fields, name: string): Fields {
  return new Fields(fields.object(name) ?? {});
}

/** In milliseconds since the Unix epoch; null if the field is missing or invalid. */
export function timeIn(fields: Fields, name: string): number | null {
  const nanos = parseGoTime(fields.string(name, ""));
  return nanos === null ? null : Number(nanos / bigNanosPerMilli);
}
