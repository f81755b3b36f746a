// Repairs the allow and deny lists of a JWT whose entries are not valid subjects. nsc accepts some
// of those, such as `orders.>.new`. The result never permits more than the valid entries do.

import { subjectError } from "../../config/sections/permissions.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { anyTail } from "../../subjects/tokens.ts";
import type { ClaimDiagnostics } from "./claim-reader.ts";

export interface SubjectGrants {
  readonly allow: readonly string[];
  readonly deny: readonly string[];
}

/**
 * Drops each invalid allow entry and widens each invalid deny entry, with a warning. An entry with
 * a template expression is kept if `isTemplate` is set, because it is validated once expanded.
 */
export function usableLists(
  { allow, deny }: SubjectGrants,
  { takesQueues, isTemplate }: { readonly takesQueues: boolean; readonly isTemplate: boolean },
  diagnostics: ClaimDiagnostics,
): SubjectGrants {
  const isUsable = (entry: string): boolean =>
    (isTemplate && entry.includes("{{")) || subjectError(entry, takesQueues) === null;
  for (const entry of allow.filter((one) => !isUsable(one))) {
    diagnostics.warn(`the allow entry ${goQuote(entry)} is not a valid subject and is ignored`);
  }
  const denied = deny.map((entry) => {
    if (isUsable(entry)) {
      return entry;
    }
    const wider = widened(entry, takesQueues);
    diagnostics.warn(
      `the deny entry ${goQuote(entry)} is not a valid subject and denies ${goQuote(wider)}`,
    );
    return wider;
  });
  return withAllowed({ allow, deny: denied }, allow.filter(isUsable));
}

/** Replaces the allow list. An empty list allows everything, so losing all entries denies `>`. */
export function withAllowed(lists: SubjectGrants, allow: readonly string[]): SubjectGrants {
  const isNothingLeft = lists.allow.length > 0 && allow.length === 0;
  return { allow, deny: isNothingLeft ? [...lists.deny, anyTail] : lists.deny };
}

/** Returns a valid entry that covers every subject below the valid start of this one. */
function widened(entry: string, takesQueues: boolean): string {
  const [subject = "", queue = "", ...more] = entry.trim().split(/\s+/);
  const tokens = subject.split(".");
  const end = tokens.findIndex((token) => token === "" || token === anyTail);
  const wider = end === -1 ? subject : [...tokens.slice(0, end), anyTail].join(".");
  return takesQueues && more.length === 0 && isValidSubject(queue) ? `${wider} ${queue}` : wider;
}
