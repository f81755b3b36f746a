// Determines the account of each finding. A user of an account is shown only that account's
// findings, so a finding without an account reaches no tenant.

import { globalAccountName } from "../../accounts/account-registry.ts";
import type { ServerView } from "../server-view.ts";
import { checks } from "./checks.ts";
import type { Finding } from "./diagnostic.ts";

/** Returns "" for a finding that has no account. */
export function accountOf({ check, account, asset }: Finding): string {
  const accounts = { asset: asset?.[0], named: asset?.[0] ?? account, server: "" };
  return accounts[checks[check].account] ?? "";
}

/**
 * Without configured accounts, all users are in the global account, and they are the operators. The
 * dashboard of `--dev` logs in as such a user by itself.
 */
export function hasServersToItself(view: ServerView, account: string): boolean {
  return (
    account === globalAccountName &&
    view.accountNames().every((one) => one === account || one === view.systemAccount())
  );
}
