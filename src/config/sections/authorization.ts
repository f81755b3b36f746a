// Decodes the authorization block: a single user, a token or the users of the global account, the
// authentication timeout, and auth callout.

import type { Gradual } from "../../base/gradual.ts";
import { type AuthorizationOptions, defaultOptions } from "../options/options.ts";
import type { AuthCalloutOptions, UserOptions } from "../options/user-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { refuseDuplicates } from "./accounts.ts";
import {
  aliases,
  type BlockKeys,
  field,
  type LongBlockKeys,
  proxyRequired,
  readBlock,
  readLongBlock,
  section,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import {
  entriesOf,
  formatValue,
  itemsOf,
  publicKeyOf,
  secondsOf,
  stringOf,
  stringOrNull,
} from "./expect.ts";
import { decodePermissions } from "./permissions.ts";
import { decodeUsers, withDefaults } from "./users.ts";

/** `users` is null if the key is absent. Even an empty list conflicts with a single user. */
type Reading = Omit<Writable<AuthorizationOptions>, "users"> & {
  users: readonly UserOptions[] | null;
};

const highTimeoutSeconds = 60;

const globalAccount = "$G";

const calloutKeys: BlockKeys<AuthCalloutOptions> = {
  issuer: field("issuer", (node) => publicKeyOf(node, "account")),
  ...aliases(
    "account acc",
    field("account", (node) => stringOf(node) || globalAccount),
  ),
  ...aliases("auth_users users", field("users", textsOf)),
  ...aliases(
    "xkey key",
    field("xkey", (node) => publicKeyOf(node, "curve")),
  ),
  allowed_accounts: field("accounts", textsOf),
};

export function* readAuthorization(
  draft: Draft,
  node: ConfigNode,
  diagnostics: Diagnostics,
): Gradual<void> {
  const read = yield* decodeAuthorization(node, diagnostics);
  const { users, ...rest } = read;
  draft.authorization = {
    ...rest,
    users: withDefaults(users ?? [], read.defaultPermissions),
  };
  const error = errorOf(read, draft.userNames);
  if (error !== null) {
    diagnostics.error(node, error);
    return;
  }
  refuseDuplicates(users ?? [], draft.userNames, node, diagnostics);
}

function errorOf(read: Reading, known: ReadonlySet<string>): string | null {
  if ((read.user !== null || read.password !== null) && read.token !== null) {
    return "Cannot have a user/pass and token";
  }
  if (read.users === null && known.size === 0) {
    return null;
  }
  if (read.user !== null) {
    return "Can not have a single user/pass and a users array";
  }
  return read.token === null ? null : "Can not have a token and a users array";
}

/**
 * Decodes an authorization block without cross-checks. Also used for the cluster and gateway
 * blocks.
 */
export function* decodeAuthorization(node: ConfigNode, diagnostics: Diagnostics): Gradual<Reading> {
  const reading: Reading = { ...defaultOptions.authorization, users: null };
  const entries = entriesOf(node, "a block with user and password, token, or users");
  yield* readLongBlock(entries, keys, reading, diagnostics);
  return reading;
}

/**
 * Reads a password or token. An empty value, as from an empty variable, gets a note that states
 * `effect`. The server refuses it if it admits a stranger, which depends on the flags too.
 */
export function secretOf(
  node: ConfigNode,
  effect: string,
  diagnostics: Diagnostics,
): string | null {
  const secret = stringOrNull(node);
  if (secret === null) {
    diagnostics.note(node, `is empty: ${effect}`);
  }
  return secret;
}

type AuthorizationKeys = LongBlockKeys<Reading>;

const keys: AuthorizationKeys = {
  ...aliases("user username", field("user", stringOrNull)),
  ...aliases("pass password", (reading, node, diagnostics) => {
    reading.password = secretOf(node, "the user name alone is enough to log in", diagnostics);
  }),
  token: (reading, node, diagnostics) => {
    reading.token = secretOf(node, "it does not restrict access", diagnostics);
  },
  timeout: (reading, node, diagnostics) => {
    reading.timeoutMillis = decodeTimeout(node, node.key, diagnostics);
  },
  *users(reading, node, diagnostics): Gradual<void> {
    reading.users = yield* decodeUsers(node, diagnostics);
  },
  ...aliases(
    "default_permission default_permissions permissions",
    section("defaultPermissions", decodePermissions),
  ),
  proxy_required: proxyRequired,
  ...aliases("auth_callout auth_hook", section("callout", decodeAuthCallout)),
};

/**
 * Reads whole or fractional seconds, or a duration, and returns milliseconds. 0 selects the
 * default.
 */
export function decodeTimeout(node: ConfigNode, key: string, diagnostics: Diagnostics): number {
  const seconds = secondsOf(node);
  if (seconds > highTimeoutSeconds) {
    diagnostics.warnAboutUse(
      node,
      key,
      `timeout of ${formatValue(node)} (${seconds.toFixed(6)} seconds) is high, consider keeping it under 60 seconds. possibly caused by unquoted duration; use '1m' instead of 1m, for example`,
    );
  }
  return seconds * 1000;
}

function textsOf(node: ConfigNode): readonly string[] {
  return itemsOf(node).map((item) => stringOf(item));
}

/** Decodes the auth_callout block, which delegates client authentication to an external service. */
function decodeAuthCallout(node: ConfigNode, diagnostics: Diagnostics): AuthCalloutOptions | null {
  const read: Writable<AuthCalloutOptions> = {
    issuer: "",
    account: globalAccount,
    users: [],
    xkey: null,
    accounts: [],
  };
  entriesOf(node, "a block with issuer and auth_users");
  readBlock(node, calloutKeys, read, diagnostics);
  if (diagnostics.hasErrors) {
    return null;
  }
  if (read.issuer === "") {
    diagnostics.error(node, "Authorization callouts require an issuer to be specified");
  } else if (read.users.length === 0) {
    diagnostics.error(node, "Authorization callouts require authorized users to be specified");
  }
  return read;
}
