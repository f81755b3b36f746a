// Converts between HTTP requests, NATS messages and their JSON form.

import { utf8Bytes } from "../base/text.ts";
import type { ReceivedMessage } from "../client/client-connection.ts";
import { isHeaderName } from "../formats/http-header.ts";
import { headerBlock, headerEntries } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { noBytes } from "./caller-connection.ts";
import { deliveryHeaders } from "./webhooks.ts";

const headerPrefix = "natsh-";
/** By default, nginx rejects a response with more than 4 KiB of headers. */
const maxReplyHeaderBytes = 3072;
/** Python rejects a response with 100 headers, and the gateway and proxies add their own. */
const maxReplyHeaders = 64;
/** The words that the server's own headers have in capitals. */
const acronyms: ReadonlySet<string> = new Set(["kv", "ttl"]);

/**
 * Builds a header block from the request's `NatsH-` headers and, on a route with a subject, those
 * of a webhook. `own` replaces headers of the same name.
 */
export function messageHeaders(call: Call, own: Readonly<Record<string, string>> = {}): Uint8Array {
  const subject = call.text("subject");
  const entries =
    subject === ""
      ? new Map<string, string>()
      : deliveryHeaders(call.request.headers, subject, call.settings);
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

/**
 * Returns a reply's headers with the prefix `NatsH-`, so that none of them has an effect in HTTP.
 */
export function responseHeaders(block: Uint8Array): Record<string, string[]> {
  const fields = new Map<string, string[]>();
  let [bytes, count, omitted] = [0, 0, 0];
  for (const [key, text] of headerEntries(block)) {
    const name =
      headerPrefix + (isHeaderName(key) ? key : key.replace(/[^\w.-]/gu, percentEncoded));
    const value = text.replace(/\p{Cc}/gu, percentEncoded);
    const size = utf8Bytes(`${name}: ${value}\r\n`).length;
    if (bytes + size > maxReplyHeaderBytes || count === maxReplyHeaders) {
      omitted += 1;
    } else {
      bytes += size;
      count += 1;
      fields.getOrInsert(name.toLowerCase(), []).push(value);
    }
  }
  return {
    ...Object.fromEntries(fields),
    ...(omitted > 0 && { "x-nats-omitted-headers": [`${omitted}`] }),
  };
}

function percentEncoded(character: string): string {
  return utf8Bytes(character).toHex().replace(/../g, "%$&");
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
