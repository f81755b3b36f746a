// Applies the rules that protect buckets to a message from a leaf node link: for the users that
// earlier servers have marked it with, and for the user of the link itself. A violation does not
// close the link, because any client beyond it can cause one.

import type { Account } from "../../accounts/account.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import { loggable } from "../../base/loggable.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { allowed, type PublishInspector } from "../../broker/session/publish-inspection.ts";
import {
  markedPermissions,
  restrictionHeader,
  withMarks,
} from "../../broker/session/restriction-marks.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { headerValue } from "../../protocol/headers.ts";
import type { LinkMessage } from "../../wasm/fabric-links.ts";

export interface InspectedLink {
  readonly inspector: PublishInspector | null;
  readonly account: Account;
  /** Null unless the link's user is restricted. */
  readonly user: Permissions | null;
  readonly maxPayload: number;
}

/**
 * Returns the message, marked if this server's own hub must check it for the link's user. A refusal
 * is the text for the log.
 */
export function inspectLinkMessage(
  { inspector, account, user, maxPayload }: InspectedLink,
  message: LinkMessage,
): Result<LinkMessage, string> {
  const publish = { ...message, isFromLeafnode: true };
  const violation = (reason: string): Result<never, string> =>
    refused(`Publish Violation - Subject ${goQuote(message.subject)} - ${loggable(reason)}`);
  let marks: readonly string[] | undefined;
  for (const permissions of [user ?? [], markedPermissions(message.headers)].flat()) {
    const result = inspector?.(permissions, publish, account) ?? allowed;
    if (result.kind === "replyDenied") {
      return refused(`Publish Violation - Reply ${goQuote(message.reply)}`);
    }
    if (result.kind === "denied") {
      return violation(result.reason);
    }
    if (result.kind === "allowed" && permissions === user) {
      marks = result.marks;
    }
  }
  if (marks === undefined) {
    return accepted(message);
  }
  // A confined user's mark must remain the first.
  const first = headerValue(message.headers, restrictionHeader);
  const headers = withMarks(message.headers, first === "confined" ? [first, ...marks] : marks);
  // The hub would close the link on a message that is too large.
  return headers.length + message.body.length > maxPayload
    ? violation("with the headers that the server adds, it exceeds the maximum payload")
    : accepted({ ...message, headers });
}
