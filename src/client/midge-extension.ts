// Requests and reads the field that Midge adds to the responses to `INFO` and `STREAM.INFO` since
// 1.5. nats-server ignores the header, so the field also shows which of the two has responded.

import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { headerBlock } from "../protocol/headers.ts";
import { migrationHeader } from "../protocol/migration-copy.ts";

export const extensionHeaders: Uint8Array = headerBlock([[migrationHeader, "true"]]);

/** Returns null for the response of another server, or to a request without the headers. */
export function extensionIn(response: JsonObject): JsonObject | null {
  return new Fields(response).object("midge_migration");
}
