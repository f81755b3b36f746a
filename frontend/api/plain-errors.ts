// Explains the protocol errors that users meet often. Each text keeps the server's own words, which
// users search for.

import { errorMessage, HttpError, noReply } from "./http.ts";

/** The destination of a request: the JetStream API, a stream that must store it, or any client. */
export type Recipient =
  { readonly kind: "jetstream" } | { readonly kind: "stream" | "client"; readonly subject: string };

const forbidden = 403;
const unavailable = 503;
const needsQuorum = "a leader is elected only while a quorum of the servers is up";

function withoutResponders(recipient: Recipient): string {
  if (recipient.kind === "jetstream") {
    return "JetStream is off for this account, or its servers are down (no responders).";
  }
  return recipient.kind === "client"
    ? `No client is subscribed to ${recipient.subject} (no responders).`
    : `No stream stores ${recipient.subject}, or its stream has no leader or quorum (no responders).`;
}

/** Returns the failure itself if it needs no explanation. */
export function explained(failure: unknown, recipient: Recipient): unknown {
  const text = errorMessage(failure);
  const [, verb, subject] =
    /Permissions Violation for (Publish|Subscription) to "(.*)"$/s.exec(text) ?? [];
  if (verb !== undefined) {
    const action = verb === "Publish" ? "publish" : "subscribe";
    return new HttpError(forbidden, `This user may not ${action} to ${subject}.`);
  }
  switch (text) {
    case "no responders for this subject":
      return new HttpError(unavailable, withoutResponders(recipient));
    case "the request timed out":
      return new HttpError(
        noReply,
        recipient.kind === "client"
          ? text
          : `${text}: the stream or the cluster may have no leader, and ${needsQuorum}`,
      );
    case "JetStream system temporarily unavailable":
      return new HttpError(
        unavailable,
        `The stream or the cluster has no leader, and ${needsQuorum} (${text}).`,
      );
    case "log in first":
      return new Error("Your session has ended. Log in again.");
    default:
      return failure;
  }
}

export function hasNoResponders(error: string): boolean {
  return error.endsWith("(no responders).");
}
