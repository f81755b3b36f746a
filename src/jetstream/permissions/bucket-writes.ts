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

/** `destinations` are the subjects that the publish can reach from the user's account, `home`. */
export function inspectBucketWrites(
  deps: RightsDeps,
  permissions: Permissions,
  publish: InspectedPublish,
  { home, destinations }: { readonly home: Account; readonly destinations: readonly Destination[] },
): Inspection {
  const isForbidden = (account: Account, subject: string): boolean =>
    leadsIntoBucket(deps, { account, subject }) &&
    !rightsIn(deps, permissions, home, account).mayPublishAll(subject);
  // On a link, the reply subject of a consumer's delivery ends with the stored subject.
  if (!publish.reply.startsWith(ackPrefix) && isForbidden(home, publish.reply)) {
    return { kind: "replyDenied" };
  }
  const headers = headerEntries(publish.headers);
  const targets = [
    ...headers.flatMap(([name, subject]) =>
      name === "Nmqtt-Reply" ? [{ account: home, subject }] : [],
    ),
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
  const missing = (isRollup ? destinations : [])
    .flatMap(({ subject }) => wholeBucket(publish.subject, subject) ?? [])
    .find((pattern) => !mayPublishWhole(permissions, pattern));
  return missing === undefined
    ? allowed
    : denied(`a rollup of all keys needs permission to publish to ${goQuote(missing)}`);
}

/** Returns the tokens after the bucket's name, or null. A domain's prefix may precede `$KV`. */
function keyOf(subject: string): string | null {
  const tokens = subject.split(".");
  const start = tokens.findIndex((token) => token === "$KV" || token === "$O");
  return start < 0 || start + 2 >= tokens.length ? null : tokens.slice(start + 2).join(".");
}

function leadsIntoBucket({ accounts }: RightsDeps, { account, subject }: Destination): boolean {
  const mapped = isValidLiteral(subject) ? account.mappings.destinationsOf(subject) : [];
  return [subject, ...mapped].some(
    (one) =>
      keyOf(one) !== null ||
      (isValidLiteral(one) &&
        (destinationsFrom(accounts, { account, subject: one })?.some(
          (reached) => keyOf(reached.subject) !== null,
        ) ??
          true)),
  );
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
