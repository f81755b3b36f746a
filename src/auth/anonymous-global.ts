// Decides whether clients without credentials may join the global account although the system account has users.

import type { Options } from "../config/options/options.ts";

const defaultSystemAccount = "$SYS";

/**
 * A configuration that only gives the system account users is meant to enable monitoring, not to lock out other clients. This
 * does not apply if there is an authorization block, another account or a no_auth_user.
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
    !isGiven(options.noAuthUser) &&
    only !== undefined &&
    others.length === 0 &&
    only.name === (options.systemAccount ?? defaultSystemAccount)
  );
}

function isGiven(text: string | null): boolean {
  return text !== null && text !== "";
}
