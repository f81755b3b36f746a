// Describes the server's accounts to the JetStream engine, and decides whether the global account
// gets JetStream by default.

import type { Account } from "../accounts/account.ts";
import type { Options } from "../config/options/options.ts";
import type { Tenant } from "../jetstream/public/engine.ts";
import { noAccountLimits } from "../jetstream/public/settings.ts";
import { isSubset } from "../subjects/overlap.ts";
import { accountLimitsOf } from "./jetstream-settings.ts";
import type { ServerParts } from "./service.ts";

interface TenantDeps extends Pick<ServerParts, "broker" | "accounts"> {
  readonly options: () => Options;
}

/** The engine's view of all accounts, or of those in `concerned` that still exist. */
export function tenantsOf(
  deps: TenantDeps,
  concerned: ReadonlySet<Account> | null = null,
): readonly Tenant[] {
  const { accounts } = deps;
  const isGlobalOnly = deps.options().operatorMode === null && !hasOrdinary(deps);
  const wanted = [...(concerned ?? accounts.all)];
  return wanted
    .filter((account) => accounts.find(account.name) === account)
    .map((account) => tenantOf(deps, account, isGlobalOnly));
}

/** Whether there is an account other than the global and system accounts. */
function hasOrdinary({ accounts }: TenantDeps): boolean {
  for (const account of accounts.all) {
    if (account !== accounts.global && !accounts.isSystem(account)) {
      return true;
    }
  }
  return false;
}

function tenantOf(deps: TenantDeps, account: Account, isGlobalOnly: boolean): Tenant {
  const { accounts, broker } = deps;
  const { name, options, importsAndExports } = account;
  const isSystem = accounts.isSystem(account);
  const isByDefault = isGlobalOnly && account === accounts.global;
  const limits = options.jetStream === null ? null : accountLimitsOf(options.jetStream);
  return {
    name,
    isSystem,
    accountClient: broker.internalClient(account),
    limits: isByDefault ? noAccountLimits : limits,
    isServedElsewhere: importsAndExports.serviceImports.some(({ from }) =>
      isSubset("$JS.API.INFO", from),
    ),
  };
}
