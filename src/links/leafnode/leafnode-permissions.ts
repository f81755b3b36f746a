// What may go over a leaf node's link, each way: lists of subjects out of users' permissions, of what a hub tells, and of what
// is denied there in any case. It decides nothing by itself; the fabric does, by these lists.

import { byteTextOf } from "../../base/byte-text.ts";
import { Fields, type JsonObject } from "../../base/decode.ts";
import type { PermissionOptions } from "../../config/options/options.ts";
import { collide, isSubset, matches } from "../../subjects/overlap.ts";
import { parseQueuePattern } from "../../subjects/subscribe-rules.ts";
import type { PermissionsSpec } from "../../wasm/fabric.ts";

export interface SubjectLists {
  /** Null allows everything that is not denied. */
  readonly allow: readonly string[] | null;
  readonly deny: readonly string[];
}

export interface LeafnodePermissions {
  /** What may come from the other side, and what it may be asked for. */
  readonly incoming: SubjectLists;
  /** What may be sent there. */
  readonly outgoing: SubjectLists;
  /** The leaf node may answer what the hub sent it, whatever the lists say. */
  readonly responses: PermissionOptions["responses"];
}

const everything: SubjectLists = { allow: null, deny: [] };

export const unrestricted: LeafnodePermissions = {
  incoming: everything,
  outgoing: everything,
  responses: null,
};

/** The user's view is that of the other side: what it publishes comes in here. */
export function permissionsOfUser(options: PermissionOptions | null): LeafnodePermissions {
  return options === null
    ? unrestricted
    : {
        incoming: options.publish,
        outgoing: options.subscribe,
        responses: options.responses,
      };
}

/** As INFO tells a leaf node what it may do. */
export function subjectListsForInfo({ allow, deny }: SubjectLists): JsonObject | null {
  return allow === null && deny.length === 0
    ? null
    : { ...(allow === null ? {} : { allow }), ...(deny.length === 0 ? {} : { deny }) };
}

export function parseSubjectLists(advertised: JsonObject | null): SubjectLists {
  if (advertised === null) {
    return everything;
  }
  const fields = new Fields(advertised);
  const allow = fields.strings("allow");
  return { allow: allow.length === 0 ? null : allow, deny: fields.strings("deny") };
}

export function parseResponses(advertised: JsonObject | null): LeafnodePermissions["responses"] {
  const fields = advertised && new Fields(advertised);
  return fields && { max: fields.integer("max", -1), millis: fields.integer("millis", -1) };
}

export function denying(lists: SubjectLists, more: readonly string[]): SubjectLists {
  return more.length === 0 ? lists : { ...lists, deny: [...lists.deny, ...more] };
}

/** Whether the other side may be asked for a pattern, be it that only a part of it may come. */
export function mayCome({ incoming }: LeafnodePermissions, pattern: string): boolean {
  const { allow, deny } = incoming;
  return (
    (allow === null || allow.some((allowed) => collide(allowed, pattern))) &&
    !deny.some((denied) => isSubset(pattern, denied))
  );
}

/** Whether a message on this subject, which is byte text, may be sent to the other side. */
export function mayGo({ outgoing }: LeafnodePermissions, subject: string): boolean {
  const { allow, deny } = outgoing;
  const includes = (entries: readonly string[]): boolean =>
    subjectsOf(entries).some((pattern) => matches(pattern, subject));
  return (allow === null || includes(allow)) && !includes(deny);
}

/** Whether every subject that the pattern matches may cross the link in both directions. */
export function carriesAll({ incoming, outgoing }: LeafnodePermissions, pattern: string): boolean {
  const wanted = byteTextOf(pattern);
  return [incoming, outgoing].every(
    ({ allow, deny }) =>
      (allow === null || subjectsOf(allow).some((allowed) => isSubset(wanted, allowed))) &&
      !subjectsOf(deny).some((denied) => collide(denied, wanted)),
  );
}

export function fabricPermissions({
  incoming,
  outgoing,
  responses,
}: LeafnodePermissions): PermissionsSpec {
  return {
    publishAllow: incoming.allow && subjectsOf(incoming.allow),
    publishDeny: subjectsOf(incoming.deny),
    subscribeAllow: outgoing.allow && subjectsOf(outgoing.allow),
    subscribeDeny: subjectsOf(outgoing.deny),
    responses,
  };
}

/** A queue behind a subject has no meaning between servers; what is no subject at all is left out. */
function subjectsOf(entries: readonly string[]): readonly string[] {
  return entries.flatMap((entry) => {
    const parsed = parseQueuePattern(entry);
    return parsed.ok ? [byteTextOf(parsed.value.subject)] : [];
  });
}
