// Selects the configured credentials that apply to one connection type. This is the only place
// where listeners differ: the websocket and mqtt blocks can replace the single user, the token and
// no_auth_user, the leafnodes block can replace all users, and each listener has its own
// verify_and_map. The http_gateway block can replace no_auth_user.

import { atOnce, type Gradual } from "../base/gradual.ts";
import { allowsAnonymousGlobal } from "../config/options/client-logins.ts";
import type { Options } from "../config/options/options.ts";
import type { ConnectionType } from "../config/options/user-options.ts";
import type { Crypto } from "../ports/crypto.ts";
import { type Password, Passwords } from "./password.ts";
import { isLeafnode, isMqtt } from "./transport-info.ts";
import {
  type ConfiguredUser,
  globalAccount,
  listLeafnodeUsers,
  listUsers,
  mapsCertificates,
  type UserList,
} from "./user-list.ts";

export interface Realm {
  /** Whether the configuration has any credentials for this connection type. */
  readonly hasCredentials: boolean;
  /** The account that every connection joins if there are no credentials. */
  readonly openAccount: string;
  /**
   * Whether user JWTs, OIDC tokens and the auth callout apply. They do not to the users of the
   * leafnodes block.
   */
  readonly isDelegated: boolean;
  /** An auth callout decides on the users that are not configured. */
  readonly hasCallout: boolean;
  readonly users: UserList;
  /** With verify_and_map, the users that a certificate can name. Null otherwise. */
  readonly mappedUsers: ReadonlyMap<string, ConfiguredUser> | null;
  /** "" if there is none. */
  readonly noAuthUser: string;
  /**
   * Only the system account has users, so connections without credentials join the global account.
   */
  readonly allowsAnonymousGlobal: boolean;
  readonly token: Password | null;
  readonly single: { readonly user: string; readonly password: Password } | null;
  /** Whether the single user, or the token, must come through a trusted proxy. */
  readonly needsProxy: boolean;
  readonly allowedAlgorithms: Options["allowedAlgorithms"];
}

export const defaultSystemAccount = "$SYS";

export function realmOf(
  options: Options,
  type: ConnectionType,
  known: KnownUsers,
  isHttpGateway = false,
): Realm {
  const leafnodeUsers = isLeafnode(type) ? known.ofLeafnodes(options) : null;
  const users = leafnodeUsers ?? known.of(options);
  // The HTTP gateway has no client certificates, so verify_and_map does not apply to it.
  const isMapped = !isHttpGateway && users.hasNames && mapsCertificates(options, type);
  const mappedUsers = isMapped ? users.allowedBy(type) : null;
  const { allowedAlgorithms } = options;
  if (leafnodeUsers !== null) {
    return { ...usersOnly, users, mappedUsers, allowedAlgorithms };
  }
  const view = isHttpGateway
    ? { ...options, noAuthUser: options.httpGateway?.noAuthUser ?? options.noAuthUser }
    : withListenerOverrides(options, type);
  const { user, password, token, needsProxy = false } = view.authorization;
  const isOpen = allowsAnonymousGlobal(view);
  const hasOidc = options.oidc.length > 0;
  return {
    hasCredentials: users.hasNames || users.hasKeys || isOpen || Boolean(user || token) || hasOidc,
    openAccount: (isLeafnode(type) && options.leafnodes?.openAccount) || globalAccount,
    isDelegated: true,
    hasCallout: options.authorization.callout !== null,
    users,
    mappedUsers,
    noAuthUser: view.noAuthUser ?? "",
    allowsAnonymousGlobal: isOpen,
    token: token ? known.passwordOf(token) : null,
    single: user ? { user, password: known.passwordOf(password ?? "") } : null,
    needsProxy,
    allowedAlgorithms,
  };
}

const usersOnly: Omit<Realm, "users" | "mappedUsers" | "allowedAlgorithms"> = {
  hasCredentials: true,
  openAccount: globalAccount,
  isDelegated: false,
  hasCallout: false,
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

/**
 * Builds the user list of a configuration and hashes its passwords ahead of use, because that is
 * slow with very many users.
 */
export class KnownUsers {
  readonly #passwords: Passwords;
  readonly #lists: WeakMap<Options, UserList> = new WeakMap();

  constructor(crypto: Crypto) {
    this.#passwords = new Passwords(crypto);
  }

  *prepare(options: Options): Gradual<void> {
    this.#passwords.beginConfiguration();
    this.#lists.set(options, yield* listUsers(options, this.#passwords));
  }

  of(options: Options): UserList {
    const list = this.#lists.get(options) ?? atOnce(listUsers(options, this.#passwords));
    this.#lists.set(options, list);
    return list;
  }

  passwordOf(secret: string): Password {
    return this.#passwords.ofSecret(secret);
  }

  /** Null if the leafnodes block defines no users. */
  ofLeafnodes(options: Options): UserList | null {
    return listLeafnodeUsers(options, this.#passwords);
  }
}
