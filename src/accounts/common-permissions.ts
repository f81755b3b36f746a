// Computes the permissions that two sets have in common. A connection has those of its former and
// its new configuration while its password is checked again after a reload.

import { sameValue } from "../config/diff/same-value.ts";
import type { PermissionOptions, SubjectLists } from "../config/options/user-options.ts";
import { ListIndex } from "../subjects/list-index.ts";
import { intersection } from "../subjects/overlap.ts";
import { parseQueuePattern, type QueuePattern } from "../subjects/subscribe-rules.ts";
import { publishAllow } from "./permissions.ts";

/**
 * Two lists of wildcards can have an intersection for each pair of their entries. Beyond this many
 * more than one for each entry, further subjects stay denied until the password has been checked.
 */
const maxExtraIntersections = 4096;

const bySubject: ListIndex<QueuePattern> = new ListIndex(({ subject }) => subject);

/** The results by new and then by former set. All connections of a user share these objects. */
const results = new WeakMap<PermissionOptions, WeakMap<PermissionOptions, PermissionOptions>>();

/**
 * Null allows everything. Response permissions cannot be limited to subjects, so the result errs on
 * the side of allowing replies. If one of the two sets is equivalent to the result, that set is
 * returned, because each change of a connection's permissions discards its pending reply subjects.
 */
export function commonPermissions(
  former: PermissionOptions | null,
  next: PermissionOptions | null,
): PermissionOptions | null {
  if (former === null || next === null) {
    return former ?? next;
  }
  const byFormer = results.get(next) ?? new WeakMap<PermissionOptions, PermissionOptions>();
  let result = byFormer.get(former);
  if (result === undefined) {
    const common = intersect(former, next);
    const isEquivalent = (one: PermissionOptions): boolean =>
      sameValue(comparable(intersect(one, one)), comparable(common));
    result = [former, next].find(isEquivalent) ?? common;
    results.set(next, byFormer.set(former, result));
  }
  return result;
}

/** A publish deny list has no effect beside an empty allow list. */
function comparable(options: PermissionOptions): PermissionOptions {
  const { allow } = options.publish;
  return allow?.length === 0 ? { ...options, publish: { allow, deny: [] } } : options;
}

/** The lists of the result are sorted, so that results can be compared. */
function intersect(former: PermissionOptions, next: PermissionOptions): PermissionOptions {
  const nextAllow = publishAllow(next);
  const publish = commonLists(
    { ...former.publish, allow: publishAllow(former) },
    { ...next.publish, allow: nextAllow },
  );
  // The subjects that are not granted yet may be meant to replace the response permissions.
  const isWithheld = nextAllow?.some((entry) => !publish.allow?.includes(entry)) ?? true;
  return {
    publish,
    subscribe: commonSubscribeLists(former.subscribe, next.subscribe),
    responses: next.responses ?? (isWithheld ? former.responses : null),
    ...((former.isConfined || next.isConfined) && { isConfined: true }),
  };
}

/** An empty allow list allows every subscription, although it allows no publish. */
function commonSubscribeLists(former: SubjectLists, next: SubjectLists): SubjectLists {
  const plain = (lists: SubjectLists): SubjectLists =>
    lists.allow?.length === 0 ? { ...lists, allow: null } : lists;
  const common = commonLists(plain(former), plain(next));
  return common.allow?.length === 0 ? { allow: null, deny: [">"] } : common;
}

function commonLists(former: SubjectLists, next: SubjectLists): SubjectLists {
  const deny = [...new Set([...former.deny, ...next.deny])].sort();
  if (former.allow === null || next.allow === null) {
    return { allow: (former.allow ?? next.allow)?.toSorted() ?? null, deny };
  }
  const before = new Set(former.allow);
  const allow = next.allow.filter((entry) => before.has(entry));
  const added = patternsOf(next.allow.filter((entry) => !before.has(entry)));
  const maxLength = former.allow.length + next.allow.length + maxExtraIntersections;
  for (const other of added.length === 0 ? [] : patternsOf(former.allow)) {
    for (const one of allow.length < maxLength ? bySubject.candidates(added, other.subject) : []) {
      const entry = commonEntry(one, other);
      if (entry !== null) {
        allow.push(entry);
      }
    }
  }
  return { allow: [...new Set(allow)].sort(), deny };
}

/** An entry is a subject pattern, which a queue pattern may follow. */
function patternsOf(entries: readonly string[]): readonly QueuePattern[] {
  return entries.map(parseQueuePattern).flatMap((parsed) => (parsed.ok ? parsed.value : []));
}

/** Null if the two are disjoint. */
function commonEntry(first: QueuePattern, second: QueuePattern): string | null {
  const subject = intersection(first.subject, second.subject);
  const [left, right] = [first.queue, second.queue];
  const queue = left === null || right === null ? (left ?? right ?? "") : intersection(left, right);
  return subject === null || queue === null ? null : `${subject} ${queue}`.trim();
}
