// Keeps a restricted user from changing a bucket or an object store beyond its publish permissions,
// through a reply subject, a deliver subject or a rollup. Confined users have stricter rules.
// Reply and deliver subjects are also checked against the bucket aliases of hubs. A message that
// reaches a hub is marked, so that the hub checks it against its actual mappings and imports.

import type { Account } from "../../accounts/account.ts";
import { keyOf, prefixBefore, reachedFrom } from "../../accounts/bucket-subjects.ts";
import type { Destination } from "../../accounts/destinations.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import {
  allowed,
  denied,
  type InspectedPublish,
  type Inspection,
} from "../../broker/session/publish-inspection.ts";
import { publishMark } from "../../broker/session/restriction-marks.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { headerEntries } from "../../protocol/headers.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { deliverSubjectOf } from "./indirect-writes.ts";
import { type RightsDeps, rightsIn } from "./rights.ts";

/** The requests whose reply subject receives stored messages with their headers. */
const readRequest = /\.(?:DIRECT\.GET|CONSUMER\.MSG\.NEXT)\./;

/**
 * Reply subjects that are never checked for a hub: inboxes, and those that servers generate.
 * `mayLeadIntoHubBucket` in the fabric skips the same.
 */
const plainReply = /^(?:_INB|\$JS\.|_R_\.)/;

/** A mark states permissions only for patterns with up to this many tokens before the `>`. */
const maxMarkPrefixTokens = 16;

export interface BucketDeps extends RightsDeps {
  /** Whether a hub that reads marks has subscription interest. nats-server would store them. */
  hasHubInterest(destination: Destination): boolean;
  /** The same, but only for the hubs whose mappings or imports may lead into a bucket. */
  hasBucketHubInterest(destination: Destination): boolean;
  /** Returns the keys that the subject becomes according to the bucket aliases of hubs. */
  keysAtHubs(destination: Destination): readonly string[];
}

/** What a message can change apart from its own subject. */
interface Writes {
  /** The message is a rollup of all messages. */
  readonly isRollup: boolean;
  /** Reply subjects, response topics and deliver subjects. */
  readonly targets: readonly string[];
  /** The targets that receive stored messages. */
  readonly ofStored: readonly string[];
}

/** `destinations` are the subjects that the publish can reach from the user's account, `home`. */
export function inspectBucketWrites(
  deps: BucketDeps,
  permissions: Permissions,
  publish: InspectedPublish,
  { home, destinations }: { readonly home: Account; readonly destinations: readonly Destination[] },
): Inspection {
  const isForbidden = (account: Account, subject: string): boolean =>
    keysOfTarget(deps, { account, subject })?.length !== 0 &&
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
  const ofStored = [
    ...(isRead ? [reply, ...responseTopics] : []),
    ...consumers.map(({ subject }) => deliverSubjectOf(subject, publish.body)),
  ];
  const published = { account: home, subject: publish.subject };
  const rolledUp = (isRollup ? (reachedFrom(deps.accounts, published) ?? []) : []).flatMap(
    ({ subject }) => keyOf(subject) ?? [],
  );
  const missing = [
    ...wholeBuckets(publish.subject, rolledUp),
    ...ofStored.flatMap((subject) =>
      wholeBuckets(subject, keysOfTarget(deps, { account: home, subject }) ?? []),
    ),
  ].find((pattern) => !mayPublishWhole(permissions, pattern));
  if (missing !== undefined) {
    const what = isRollup ? "a rollup of all keys" : "sending stored messages to a key";
    return denied(`${what} needs permission to publish to ${goQuote(missing)}`);
  }
  const writes = { isRollup, targets: [reply, ...targets.map((one) => one.subject)], ofStored };
  const mark = markForHub(deps, permissions, published, writes);
  return mark === null ? allowed : { kind: "allowed", marks: [mark] };
}

/**
 * Returns null unless a hub could lead one of the writes into a bucket that this server does not
 * see. The mark has the user's permissions for these subjects, so the hub applies the same rules.
 */
function markForHub(
  deps: BucketDeps,
  permissions: Permissions,
  published: Destination,
  { isRollup, targets, ofStored }: Writes,
): string | null {
  const { account } = published;
  const named = targets.filter((subject) => isValidLiteral(subject) && !plainReply.test(subject));
  const stored = new Set(ofStored);
  const isOpen = (one: Destination): boolean => !isInBucket(one) && deps.hasBucketHubInterest(one);
  const hasOpenTarget = named.some(
    (subject) =>
      (stored.has(subject) || !permissions.mayPublishAll(subject)) && isOpen({ account, subject }),
  );
  const reached = isRollup || hasOpenTarget ? (reachedFrom(deps.accounts, published) ?? []) : [];
  const sent = reached.filter(deps.hasHubInterest);
  if (!sent.some((one) => hasOpenTarget || !isInBucket(one))) {
    return null;
  }
  const rolledUp = isRollup ? sent : [];
  return publishMark([
    ...rolledUp.flatMap(({ subject }) => widestPattern(permissions, published.subject, subject)),
    ...named.flatMap((subject) => widestPattern(permissions, subject, subject)),
  ]);
}

/**
 * Returns the widest pattern around the subject that the user may publish to, if there is one.
 * `sent` is the subject as the hub receives it, which an import may have given another prefix.
 */
function widestPattern(permissions: Permissions, subject: string, sent: string): string[] {
  const tokens = subject.split(".", maxMarkPrefixTokens + 1);
  for (let count = 1; count < tokens.length; count++) {
    const prefix = tokens.slice(0, count).join(".");
    const rest = subject.slice(prefix.length);
    if (sent.endsWith(rest) && mayPublishWhole(permissions, `${prefix}.>`)) {
      return [`${sent.slice(0, -rest.length)}.>`];
    }
  }
  return permissions.mayPublishAll(subject) ? [sent] : [];
}

function isInBucket({ subject }: Destination): boolean {
  return keyOf(subject) !== null;
}

/**
 * Returns the keys that a message to a reply or deliver subject can change, here or on a hub.
 * Returns null if the subject has too many destinations.
 */
function keysOfTarget(deps: BucketDeps, target: Destination): string[] | null {
  const keysAt = (reached: Destination): readonly string[] => {
    const key = keyOf(reached.subject);
    if (key !== null) {
      return [key];
    }
    const isNamed = isValidLiteral(reached.subject) && !plainReply.test(target.subject);
    return isNamed ? deps.keysAtHubs(reached) : [];
  };
  return reachedFrom(deps.accounts, target)?.flatMap(keysAt) ?? null;
}

/**
 * Returns the patterns under which the user's account addresses all keys of the buckets in which a
 * published subject has reached these keys.
 */
function wholeBuckets(published: string, keys: readonly string[]): string[] {
  return keys.map((key) => `${prefixBefore(key, published)}>`);
}

/** An object store has only the subjects of its chunks and of its metadata. */
function mayPublishWhole(permissions: Permissions, pattern: string): boolean {
  const parts = pattern.split(".").includes("$O") ? ["C.>", "M.>"] : [">"];
  return parts.every((part) => permissions.mayPublishAll(pattern.slice(0, -1) + part));
}
