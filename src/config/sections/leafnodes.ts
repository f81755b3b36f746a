// Decodes the leafnodes block: the listener, the authorization of incoming leaf nodes, and the remotes.

import { goQuote } from "../../formats/go-quote.ts";
import {
  defaultLeafnodeOptions,
  type LeafnodeOptions,
  type LeafnodeUser,
} from "../options/leafnode-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { decodeTimeout, secretOf } from "./authorization.ts";
import { type BlockKey, type BlockKeys, field, readBlock, type Writable } from "./block-keys.ts";
import { decodeCompression } from "./compression.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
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
import { decodeTls } from "./tls.ts";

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

const advertise: BlockKey<LeafnodeOptions> = (reading, node) => {
  reading.advertise = stringOrNull(node);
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
const isolates: BlockKey<LeafnodeOptions> = (reading, node) => {
  reading.isolatesInterest = booleanOf(node);
};

const keys: BlockKeys<LeafnodeOptions> = {
  ...linkKeys,
  authorization: readLogin,
  remotes: (reading, node, diagnostics) => {
    reading.remotes = decodeRemotes(node, diagnostics);
  },
  reconnect,
  reconnect_delay: reconnect,
  reconnect_interval: reconnect,
  dial_timeout: (reading, node, diagnostics) => {
    reading.dialTimeoutMillis = durationOf(node, "dial_timeout", diagnostics);
  },
  tls: (reading, node, diagnostics) => {
    reading.tls = decodeTls(node, diagnostics);
  },
  advertise,
  leafnode_advertise: advertise,
  no_advertise: field("noAdvertise", booleanOf),
  min_version: minVersion,
  minimum_version: minVersion,
  compression: (reading, node, diagnostics) => {
    reading.compression =
      decodeCompression(node, "s2_auto", diagnostics) ?? defaultLeafnodeOptions.compression;
  },
  ping_interval: (reading, node, diagnostics) => {
    reading.pingIntervalMillis = durationOf(node, "ping_interval", diagnostics);
  },
  ping_max: field("pingMax", integerOf),
  isolate: isolates,
  isolate_leafnode_interest: isolates,
};

const user: BlockKey<LeafnodeUser> = (reading, node) => {
  reading.name = stringOrNull(node);
};
const password: BlockKey<LeafnodeUser> = (reading, node, diagnostics) => {
  reading.password = secretOf(node, "the user name alone is enough to log in", diagnostics);
};

const userKeys: BlockKeys<LeafnodeUser> = {
  user,
  username: user,
  pass: password,
  password,
  account: field("account", stringOrNull),
  proxy_required: (reading, node) => {
    if (booleanOf(node)) {
      reading.needsProxy = true;
    }
  },
};

const loginKeys: BlockKeys<Login> = {
  ...userKeys,
  nkey: (reading, node) => {
    reading.nkey = publicKeyOf(node, "user");
  },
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
export function readLeafnodes(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const reading: Writable<LeafnodeOptions> = { ...defaultLeafnodeOptions };
  readBlock(node, keys, reading, diagnostics);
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
  const reading: Writable<LeafnodeUser> = { ...emptyUser };
  readBlock(node, userKeys, reading, diagnostics);
  return reading;
}
