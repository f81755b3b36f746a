// Decodes the leafnodes block: the listener, the authorization of incoming leaf nodes, and the
// remotes.

import { goQuote } from "../../formats/go-quote.ts";
import {
  defaultLeafnodeOptions,
  type LeafnodeOptions,
  type LeafnodeUser,
} from "../options/leafnode-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { decodeTimeout, secretOf } from "./authorization.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  duration,
  field,
  proxyRequired,
  readBlock,
  section,
  type Writable,
} from "./block-keys.ts";
import { decodeCompression } from "./compression.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, noteHost } from "./draft.ts";
import {
  booleanOf,
  durationOf,
  entriesOf,
  integerOf,
  itemsOf,
  publicKeyOf,
  stringOf,
  stringOrNull,
} from "./expect.ts";
import { decodeRemotes } from "./leafnode-remotes.ts";
import { linkKeys, listenOf } from "./links.ts";
import { decodeTlsWithOptionalCertificate } from "./tls.ts";

interface Login extends LeafnodeUser {
  readonly users: readonly LeafnodeUser[];
  readonly timeoutMillis: number;
}

const versionForm = /^v?([0-9]+)\.([0-9]+)\.[0-9]+(?:[-+].*)?$/;

const emptyUser: LeafnodeUser = {
  name: null,
  password: null,
  nkey: null,
  account: null,
  permissions: null,
  allowedConnectionTypes: [],
};

const reconnect: BlockKey<LeafnodeOptions> = (reading, node, diagnostics) => {
  reading.reconnectMillis =
    durationOf(node, "reconnect", diagnostics) || defaultLeafnodeOptions.reconnectMillis;
};
const minVersion: BlockKey<LeafnodeOptions> = (reading, node, diagnostics) => {
  reading.minVersion = stringOf(node);
  const parts = versionForm.exec(reading.minVersion);
  const [major = 0, minor = 0] = parts?.slice(1).map(Number) ?? [];
  if (parts === null) {
    diagnostics.wrongValue(node, 'a version like "2.10.0"');
  } else if (major < 2 || (major === 2 && minor < 8)) {
    diagnostics.error(node, "the minimum version should be at least 2.8.0");
  }
};

const keys: BlockKeys<LeafnodeOptions> = {
  ...linkKeys,
  authorization: readLogin,
  remotes: section("remotes", decodeRemotes),
  ...aliases("reconnect reconnect_delay reconnect_interval", reconnect),
  dial_timeout: duration("dialTimeoutMillis", "dial_timeout"),
  tls: section("tls", decodeTlsWithOptionalCertificate),
  ...aliases("advertise leafnode_advertise", field("advertise", stringOrNull)),
  no_advertise: field("noAdvertise", booleanOf),
  ...aliases("min_version minimum_version", minVersion),
  compression: (reading, node, diagnostics) => {
    reading.compression =
      decodeCompression(node, "s2_auto", diagnostics) ?? defaultLeafnodeOptions.compression;
  },
  ping_interval: duration("pingIntervalMillis", "ping_interval"),
  ping_max: field("pingMax", integerOf),
  ...aliases("isolate isolate_leafnode_interest", field("isolatesInterest", booleanOf)),
};

const userKeys: BlockKeys<LeafnodeUser> = {
  ...aliases("user username", field("name", stringOrNull)),
  ...aliases("pass password", (reading, node, diagnostics) => {
    reading.password = secretOf(node, "the user name alone is enough to log in", diagnostics);
  }),
  account: field("account", stringOrNull),
  proxy_required: proxyRequired,
};

const loginKeys: BlockKeys<Login> = {
  ...userKeys,
  nkey: field("nkey", (node) => publicKeyOf(node, "user")),
  timeout: (reading, node, diagnostics) => {
    reading.timeoutMillis = decodeTimeout(node, node.key, diagnostics);
  },
  users: (reading, node, diagnostics) => {
    const users = itemsOf(node, "a list of users").map((item) =>
      diagnostics.guard(() => userOf(item, diagnostics)),
    );
    reading.users = users.filter((found) => found !== null);
  },
};

/** Without a port there is no listener, but the remotes are still dialled. */
export function readLeafnodes(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const reading = readBlock(node, keys, { ...defaultLeafnodeOptions }, diagnostics);
  noteHost(draft, "leafnodes", reading.listen?.host);
  const listen = listenOf(reading.listen);
  draft.leafnodes = listen === null && reading.remotes.length === 0 ? null : { ...reading, listen };
}

function readLogin(
  reading: Writable<LeafnodeOptions>,
  node: ConfigNode,
  diagnostics: Diagnostics,
): void {
  const login: Writable<Login> = { ...emptyUser, users: [], timeoutMillis: 0 };
  readBlock(node, loginKeys, login, diagnostics);
  const { users, timeoutMillis, ...single } = login;
  const isSingle = single.name !== null || single.nkey !== null;
  const error = loginError(login);
  if (error !== null) {
    diagnostics.error(node, error);
  }
  reading.authTimeoutMillis = timeoutMillis;
  reading.openAccount = isSingle || users.length > 0 ? null : single.account;
  reading.authorization =
    isSingle || users.length > 0
      ? {
          user: isSingle ? single : null,
          users: single.needsProxy ? users.map((one) => ({ ...one, needsProxy: true })) : users,
        }
      : null;
}

function loginError({ name, nkey, users }: Login): string | null {
  if (users.length === 0) {
    return null;
  }
  if (name !== null || nkey !== null) {
    return `can not have a single ${name === null ? "nkey" : "user/pass"} and a users array`;
  }
  const names = users.map((one) => one.name ?? "");
  const twice = names.find((one, at) => names.indexOf(one) !== at);
  return twice === undefined
    ? null
    : `duplicate user ${goQuote(twice)} detected in leafnode authorization`;
}

function userOf(node: ConfigNode, diagnostics: Diagnostics): LeafnodeUser {
  entriesOf(node, "a block with user, password and account");
  return readBlock(node, userKeys, { ...emptyUser }, diagnostics);
}
