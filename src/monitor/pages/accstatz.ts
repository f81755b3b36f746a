// Renders /accstatz: each account's connections, subscriptions and message counts.

import { goTime } from "../../formats/go-time.ts";
import { gradualIfLong } from "../../formats/gradual-json.ts";
import { accountCountBody } from "../../system/account-counts.ts";
import type { AccountTraffic } from "../../system/server-stats.ts";
import type { ServerView } from "../server-view.ts";

const accountsPerStep = 16;

export interface AccstatzOptions {
  /** Empty selects all accounts. */
  readonly accounts: readonly string[];
  /** Include accounts without connections. */
  readonly includesUnused: boolean;
}

export function accstatz(view: ServerView, options: AccstatzOptions): object {
  return {
    server_id: view.identity().id,
    now: goTime(view.nowNanos()),
    // There may be tens of thousands of accounts.
    account_statz: gradualIfLong(
      namesOf(view, options),
      (name) => {
        const traffic = view.accountTraffic(name);
        return traffic && isListed(traffic, options) ? accountCountBody(traffic) : undefined;
      },
      accountsPerStep,
    ),
  };
}

/** Whether the response would list any account. */
export function hasAccstatz(view: ServerView, options: AccstatzOptions): boolean {
  return namesOf(view, options).some((name) => {
    const traffic = view.accountTraffic(name);
    return traffic !== undefined && isListed(traffic, options);
  });
}

function namesOf(view: ServerView, { accounts }: AccstatzOptions): readonly string[] {
  return accounts.length === 0 ? view.accountNames() : accounts;
}

function isListed(traffic: AccountTraffic, { includesUnused }: AccstatzOptions): boolean {
  return includesUnused || traffic.connections + traffic.leafnodes > 0;
}
