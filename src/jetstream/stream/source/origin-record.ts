// Defines what a mirror or source stores about its origin besides the sequence and the identity.
// Releases before 1.8 neither write nor read it, and a backup may contain anything in its place.

import { omitEmpty } from "../../../formats/go-json.ts";
import { Fields, isJsonObject } from "../../../formats/json-fields.ts";
import { OriginHistory } from "./origin-history.ts";

export interface OriginRecord {
  history: OriginHistory;
  /** Whether the origin's consumer was durable at the last contact. */
  isDurable: boolean;
  /** The wall time at which copying last resumed without evidence, or 0. */
  repeatedMillis: number;
}

export function fieldsOf(json: unknown): Fields {
  return new Fields(isJsonObject(json) ? json : {});
}

export function recordIn(fields: Fields): OriginRecord {
  return {
    history: new OriginHistory(fields.string("history", "")),
    isDurable: fields.boolean("durable", false),
    repeatedMillis: fields.integer("repeated_ms", 0),
  };
}

export function recordJson(record: OriginRecord, maxSamples?: number): object {
  return {
    history: omitEmpty(record.history.encode(maxSamples)),
    durable: omitEmpty(record.isDurable),
    repeated_ms: omitEmpty(record.repeatedMillis),
  };
}
