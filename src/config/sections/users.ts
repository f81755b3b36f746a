// Decodes the users of an account or of the authorization block. A user has either a name and
// password or an nkey.

import type { Gradual } from "../../base/gradual.ts";
import type { RateLimits } from "../options/rate-limit-options.ts";
import {
  type ConnectionType,
  connectionTypes,
  type PermissionOptions,
  type UserOptions,
} from "../options/user-options.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKeys,
  field,
  readEntries,
  section,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, choiceOf, entriesOf, itemsOf, publicKeyOf, stringOf } from "./expect.ts";
import { decodePermissions } from "./permissions.ts";
import { decodeUserRateLimit } from "./rate-limit.ts";

/** Records an error and returns null if the list or any user in it is invalid. */
export function* decodeUsers(
  node: ConfigNode,
  diagnostics: Diagnostics,
): Gradual<readonly UserOptions[] | null> {
  const items = diagnostics.guard(() => itemsOf(node, "a list of users"));
  if (items === null) {
    return null;
  }
  const users = yield* diagnostics.guardEach(items, (item) =>
    decodeUser(item, entriesOf(item, "a block with user and password, or nkey"), diagnostics),
  );
  return users.some((user) => user === null) ? null : users.filter((user) => user !== null);
}

interface Reading {
  readonly name: string;
  readonly password: string | null;
  readonly nkey: string;
  readonly permissions: PermissionOptions | null;
  readonly allowedConnectionTypes: readonly ConnectionType[];
  readonly needsProxy: boolean;
  readonly rateLimits?: RateLimits;
}

const keys: BlockKeys<Reading> = {
  nkey: (reading, node) => {
    reading.nkey = stringOf(node) === "" ? "" : publicKeyOf(node, "user");
  },
  ...aliases("user username", field("name", stringOf)),
  ...aliases("pass password", field("password", stringOf)),
  ...aliases("permission permissions authorization", section("permissions", decodePermissions)),
  ...aliases(
    "allowed_connection_types connection_types clients",
    section("allowedConnectionTypes", decodeConnectionTypes),
  ),
  proxy_required: field("needsProxy", booleanOf),
  rate_limit: section("rateLimits", decodeUserRateLimit),
};

function decodeUser(
  node: ConfigNode,
  entries: ConfigEntries,
  diagnostics: Diagnostics,
): UserOptions | null {
  const reading: Writable<Reading> = {
    name: "",
    password: null,
    nkey: "",
    permissions: null,
    allowedConnectionTypes: [],
    needsProxy: false,
  };
  readEntries(entries, keys, reading, diagnostics);
  const { name, password, nkey, permissions, allowedConnectionTypes } = reading;
  const error = userError(name, password, nkey);
  if (error !== null) {
    diagnostics.error(entries.at(-1) ?? node, error);
    return null;
  }
  const rest = {
    permissions,
    allowedConnectionTypes,
    ...(reading.needsProxy ? { needsProxy: true } : {}),
    ...(reading.rateLimits === undefined ? {} : { rateLimits: reading.rateLimits }),
  };
  return nkey === ""
    ? { name, password, nkey: null, ...rest }
    : { name: null, password: null, nkey, ...rest };
}

function userError(name: string, password: string | null, nkey: string): string | null {
  if (nkey === "") {
    return name === "" ? "User entry requires a user" : null;
  }
  return name !== "" || (password ?? "") !== ""
    ? "Nkey users do not take usernames or passwords"
    : null;
}

export function decodeConnectionTypes(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly ConnectionType[] {
  const items = node.content.kind === "array" ? node.content.items : [node];
  const types = items.map((item) => diagnostics.guard(() => choiceOf(item, connectionTypes)));
  return connectionTypes.filter((type) => types.includes(type));
}

/** Applies the default permissions to the users that define none. */
export function withDefaults(
  users: readonly UserOptions[],
  permissions: PermissionOptions | null,
): readonly UserOptions[] {
  return users.map((user) => ({ ...user, permissions: user.permissions ?? permissions }));
}
