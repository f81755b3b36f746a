// Builds JSON responses for the dashboard page only: they are not readable cross-origin and are not cached.

import { goJson } from "../formats/go-json.ts";
import { isGradual, jsonPieces } from "../formats/gradual-json.ts";
import type { HttpResponse } from "../ports/http.ts";

export function jsonResponse(body: object, status = 200): HttpResponse {
  return {
    status,
    contentType: "application/json",
    body: isGradual(body) ? jsonPieces(body) : goJson(body),
    headers: { "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff" },
  };
}
