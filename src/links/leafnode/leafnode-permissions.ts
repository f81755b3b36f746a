// Builds the subject lists that control what may cross a leaf node link in each direction, from
// user permissions, the hub's INFO and fixed denials. The fabric enforces them for messages.

import { deliveryRequests } from "../../accounts/inspected-subjects.ts";
import {
  allSubjects,
  isRestricting,
  type PermissionOptions,
  type SubjectLists,
} from "../../config/options/user-options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { ListIndex } from "../../subjects/list-index.ts";
import { collide, intersection, isSubset, matches } from "../../subjects/overlap.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { subjectsOfEntries } from "../../subjects/subscribe-rules.ts";
import { anyTail } from "../../subjects/tokens.ts";
import type { PermissionsSpec } from "../../wasm/fabric.ts";
import { subjectListsJson } from "../subject-lists.ts";

export interface LeafnodePermissions {
  /** The subjects that the peer may send, and on which interest may be advertised to it. */
  readonly incoming: SubjectLists;
  /** The subjects that may be sent to the peer. */
  readonly outgoing: SubjectLists;
  /** Lets the leaf node reply to requests from the hub regardless of the lists. */
  readonly responses: PermissionOptions["responses"];
  /** The incoming messages are inspected for writes to buckets that the lists do not permit. */
  readonly isInspected?: boolean;
}

export const unrestricted: LeafnodePermissions = {
  incoming: allSubjects,
  outgoing: allSubjects,
  responses: null,
};

/** The user is the peer, so its publish permissions govern incoming messages. */
export function permissionsOfUser(options: PermissionOptions | null): LeafnodePermissions {
  return options === null
    ? unrestricted
    : {
        incoming: options.publish,
        outgoing: options.subscribe,
        responses: options.responses,
        isInspected: isRestricting(options.publish) && options.isConfined === undefined,
      };
}

/** Encodes the lists for the INFO sent to a leaf node. */
export function subjectListsForInfo(lists: SubjectLists): JsonObject | null {
  return lists.allow === null && lists.deny.length === 0 ? null : subjectListsJson(lists);
}

export function parseSubjectLists(advertised: JsonObject | null): SubjectLists {
  if (advertised === null) {
    return allSubjects;
  }
  const fields = new Fields(advertised);
  const allow = fields.strings("allow");
  // An empty list allows nothing, as for a user that has only `allow_responses`. nats-server omits
  // it.
  return {
    allow: fields.has("allow") ? allow : null,
    deny: fields.strings("deny"),
  };
}

export function parseResponses(advertised: JsonObject | null): LeafnodePermissions["responses"] {
  const fields = advertised && new Fields(advertised);
  return fields && { max: fields.integer("max", -1), millis: fields.integer("millis", -1) };
}

export function denying(lists: SubjectLists, more: readonly string[]): SubjectLists {
  return more.length === 0 ? lists : { ...lists, deny: [...lists.deny, ...more] };
}

/** Lists up to this length get no index, because each of thousands of links may have its own. */
const shortListLength = 64;
/** An entry with a queue group is a candidate for every subject. */
const bySubject: ListIndex<string> = new ListIndex((entry) =>
  isValidSubject(entry) ? entry : anyTail,
);

/** Returns the entries that may overlap the pattern. */
function candidates(entries: readonly string[], pattern: string): readonly string[] {
  return entries.length <= shortListLength ? entries : bySubject.candidates(entries, pattern);
}

/**
 * Whether interest in a pattern may be advertised to the peer, even if only some of its subjects
 * are allowed.
 */
export function allowsIncoming({ incoming }: LeafnodePermissions, pattern: string): boolean {
  const { allow, deny } = incoming;
  return (
    (allow === null || candidates(allow, pattern).some((allowed) => collide(allowed, pattern))) &&
    !candidates(deny, pattern).some((denied) => isSubset(pattern, denied))
  );
}

/** Whether a message on this subject may be sent to the other side. */
export function allowsOutgoing({ outgoing }: LeafnodePermissions, subject: string): boolean {
  const { allow, deny } = outgoing;
  const includes = (entries: readonly string[]): boolean =>
    subjectsOfEntries(candidates(entries, subject)).some((pattern) => matches(pattern, subject));
  return (allow === null || includes(allow)) && !includes(deny);
}

/** Whether every subject that the pattern matches may cross the link in both directions. */
export function carriesAll({ incoming, outgoing }: LeafnodePermissions, pattern: string): boolean {
  return [incoming, outgoing].every((lists) => allowsAll(lists, pattern));
}

/** Whether the permissions of one direction allow every subject that matches the pattern. */
export function allowsAll(
  { allow, deny }: LeafnodePermissions["outgoing"],
  pattern: string,
): boolean {
  return (
    (allow === null ||
      subjectsOfEntries(candidates(allow, pattern)).some((allowed) =>
        isSubset(pattern, allowed),
      )) &&
    !subjectsOfEntries(candidates(deny, pattern)).some((denied) => collide(denied, pattern))
  );
}

/**
 * Returns the parts of the pattern that the allow list has, except those that are wholly denied.
 */
export function allowedParts({ allow, deny }: SubjectLists, pattern: string): readonly string[] {
  const allowed = subjectsOfEntries(allow === null ? [anyTail] : candidates(allow, pattern));
  return allowed
    .flatMap((one) => intersection(one, pattern) ?? [])
    .filter((part) => !candidates(deny, part).some((denied) => isSubset(part, denied)));
}

export function fabricPermissions({
  incoming,
  outgoing,
  responses,
  isInspected,
}: LeafnodePermissions): PermissionsSpec {
  return {
    publishAllow: incoming.allow && subjectsOfEntries(incoming.allow),
    publishDeny: subjectsOfEntries(incoming.deny),
    subscribeAllow: outgoing.allow && subjectsOfEntries(outgoing.allow),
    subscribeDeny: subjectsOfEntries(outgoing.deny),
    responses,
    inspected: isInspected ? deliveryRequests : [],
  };
}
