// Selects the configured credentials that apply to one connection type. This is the only place where listeners differ: the
// websocket and mqtt blocks can replace the single user, the token and no_auth_user, the leafnodes block can replace all users, and each
// listener has its own verify_and_map.

import type { Options } from "../config/options/options.ts";
import type { ConnectionType } from "../config/options/user-options.ts";
import type { Crypto } from "../ports/crypto.ts";
import { allowsAnonymousGlobal } from "./anonymous-global.ts";
import type { KnownUsers } from "./known-users.ts";
import { Password } from "./password.ts";
import { isLeafnode, isMqtt } from "./transport-info.ts";
import {
  type ConfiguredUser,
  globalAccount,
  mapsCertificates,
  type UserList,
} from "./user-list.ts";

export interface Realm {
  /** Whether the configuration has any credentials for this connection type. */
  readonly hasCredentials: boolean;
  /** The account that every connection joins if there are no credentials. */
  readonly openAccount: string;
  /** Whether user JWTs and the auth callout apply. They do not to the users of the leafnodes block. */
  readonly isDelegated: boolean;
  readonly users: UserList;
  /** With verify_and_map, the users that a certificate can name. Null otherwise. */
  readonly mappedUsers: ReadonlyMap<string, ConfiguredUser> | null;
  /** "" if there is none. */
  readonly noAuthUser: string;
  /** Only the system account has users, so connections without credentials join the global account. */
  readonly allowsAnonymousGlobal: boolean;
  readonly token: Password | null;
  readonly single: { readonly user: string; readonly password: Password } | null;
  /** Whether the single user, or the token, must come through a trusted proxy. */
  readonly needsProxy: boolean;
}

export function realmOf(
  options: Options,
  type: ConnectionType,
  known: KnownUsers,
  crypto: Crypto,
): Realm {
  const leafnodeUsers = isLeafnode(type) ? known.ofLeafnodes(options) : null;
  const users = leafnodeUsers ?? known.of(options);
  const isMapped = users.hasNames && mapsCertificates(options, type);
  const mappedUsers = isMapped ? users.allowedBy(type) : null;
  if (leafnodeUsers !== null) {
    return { ...usersOnly, users, mappedUsers };
  }
  const view = withListenerOverrides(options, type);
  const { user, password, token, needsProxy = false } = view.authorization;
  const isOpen = allowsAnonymousGlobal(view);
  return {
    hasCredentials: users.hasNames || users.hasKeys || isOpen || Boolean(user || token),
    openAccount: (isLeafnode(type) && options.leafnodes?.openAccount) || globalAccount,
    isDelegated: true,
    users,
    mappedUsers,
    noAuthUser: view.noAuthUser ?? "",
    allowsAnonymousGlobal: isOpen,
    token: token ? new Password(token, crypto) : null,
    single: user ? { user, password: new Password(password ?? "", crypto) } : null,
    needsProxy,
  };
}

const usersOnly: Omit<Realm, "users" | "mappedUsers"> = {
  hasCredentials: true,
  openAccount: globalAccount,
  isDelegated: false,
  noAuthUser: "",
  allowsAnonymousGlobal: false,
  token: null,
  single: null,
  needsProxy: false,
};

function withListenerOverrides(options: Options, type: ConnectionType): Options {
  const block = isMqtt(type) ? options.mqtt : options.websocket;
  if (block === null) {
    return options;
  }
  const { user, password, token, noAuthUser } = block;
  if ((type === "WEBSOCKET" || isMqtt(type)) && (user || token || noAuthUser)) {
    const authorization = { ...options.authorization, user, password, token };
    return { ...options, noAuthUser, authorization };
  }
  return type === "LEAFNODE_WS" && noAuthUser ? { ...options, noAuthUser } : options;
}
