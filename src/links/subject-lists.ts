// Encodes the permissions of a route or leaf node, for INFO and for monitoring.

import type { SubjectLists } from "../config/options/user-options.ts";
import type { JsonObject } from "../formats/json-fields.ts";

export function subjectListsJson({ allow, deny }: SubjectLists): JsonObject {
  return { ...(allow && { allow }), ...(deny.length > 0 && { deny }) };
}
