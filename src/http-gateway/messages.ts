// Converts between HTTP requests, NATS messages and their JSON form.

import type { ReceivedMessage } from "../client/client-connection.ts";
import { headerBlock, headerEntries } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { noBytes } from "./caller-connection.ts";

const headerPrefix = "natsh-";
/** The words that the server's own headers have in capitals. */
const acronyms: ReadonlySet<string> = new Set(["kv", "ttl"]);

/** Builds a header block from the request's `NatsH-` headers. `own` replaces headers of the same name. */
export function messageHeaders(call: Call, own: Readonly<Record<string, string>> = {}): Uint8Array {
  const entries = new Map<string, string>();
  call.request.headers.forEach((value, name) => {
    if (name.startsWith(headerPrefix) && name.length > headerPrefix.length) {
      entries.set(capitalized(name.slice(headerPrefix.length)), value);
    }
  });
  if (call.text("Idempotency-Key") !== "") {
    entries.set("Nats-Msg-Id", call.text("Idempotency-Key"));
  }
  for (const [name, value] of Object.entries(own)) {
    entries.set(name, value);
  }
  return entries.size === 0 ? noBytes : headerBlock([...entries]);
}

/** HTTP loses the case of header names, on which NATS depends. */
function capitalized(name: string): string {
  return name
    .split("-")
    .map((word) =>
      acronyms.has(word) ? word.toUpperCase() : word.charAt(0).toUpperCase() + word.slice(1),
    )
    .join("-");
}

/** Synadia's description has `headers` with strings, and its client reads `header` with lists. */
export function messageJson({ subject, reply, header, payload }: ReceivedMessage): object {
  const json = { subject, reply: reply || undefined, data: payload.toBase64() };
  if (header.length === 0) {
    return json;
  }
  const lists = new Map<string, string[]>();
  for (const [name, value] of headerEntries(header)) {
    lists.getOrInsert(name, []).push(value);
  }
  const joined = Array.from(lists, ([name, values]) => [name, values.join(", ")]);
  return { ...json, header: Object.fromEntries(lists), headers: Object.fromEntries(joined) };
}
