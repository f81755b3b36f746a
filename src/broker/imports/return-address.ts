// Writes the requester's account and inbox into the `_R_` subject of an imported pull request. That
// subject disappears with the server that applied the import, and the consumer's leader then uses
// the address to send the client a status.

import type { Account } from "../../accounts/account.ts";
import { textOfBytes, utf8Bytes } from "../../base/text.ts";
import { serviceReplyPrefix } from "../../subjects/reserved.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { type PendingResponse, tokenLength } from "./service-response.ts";

/**
 * An imported pull request has no return address if its inbox and account name are longer than
 * this.
 */
const maxReturnAddressBytes = 192;
const separator = "~";
const plainSubject = /^[!-~]+$/;
const inboxSubject = /^_INBOX|\.[0-9A-Za-z]{22}/;

export interface ReturnAddress {
  readonly account: string;
  readonly inbox: string;
}

/**
 * Returns the text to put before the response's token, which is empty if the reply subject is not
 * an inbox.
 */
export function encodeReturnAddress(response: PendingResponse): string {
  let first = response;
  while (first.upstream !== null) {
    first = first.upstream;
  }
  const bytes = utf8Bytes(`${first.reply} ${first.requester.name}`);
  return bytes.length <= maxReturnAddressBytes && isInbox(first.reply)
    ? separator + bytes.toBase64({ alphabet: "base64url", omitPadding: true })
    : "";
}

export function hasReturnAddress(reply: string): boolean {
  return reply.includes(separator) && reply.includes(serviceReplyPrefix);
}

/** A leaf node can send any reply subject, so check the result with `importsFrom` and `isInbox`. */
export function returnAddressOf(reply: string): ReturnAddress | null {
  if (!hasReturnAddress(reply)) {
    return null;
  }
  try {
    const encoded = reply.slice(reply.lastIndexOf(separator) + 1, -tokenLength);
    const text = textOfBytes(Uint8Array.fromBase64(encoded, { alphabet: "base64url" }));
    const [inbox = "", ...name] = text.split(" ");
    return isInbox(inbox) && isValidLiteral(inbox) ? { account: name.join(" "), inbox } : null;
  } catch {
    return null;
  }
}

/**
 * Whether the subject has the default inbox prefix, or the random token that client libraries
 * append to a custom one.
 */
export function isInbox(subject: string): boolean {
  return inboxSubject.test(subject) && plainSubject.test(subject) && !subject.startsWith("$");
}

/** Whether a chain of service imports leads from one account to the other. */
export function importsFrom(
  importer: string,
  exporter: string,
  find: (name: string) => Account | null,
): boolean {
  const reached = new Set([importer]);
  for (const name of reached) {
    for (const taken of find(name)?.importsAndExports.serviceImports ?? []) {
      if (taken.exporter === exporter) {
        return true;
      }
      reached.add(taken.exporter);
    }
  }
  return false;
}
