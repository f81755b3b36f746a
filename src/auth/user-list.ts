// Lists the configured users by name and by public key, with their permissions and passwords.

import { atOnce, type Gradual } from "../base/gradual.ts";
import type { AccountOptions, Options } from "../config/options/options.ts";
import type {
  ConnectionType,
  PermissionOptions,
  UserOptions,
} from "../config/options/user-options.ts";
import { isConnectionTypeAllowed, rateLimitsOnly, type UserLimits } from "./identity.ts";
import type { Password, Passwords } from "./password.ts";
import { isLeafnode, isMqtt } from "./transport-info.ts";

export const globalAccount = "$G";

export interface ConfiguredUser {
  /** The user's name, or the public key. */
  readonly name: string;
  readonly account: string;
  readonly password: Password;
  readonly permissions: PermissionOptions | null;
  readonly allowedConnectionTypes: readonly ConnectionType[];
  /**
   * The user has no password and some listener maps certificates to it, so its name alone is not
   * accepted on any listener.
   */
  readonly needsCertificate: boolean;
  readonly needsProxy: boolean;
  readonly limits: UserLimits | null;
}

const certificateTypes: readonly ConnectionType[] = [
  "STANDARD",
  "WEBSOCKET",
  "LEAFNODE",
  "LEAFNODE_WS",
  "MQTT",
  "MQTT_WS",
];
const defaultResponses = { max: 1, millis: 2 * 60 * 1000 };

/**
 * The users of the accounts and of the authorization block. It yields after each one, because there
 * may be very many.
 */
export function listUsers(options: Options, passwords: Passwords): Gradual<UserList> {
  const { users, defaultPermissions } = options.authorization;
  const groups = [...options.accounts, { name: globalAccount, users, defaultPermissions }];
  // Leaf nodes log in as these users only if the leafnodes block defines none.
  const types = certificateTypes.filter(
    (type) =>
      mapsCertificates(options, type) && !(isLeafnode(type) && options.leafnodes?.authorization),
  );
  return collectUsers(groups, types, passwords);
}

/** The users of the leafnodes block, or null if it has none. */
export function listLeafnodeUsers(options: Options, passwords: Passwords): UserList | null {
  const block = options.leafnodes?.authorization ?? null;
  if (block === null) {
    return null;
  }
  const groups = (block.user === null ? block.users : [block.user]).map((user) => ({
    name: user.account ?? globalAccount,
    users: [user],
    defaultPermissions: null,
  }));
  const types = mapsCertificates(options, "LEAFNODE") ? (["LEAFNODE"] as const) : [];
  return atOnce(collectUsers(groups, types, passwords));
}

/** Whether verify_and_map is set for connections of this type. */
export function mapsCertificates(
  { tls, websocket, leafnodes, mqtt }: Options,
  type: ConnectionType,
): boolean {
  if (isMqtt(type)) {
    return mqtt?.tls?.mapsUsers === true;
  }
  if (isLeafnode(type)) {
    // As in nats-server, a single leaf node user with a password logs in by that password.
    return leafnodes?.tls?.mapsUsers === true && !leafnodes.authorization?.user?.password;
  }
  return (type === "WEBSOCKET" ? websocket?.tls : tls)?.mapsUsers === true;
}

/** `mappedTypes` are the connection types on which a certificate can name one of these users. */
function* collectUsers(
  groups: readonly Pick<AccountOptions, "name" | "users" | "defaultPermissions">[],
  mappedTypes: readonly ConnectionType[],
  passwords: Passwords,
): Gradual<UserList> {
  const byName = new Map<string, ConfiguredUser>();
  const byKey = new Map<string, ConfiguredUser>();
  let decoy: Password | null = null;
  let hasPlainPasswords = false;
  for (const account of groups) {
    for (const user of account.users) {
      const needsCertificate =
        !user.password &&
        user.nkey === null &&
        mappedTypes.some((type) => isConnectionTypeAllowed(user.allowedConnectionTypes, type));
      const configured = configuredUser(user, account, passwords, needsCertificate);
      if (user.nkey === null) {
        const { name, password } = configured;
        byName.set(name, configured);
        decoy = decoy === null || (password.isBcrypt && !decoy.isBcrypt) ? password : decoy;
        hasPlainPasswords ||= !needsCertificate && !password.isBcrypt;
      } else {
        byKey.set(user.nkey, configured);
      }
      yield;
    }
  }
  return new UserList(byName, byKey, decoy ?? passwords.empty, hasPlainPasswords);
}

export class UserList {
  readonly #byName: ReadonlyMap<string, ConfiguredUser>;
  readonly #byKey: ReadonlyMap<string, ConfiguredUser>;
  /**
   * The password checked for unknown users to equalize timing. It is a bcrypt hash if any user has
   * one.
   */
  readonly decoy: Password;
  readonly hasPlainPasswords: boolean;

  constructor(
    byName: ReadonlyMap<string, ConfiguredUser>,
    byKey: ReadonlyMap<string, ConfiguredUser>,
    decoy: Password,
    hasPlainPasswords: boolean,
  ) {
    this.#byName = byName;
    this.#byKey = byKey;
    this.decoy = decoy;
    this.hasPlainPasswords = hasPlainPasswords;
  }

  get hasNames(): boolean {
    return this.#byName.size > 0;
  }

  get hasKeys(): boolean {
    return this.#byKey.size > 0;
  }

  /** The users that may use this connection type, by name. */
  allowedBy(type: ConnectionType): ReadonlyMap<string, ConfiguredUser> {
    return new Map(
      [...this.#byName].filter(([, user]) =>
        isConnectionTypeAllowed(user.allowedConnectionTypes, type),
      ),
    );
  }

  byName(name: string): ConfiguredUser | null {
    return this.#byName.get(name) ?? null;
  }

  byKey(publicKey: string): ConfiguredUser | null {
    return this.#byKey.get(publicKey) ?? null;
  }
}

function configuredUser(
  user: UserOptions,
  { name: account, defaultPermissions }: Pick<AccountOptions, "name" | "defaultPermissions">,
  passwords: Passwords,
  needsCertificate: boolean,
): ConfiguredUser {
  return {
    name: user.nkey ?? user.name ?? "",
    account,
    password: passwords.of(user),
    permissions: withResponseRules(user.permissions ?? defaultPermissions),
    allowedConnectionTypes: user.allowedConnectionTypes,
    needsCertificate,
    needsProxy: user.needsProxy ?? false,
    limits: user.rateLimits === undefined ? null : rateLimitsOnly(user.rateLimits),
  };
}

/**
 * A user with response permissions may otherwise publish only to explicitly allowed subjects. A
 * limit of 0 selects the default.
 */
function withResponseRules(permissions: PermissionOptions | null): PermissionOptions | null {
  if (permissions === null || permissions.responses === null) {
    return permissions;
  }
  const { publish, responses } = permissions;
  return {
    ...permissions,
    publish: { ...publish, allow: publish.allow ?? [] },
    responses: {
      max: responses.max || defaultResponses.max,
      millis: responses.millis || defaultResponses.millis,
    },
  };
}
