// The leafnodes block: where leaf nodes come in and who they are, and the hubs that this server is a leaf node of.

import {
  booleanOf,
  durationOf,
  entriesOf,
  integerOf,
  itemsOf,
  publicKeyOf,
  stringOf,
  stringOrNull,
} from "../expect.ts";
import type { Findings } from "../findings.ts";
import {
  defaultLeafnodeOptions,
  type LeafnodeOptions,
  type LeafnodeUser,
} from "../leafnode-options.ts";
import { quote } from "../quote.ts";
import type { ConfigNode } from "../tree.ts";
import { decodeTimeout, secretOf } from "./authorization.ts";
import { type BlockKey, type BlockKeys, field, readBlock, type Writable } from "./block-keys.ts";
import { decodeCompression } from "./compression.ts";
import type { Draft } from "./draft.ts";
import { decodeRemotes } from "./leafnode-remotes.ts";
import { linkKeys, listenOf } from "./links.ts";
import { decodeTls } from "./tls.ts";

interface Login extends LeafnodeUser {
  readonly users: readonly LeafnodeUser[];
  readonly timeoutMillis: number;
}

const versionForm = /^v?([0-9]+)\.([0-9]+)\.[0-9]+(?:[-+].*)?$/;

const nobody: LeafnodeUser = {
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
const reconnect: BlockKey<LeafnodeOptions> = (reading, node, findings) => {
  reading.reconnectMillis =
    durationOf(node, "reconnect", findings) || defaultLeafnodeOptions.reconnectMillis;
};
const minVersion: BlockKey<LeafnodeOptions> = (reading, node, findings) => {
  reading.minVersion = stringOf(node);
  const parts = versionForm.exec(reading.minVersion);
  const [major = 0, minor = 0] = parts?.slice(1).map(Number) ?? [];
  if (parts === null) {
    findings.wrongValue(node, 'a version like "2.10.0"');
  } else if (major < 2 || (major === 2 && minor < 8)) {
    findings.error(node, "the minimum version should be at least 2.8.0");
  }
};
const isolates: BlockKey<LeafnodeOptions> = (reading, node) => {
  reading.isolatesInterest = booleanOf(node);
};

const keys: BlockKeys<LeafnodeOptions> = {
  ...linkKeys,
  authorization: readLogin,
  remotes: (reading, node, findings) => {
    reading.remotes = decodeRemotes(node, findings);
  },
  reconnect,
  reconnect_delay: reconnect,
  reconnect_interval: reconnect,
  dial_timeout: (reading, node, findings) => {
    reading.dialTimeoutMillis = durationOf(node, "dial_timeout", findings);
  },
  tls: (reading, node, findings) => {
    reading.tls = decodeTls(node, findings);
  },
  advertise,
  leafnode_advertise: advertise,
  no_advertise: field("noAdvertise", booleanOf),
  min_version: minVersion,
  minimum_version: minVersion,
  compression: (reading, node, findings) => {
    reading.compression =
      decodeCompression(node, "s2_auto", findings) ?? defaultLeafnodeOptions.compression;
  },
  ping_interval: (reading, node, findings) => {
    reading.pingIntervalMillis = durationOf(node, "ping_interval", findings);
  },
  ping_max: field("pingMax", integerOf),
  isolate: isolates,
  isolate_leafnode_interest: isolates,
};

const user: BlockKey<LeafnodeUser> = (reading, node) => {
  reading.name = stringOrNull(node);
};
const password: BlockKey<LeafnodeUser> = (reading, node, findings) => {
  reading.password = secretOf(node, "the user name alone is enough to log in", findings);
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
  timeout: (reading, node, findings) => {
    reading.timeoutMillis = decodeTimeout(node, node.key, findings);
  },
  users: (reading, node, findings) => {
    const users = itemsOf(node, "a list of users").map((item) =>
      findings.guard(() => userOf(item, findings)),
    );
    reading.users = users.filter((found) => found !== null);
  },
};

/** Without a port nothing listens; the hubs are dialled all the same. */
export function readLeafnodes(node: ConfigNode, draft: Draft, findings: Findings): void {
  const reading: Writable<LeafnodeOptions> = { ...defaultLeafnodeOptions };
  readBlock(node, keys, reading, findings);
  const listen = listenOf(reading.listen);
  draft.leafnodes = listen === null && reading.remotes.length === 0 ? null : { ...reading, listen };
}

function readLogin(reading: Writable<LeafnodeOptions>, node: ConfigNode, findings: Findings): void {
  const login: Writable<Login> = { ...nobody, users: [], timeoutMillis: 0 };
  readBlock(node, loginKeys, login, findings);
  const { users, timeoutMillis, ...single } = login;
  const isSingle = single.name !== null || single.nkey !== null;
  const fault = loginFault(login);
  if (fault !== null) {
    findings.error(node, fault);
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

function loginFault({ name, nkey, users }: Login): string | null {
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
    : `duplicate user ${quote(twice)} detected in leafnode authorization`;
}

function userOf(node: ConfigNode, findings: Findings): LeafnodeUser {
  entriesOf(node, "a block with user, password and account");
  const reading: Writable<LeafnodeUser> = { ...nobody };
  readBlock(node, userKeys, reading, findings);
  return reading;
}
