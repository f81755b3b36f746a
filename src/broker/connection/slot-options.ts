// Builds the fabric's slot options for clients, before and after authentication, and for links to
// other servers.

import type { Account } from "../../accounts/account.ts";
import { type ConnectOptions, connectDefaults } from "../../protocol/connect-options.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import { noPermissions } from "../../wasm/fabric-handles.ts";
import { type SlotLimits, slotLimitsOf } from "../admission/admission.ts";
import type { PermissionSet } from "../session/permission-sets.ts";
import type { SessionDeps } from "../session/session-deps.ts";

export interface Connected {
  readonly account: Account;
  readonly limits: SlotLimits;
  readonly permissionSet: PermissionSet | null;
  readonly options: ConnectOptions;
  readonly reportsFirstPing: boolean;
}

/** Before CONNECT, a client may use all operations unless authentication is required. */
export function openingSlotOptions(deps: SessionDeps, account: Account): SlotOptions {
  const opening = {
    account,
    limits: slotLimitsOf(deps.limits, account.limits),
    permissionSet: null,
    options: connectDefaults,
    reportsFirstPing: false,
  };
  return {
    ...connectedSlotOptions(deps, opening),
    connected: !deps.login.isRequired,
    // The fabric has one limit for all lines. The session checks a CONNECT against a lower
    // `maxConnectLine`.
    maxControlLine: Math.max(deps.limits.maxControlLine, deps.limits.maxConnectLine),
  };
}

export function connectedSlotOptions(
  deps: SessionDeps,
  { account, limits: slotLimits, permissionSet, options, reportsFirstPing }: Connected,
): SlotOptions {
  const { limits, imports } = deps;
  const headers = options.headers && !limits.noHeaderSupport;
  return {
    account: account.index,
    permissions: permissionSet?.ref ?? noPermissions,
    connected: true,
    verbose: options.verbose,
    pedantic: options.pedantic,
    echo: options.echo,
    headers,
    noResponders: headers && options.noResponders,
    decidesSubscriptions:
      (permissionSet?.limitsSubscriptions ?? false) ||
      limits.maxSubscriptionTokens > 0 ||
      imports.hasStreamImports(account.index),
    reportsFirstPing,
    isSystem: deps.isSystemAccount(account),
    ...slotLimits,
    maxControlLine: limits.maxControlLine,
  };
}

/** Control lines between servers can list many queue groups and addresses. */
export const maxLinkLineBytes = 262_016;
/** A message from another server has already passed that server's own limit. */
const maxLinkPayloadBytes = 1024 * 1024 * 1024;

/** A link's slot accepts no client operations and is not subject to user limits. */
export function linkSlotOptions(account: Account): SlotOptions {
  return {
    account: account.index,
    permissions: noPermissions,
    connected: false,
    verbose: false,
    pedantic: false,
    echo: false,
    headers: true,
    noResponders: false,
    decidesSubscriptions: false,
    reportsFirstPing: false,
    isSystem: false,
    maxPayload: maxLinkPayloadBytes,
    maxSubscriptions: 0,
    maxControlLine: maxLinkLineBytes,
  };
}
