// Determines whether the accounts and users of two configurations differ, ignoring their order. It
// works incrementally because there may be very many.

import { type Gradual, mapBy } from "../../base/gradual.ts";
import type { AccountOptions, Options } from "../options/options.ts";
import type { UserOptions } from "../options/user-options.ts";
import { sameValue } from "./same-value.ts";

export interface AuthorizationDifferences {
  readonly keyUsersDiffer: boolean;
  readonly namedUsersDiffer: boolean;
  /** True if account settings other than users differ, or the mappings of the global account do. */
  readonly accountsDiffer: boolean;
}

interface BoundUser {
  readonly user: UserOptions;
  /** Null for the global account. */
  readonly account: string | null;
}

type Kind = "byKey" | "byName";

export function* authorizationDifferences(
  old: Options,
  next: Options,
): Gradual<AuthorizationDifferences> {
  const before = yield* usersNotIn(old, next);
  const after = yield* usersNotIn(next, old);
  const accountsDiffer =
    !sameValue(old.mappings, next.mappings) ||
    (yield* differ(old.accounts, next.accounts, ({ name }) => name, isSameExceptForUsers));
  return {
    keyUsersDiffer: yield* differ(before.byKey, after.byKey, nameOf, isSameUser),
    namedUsersDiffer: yield* differ(before.byName, after.byName, nameOf, isSameUser),
    accountsDiffer,
  };
}

/**
 * Collects the users of `options`, skipping accounts whose user list is the same object in `other`.
 */
function* usersNotIn(options: Options, other: Options): Gradual<Record<Kind, BoundUser[]>> {
  const known = yield* mapBy(other.accounts, ({ name }) => name);
  const found: Record<Kind, BoundUser[]> = { byKey: [], byName: [] };
  const global = { name: null, users: options.authorization.users };
  for (const { name: account, users } of [global, ...options.accounts]) {
    yield;
    if (account !== null && known.get(account)?.users === users) {
      continue;
    }
    for (const user of users) {
      found[user.nkey === null ? "byName" : "byKey"].push({ user, account });
      yield;
    }
  }
  return found;
}

function nameOf({ user }: BoundUser): string {
  return user.nkey ?? user.name ?? "";
}

function* differ<T>(
  old: readonly T[],
  next: readonly T[],
  keyOf: (member: T) => string,
  isSame: (one: T, other: T) => boolean,
): Gradual<boolean> {
  if (old.length !== next.length) {
    return true;
  }
  const left = yield* mapBy(old, keyOf);
  for (const member of next) {
    const name = keyOf(member);
    const former = left.get(name);
    if (former === undefined || !isSame(former, member)) {
      return true;
    }
    left.delete(name);
    yield;
  }
  return false;
}

function isSameUser(one: BoundUser, other: BoundUser): boolean {
  return one.account === other.account && sameValue(one.user, other.user);
}

export function isSameExceptForUsers(one: AccountOptions, other: AccountOptions): boolean {
  return one === other || sameValue({ ...one, users: [] }, { ...other, users: [] });
}
