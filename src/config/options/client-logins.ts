// Determines from the options whether clients must log in.

import type { Options } from "./options.ts";

/** Whether the configuration defines credentials for clients, other than for the system account. */
export function requiresLogin(options: Options): boolean {
  const { authorization, accounts, operatorMode, oidc } = options;
  const { user, token, callout } = authorization;
  const hasUsers = [authorization, ...accounts].some(({ users }) => users.length > 0);
  return (
    (user ?? token ?? callout ?? operatorMode) !== null ||
    oidc.length > 0 ||
    (hasUsers && !allowsAnonymousGlobal(options))
  );
}

/**
 * A configuration that only gives the system account users is meant to enable monitoring, not to
 * lock out other clients, so clients without credentials may still join the global account. This
 * does not apply if there is an authorization or oidc block, another account or a no_auth_user.
 */
export function allowsAnonymousGlobal(options: Options): boolean {
  const { user, password, token, users, defaultPermissions, timeoutMillis, callout } =
    options.authorization;
  const hasBlock =
    isGiven(user) ||
    isGiven(password) ||
    isGiven(token) ||
    users.length > 0 ||
    defaultPermissions !== null ||
    timeoutMillis !== 0 ||
    callout !== null;
  const [only, ...others] = options.accounts;
  return (
    !hasBlock &&
    options.oidc.length === 0 &&
    !isGiven(options.noAuthUser) &&
    only !== undefined &&
    others.length === 0 &&
    only.name === (options.systemAccount ?? "$SYS")
  );
}

function isGiven(text: string | null): boolean {
  return text !== null && text !== "";
}
