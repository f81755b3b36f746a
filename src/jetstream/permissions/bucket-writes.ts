// Keeps a restricted user from changing a bucket or an object store beyond its publish permissions,
// through a reply subject, a deliver subject or a rollup. Confined users have stricter rules.

import type { Account } from "../../accounts/account.ts";
import { type Destination, destinationsFrom } from "../../accounts/destinations.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import {
  allowed,
  denied,
  type InspectedPublish,
  type Inspection,
} from "../../broker/session/publish-inspection.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { headerEntries } from "../../protocol/headers.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { deliverSubjectOf } from "./indirect-writes.ts";
import { type RightsDeps, rightsIn } from "./rights.ts";

/** The requests whose reply subject receives stored messages with their headers. */
const readRequest = /\.(?:DIRECT\.GET|CONSUMER\.MSG\.NEXT)\./;

/** `destinations` are the subjects that the publish can reach from the user's account, `home`. */
export function inspectBucketWrites(
  deps: RightsDeps,
  permissions: Permissions,
  publish: InspectedPublish,
  { home, destinations }: { readonly home: Account; readonly destinations: readonly Destination[] },
): Inspection {
  const isForbidden = (account: Account, subject: string): boolean =>
    (reachedFrom(deps, { account, subject })?.some((one) => keyOf(one) !== null) ?? true) &&
    !rightsIn(deps, permissions, home, account).mayPublishAll(subject);
  // On a link, the reply subject of a consumer's delivery ends with the stored subject.
  const reply = publish.reply.startsWith(ackPrefix) ? "" : publish.reply;
  if (isForbidden(home, reply)) {
    return { kind: "replyDenied" };
  }
  const headers = headerEntries(publish.headers);
  const responseTopics = headers.flatMap(([name, value]) => (name === "Nmqtt-Reply" ? value : []));
  const targets = [
    ...responseTopics.map((subject) => ({ account: home, subject })),
    ...destinations.map(({ account, subject }) => ({
      account,
      subject: deliverSubjectOf(subject, publish.body),
    })),
  ];
  const target = targets.find(({ account, subject }) => isForbidden(account, subject));
  if (target !== undefined) {
    return denied(`delivery to ${goQuote(target.subject)} needs permission to publish there`);
  }
  const isRollup = headers.some(
    ([name, value]) => name === "Nats-Rollup" && value.toLowerCase() === "all",
  );
  // A get or a consumer sends the headers of a stored message, which may be a rollup.
  const isRead = destinations.some(({ subject }) => readRequest.test(subject));
  const consumers = destinations.filter(({ subject }) => subject.includes(".CONSUMER."));
  const missing = [
    ...(isRollup ? [publish.subject] : []),
    ...(isRead ? [reply, ...responseTopics] : []),
    ...consumers.map(({ subject }) => deliverSubjectOf(subject, publish.body)),
  ]
    .flatMap((subject) =>
      (reachedFrom(deps, { account: home, subject }) ?? []).flatMap(
        (reached) => wholeBucket(subject, reached) ?? [],
      ),
    )
    .find((pattern) => !mayPublishWhole(permissions, pattern));
  const what = isRollup ? "a rollup of all keys" : "sending stored messages to a key";
  return missing === undefined
    ? allowed
    : denied(`${what} needs permission to publish to ${goQuote(missing)}`);
}

/** Returns the tokens after the bucket's name, or null. A domain's prefix may precede `$KV`. */
function keyOf(subject: string): string | null {
  const tokens = subject.split(".");
  const start = tokens.findIndex((token) => token === "$KV" || token === "$O");
  return start < 0 || start + 2 >= tokens.length ? null : tokens.slice(start + 2).join(".");
}

/**
 * Returns the subject, and those that mappings and imports make of it. Returns null if they are too
 * many.
 */
function reachedFrom({ accounts }: RightsDeps, { account, subject }: Destination): string[] | null {
  const mapped = isValidLiteral(subject) ? account.mappings.destinationsOf(subject) : [];
  const reached = [subject, ...mapped].map((one) =>
    isValidLiteral(one)
      ? destinationsFrom(accounts, { account, subject: one })?.map((to) => to.subject)
      : [one],
  );
  return reached.every((subjects) => subjects !== undefined) ? reached.flat() : null;
}

/**
 * Returns the pattern under which the user's account addresses all keys of the bucket that a
 * published subject has reached, or null if that is no bucket.
 */
function wholeBucket(published: string, reached: string): string | null {
  const key = keyOf(reached);
  if (key === null) {
    return null;
  }
  return published.endsWith(`.${key}`) ? `${published.slice(0, -key.length)}>` : ">";
}

/** An object store has only the subjects of its chunks and of its metadata. */
function mayPublishWhole(permissions: Permissions, pattern: string): boolean {
  const parts = pattern.split(".").includes("$O") ? ["C.>", "M.>"] : [">"];
  return parts.every((part) => permissions.mayPublishAll(pattern.slice(0, -1) + part));
}
