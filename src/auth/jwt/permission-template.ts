// Expands the permission template of a scoped signing key. Expressions such as `{{name()}}` are
// replaced by values from the user or account JWT. An expression with several values produces one
// subject per value.

import { pushAll } from "../../base/lists.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { subjectError } from "../../config/sections/permissions.ts";
import type { AccountClaims } from "./account-claims.ts";
import { type SubjectGrants, withAllowed } from "./usable-lists.ts";
import type { UserClaims } from "./user-claims.ts";
import type { UserGrants } from "./user-grants.ts";

/** The maximum number of subjects that one list may expand to. */
export const maxExpansion = 4096;

const expression = /\{\{([^{}]+)\}\}/g;
const tagForm = /^(account-)?tag\((.*)\)$/i;

/** On failure, returns a message that says why the template could not be expanded. */
export function expandTemplate(
  template: UserGrants,
  user: UserClaims,
  account: AccountClaims,
): Result<UserGrants, string> {
  const publish = filledLists(template.publish, false, user, account);
  const subscribe = filledLists(template.subscribe, true, user, account);
  if (!publish.ok) {
    return publish;
  }
  return subscribe.ok
    ? accepted({ ...template, publish: publish.value, subscribe: subscribe.value })
    : subscribe;
}

function filledLists(
  { allow, deny }: SubjectGrants,
  takesQueues: boolean,
  user: UserClaims,
  account: AccountClaims,
): Result<SubjectGrants, string> {
  const valuesOf = (name: string): readonly string[] | null => valuesIn(name, user, account);
  const allowed = expanded(allow, valuesOf, takesQueues, false);
  const denied = expanded(deny, valuesOf, takesQueues, true);
  if (!allowed.ok) {
    return allowed;
  }
  return denied.ok ? accepted(withAllowed({ allow, deny: denied.value }, allowed.value)) : denied;
}

/** Returns null for an unknown expression. */
function valuesIn(
  name: string,
  user: UserClaims,
  account: AccountClaims,
): readonly string[] | null {
  switch (name.toLowerCase()) {
    case "name()":
      return [user.name];
    case "subject()":
      return [user.subject];
    case "account-name()":
      return [account.name];
    case "account-subject()":
      return [account.subject];
    default: {
      const [whole, ofAccount, tag = ""] = tagForm.exec(name) ?? [];
      const prefix = `${tag.toLowerCase()}:`;
      const { tags } = ofAccount === undefined ? user : account;
      return whole === undefined
        ? null
        : tags.filter((one) => one.startsWith(prefix)).map((one) => one.slice(prefix.length));
    }
  }
}

/**
 * An invalid subject is skipped in an allow list. In a deny list it is an error, because skipping
 * it would widen the permissions.
 */
function expanded(
  list: readonly string[],
  valuesOf: (name: string) => readonly string[] | null,
  takesQueues: boolean,
  isDenied: boolean,
): Result<readonly string[], string> {
  const subjects: string[] = [];
  for (const pattern of list) {
    let made: readonly string[] = [pattern];
    for (const [whole, name = ""] of pattern.matchAll(expression)) {
      const values = valuesOf(name.trim());
      if (values === null) {
        return refused(`template operation in ${JSON.stringify(pattern)} is not defined`);
      }
      if (subjects.length + made.length * values.length > maxExpansion) {
        return refused(`template expansion exceeds limit: ${maxExpansion}`);
      }
      made = made.flatMap((subject) => values.map((value) => subject.replace(whole, () => value)));
    }
    const valid = made.filter((subject) => subjectError(subject, takesQueues) === null);
    if (isDenied && (valid.length < made.length || made.length === 0)) {
      return refused(`generated invalid subject from ${JSON.stringify(pattern)}`);
    }
    pushAll(subjects, valid);
  }
  return accepted(subjects);
}
