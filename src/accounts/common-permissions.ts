// Computes the permissions that two sets have in common. A connection has those of its former and
// its new configuration while its password is checked again after a reload.

import type { PermissionOptions, SubjectLists } from "../config/options/user-options.ts";
import { intersection } from "../subjects/overlap.ts";
import { parseQueuePattern } from "../subjects/subscribe-rules.ts";
import { publishAllow } from "./permissions.ts";

/**
 * Null allows everything. Response permissions cannot be limited to subjects, so the result errs on
 * the side of allowing replies.
 */
export function commonPermissions(
  former: PermissionOptions | null,
  next: PermissionOptions | null,
): PermissionOptions | null {
  if (former === null || next === null) {
    return former ?? next;
  }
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
  const deny = [...new Set([...former.deny, ...next.deny])];
  if (former.allow === null || next.allow === null) {
    return { allow: former.allow ?? next.allow, deny };
  }
  const before = new Set(former.allow);
  const allow = next.allow.flatMap((entry) =>
    before.has(entry) ? entry : [...before].flatMap((other) => commonEntry(entry, other) ?? []),
  );
  return { allow: [...new Set(allow)], deny };
}

/** An entry is a subject pattern, which a queue pattern may follow. Null if they are disjoint. */
function commonEntry(one: string, other: string): string | null {
  const [first, second] = [parseQueuePattern(one), parseQueuePattern(other)];
  if (!first.ok || !second.ok) {
    return null;
  }
  const subject = intersection(first.value.subject, second.value.subject);
  const [left, right] = [first.value.queue, second.value.queue];
  const queue = left === null || right === null ? (left ?? right ?? "") : intersection(left, right);
  return subject === null || queue === null ? null : `${subject} ${queue}`.trim();
}
