// Whether a configuration keeps out nobody but those who want to watch the server.

import type { Options } from "../config/options/options.ts";

const defaultSystemAccount = "$SYS";

/**
 * Whoever only gives the system account users wants to watch the server, not to lock everybody else out. Any
 * authorization block, any other account or a no_auth_user says otherwise.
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
