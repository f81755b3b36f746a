// Replaces the unchanged accounts and users of new options with the objects from the old options.
// Later comparisons can then use object identity, which is fast even with very many accounts and
// users.

import { type Gradual, mapBy } from "../../base/gradual.ts";
import type { AccountOptions, Options } from "../options/options.ts";
import type { UserOptions } from "../options/user-options.ts";
import { sameValue } from "./same-value.ts";

/** Returns `next`, with its unchanged accounts and users shared with `old`. */
export function* sharingUnchanged(old: Options, next: Options): Gradual<Options> {
  return {
    ...next,
    accounts: yield* sharedList(old.accounts, next.accounts, ({ name }) => name, sharedAccount),
    authorization: {
      ...next.authorization,
      users: yield* sharedUsers(old.authorization.users, next.authorization.users),
    },
  };
}

function* sharedAccount(old: AccountOptions, next: AccountOptions): Gradual<AccountOptions> {
  const shared: AccountOptions = {
    ...next,
    users: yield* sharedUsers(old.users, next.users),
    exports: sameOr(old.exports, next.exports),
    imports: sameOr(old.imports, next.imports),
    mappings: sameOr(old.mappings, next.mappings),
  };
  yield;
  return sameOr(old, shared);
}

function sharedUsers(
  old: readonly UserOptions[],
  next: readonly UserOptions[],
): Gradual<readonly UserOptions[]> {
  return sharedList(old, next, ({ nkey, name }) => nkey ?? name ?? "", sharedUser);
}

function* sharedUser(old: UserOptions, next: UserOptions): Gradual<UserOptions> {
  yield;
  return sameOr(old, next);
}

/** Returns the old list itself if all members are unchanged and in the same order. */
function* sharedList<T>(
  old: readonly T[],
  next: readonly T[],
  nameOf: (member: T) => string,
  shared: (old: T, next: T) => Gradual<T>,
): Gradual<readonly T[]> {
  const known = yield* mapBy(old, nameOf);
  const members: T[] = [];
  for (const member of next) {
    const former = known.get(nameOf(member));
    members.push(former === undefined ? member : yield* shared(former, member));
  }
  const isAlike = members.length === old.length && members.every((one, at) => one === old[at]);
  return isAlike ? old : members;
}

function sameOr<T>(old: T, next: T): T {
  return sameValue(old, next) ? old : next;
}
