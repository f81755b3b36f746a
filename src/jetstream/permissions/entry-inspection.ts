// Inspects a restricted user's publish in every account that it can reach. It runs on the user's
// own server, which is the only one that knows the permissions, whether or not that server has
// JetStream.

import type { Account } from "../../accounts/account.ts";
import { type Destination, destinationsFrom } from "../../accounts/destinations.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import { utf8Text } from "../../base/bytes.ts";
import {
  allowed,
  denied,
  type InspectedPublish,
  type Inspection,
} from "../../broker/session/publish-inspection.ts";
import type { Restriction } from "../../broker/session/restriction-marks.ts";
import { type BucketDeps, inspectBucketWrites } from "./bucket-writes.ts";
import { narrowRequest } from "./granted-requests.ts";
import {
  envelopeError,
  mayBecomeRequest,
  renamedRequestError,
  requestError,
  storageError,
  wildcardError,
} from "./indirect-writes.ts";
import { rightsIn, unknownRights } from "./rights.ts";

export interface InspectionDeps extends BucketDeps {
  /** Generates a name for a consumer that has none. */
  newName(): string;
  /** Returns null if this server does not know the stream. */
  subjectsOfStream(account: Account, name: string): readonly string[] | null;
  mayCrossLeafLink(destination: Destination): boolean;
}

/** The JSON escapes that can stand for a character of a field name. */
const escapes = ["\\U002E", "\\U004", "\\U005", "\\U006", "\\U007", "\\U017F"];
/**
 * Parts of the field names that the rules read, in upper case. `mayBeApiRequest` in the fabric
 * selects the bodies that have them.
 */
const deadLetterFields = ["DEAD_LETTER", ...escapes];
const confinedFields = [
  '"DELIVER_SUBJECT"',
  '"SUBJECTS"',
  '"SUBJECTS_FILTER"',
  '"SUBJECT_TRANSFORM"',
  '"REPUBLISH"',
  '"MIRROR"',
  '"SOURCES"',
  ...deadLetterFields,
];
const openingBrace = 0x7b;
const space = 0x20;

export function inspectForJetStream(
  deps: InspectionDeps,
  permissions: Permissions,
  publish: InspectedPublish,
  home: Account,
): Inspection {
  const { isConfined } = permissions;
  if (!isConfined && permissions.mayPublishAll(">")) {
    return allowed;
  }
  const destinations = destinationsFrom(deps.accounts, { account: home, subject: publish.subject });
  if (destinations === null) {
    return denied("imports forward it to too many subjects");
  }
  // `confined: false` states that the indirect writes are wanted.
  const ofBuckets =
    permissions.options.isConfined === undefined
      ? inspectBucketWrites(deps, permissions, publish, { home, destinations })
      : allowed;
  if (ofBuckets.kind !== "allowed" || publish.isFromLeafnode) {
    return ofBuckets;
  }
  const { subject } = publish;
  const grants = permissions.grantsBehind(subject);
  // A grant opens no other request that writes, and `narrowRequest` limits what it reveals.
  const isFullyChecked = isConfined && grants === null;
  const { error, isMarked } = checkDestinations(
    deps,
    { permissions, home, isFullyChecked },
    publish,
    destinations,
  );
  const reason =
    (isConfined ? envelopeError(permissions, publish) : null) ??
    (isFullyChecked ? wildcardError(permissions, subject) : null) ??
    error;
  if (reason !== null) {
    return denied(reason);
  }
  const result =
    grants === null
      ? allowed
      : narrowRequest(grants, publish, deps.newName, (name) => deps.subjectsOfStream(home, name));
  const restriction: Restriction = isConfined ? "confined" : "permissions";
  const marks = [...(isMarked ? [restriction] : []), ...(ofBuckets.marks ?? [])];
  return marks.length > 0 && (result.kind === "allowed" || result.kind === "narrowed")
    ? { ...result, marks }
    : result;
}

interface Sender {
  readonly permissions: Permissions;
  readonly home: Account;
  readonly isFullyChecked: boolean;
}

/**
 * A message is marked if it may cross a leaf node link, and an import there could make it harmful.
 */
function checkDestinations(
  deps: InspectionDeps,
  { permissions, home, isFullyChecked }: Sender,
  publish: InspectedPublish,
  destinations: readonly Destination[],
): { readonly error: string | null; readonly isMarked: boolean } {
  const { isConfined } = permissions;
  const request = textWithFields(publish.body, isConfined ? confinedFields : deadLetterFields);
  const hasHeaders = storageError(unknownRights(isConfined), publish) !== null;
  const isCircle = destinations.every(isOnlyForwarded);
  let error: string | null = null;
  let isMarked = false;
  for (const destination of destinations) {
    const rights = rightsIn(deps, permissions, home, destination.account);
    const crosses =
      (hasHeaders || request !== null) &&
      deps.mayCrossLeafLink(destination) &&
      (hasHeaders || mayBecomeRequest(destination.subject, request ?? "", isConfined));
    isMarked ||= crosses;
    error ??= storageError(rights, publish);
    if (crosses || isCircle || !isOnlyForwarded(destination)) {
      error ??= requestError(rights, destination.subject, publish.body, isFullyChecked);
    }
    // nats-server and earlier releases ignore the mark.
    if (crosses && isConfined && request !== null) {
      error ??= renamedRequestError(rights, request);
    }
  }
  return { error, isMarked };
}

/**
 * Whether an import takes a request on this subject further, and the account's own JetStream does
 * not execute it as well.
 */
export function isOnlyForwarded({ account, subject }: Destination): boolean {
  const isExecuted = subject.startsWith("$JS.API.") && account.options.jetStream !== null;
  return !isExecuted && account.serviceImportsOn(subject).length > 0;
}

/**
 * Returns null unless the body may be a JSON object with one of the fields. Decoders ignore the
 * case of a name.
 */
function textWithFields(body: Uint8Array, fields: readonly string[]): string | null {
  if (body.find((byte) => byte > space) !== openingBrace) {
    return null;
  }
  const text = utf8Text(body);
  const upper = text.toUpperCase();
  return fields.some((field) => upper.includes(field)) ? text : null;
}
