// The hubs of the leafnodes block: where each is, which account meets it here, and how it is spoken to.

import { parseOrigin } from "../../base/http-origin.ts";
import { booleanOf, durationOf, entriesOf, itemsOf, stringOf, stringOrNull } from "../expect.ts";
import type { Findings } from "../findings.ts";
import {
  defaultLeafnodePort,
  defaultLeafnodeRemote,
  type LeafnodeProxy,
  type LeafnodeRemote,
} from "../leafnode-options.ts";
import type { LinkUrl } from "../link-options.ts";
import { isUserSeed } from "../public-key.ts";
import { remoteIdentity, remoteName, shownUrls } from "../remote-name.ts";
import { type ConfigNode, placeOf } from "../tree.ts";
import { type BlockKey, type BlockKeys, field, readBlock, type Writable } from "./block-keys.ts";
import { decodeCompression } from "./compression.ts";
import { decodeUrls } from "./links.ts";
import { decodeSubjects } from "./permissions.ts";
import { decodeLinkTls } from "./tls.ts";

const noUrl = 'an entry of "remotes" needs a url';
const twoLogins = "Remote leafnode can not have both creds and nkey defined";

type RemoteKey = BlockKey<LeafnodeRemote>;

const urls: RemoteKey = (reading, node, findings) => {
  const items = node.content.kind === "array" ? node.content.items : [node];
  if (items.length === 0) {
    findings.error(node, noUrl);
  }
  reading.urls = decodeUrls(items, "leafnode", defaultLeafnodePort, findings);
};
const account: RemoteKey = field("account", stringOrNull);
const credentials: RemoteKey = (reading, node, findings) => {
  reading.credentialsFile = stringOrNull(node);
  if (reading.nkey !== null) {
    findings.error(node, twoLogins);
  }
};
const seed: RemoteKey = (reading, node, findings) => {
  const text = stringOf(node);
  if (!isUserSeed(text)) {
    findings.wrongKind(node, "a user seed (SU...)");
  } else if (reading.credentialsFile !== null) {
    findings.error(node, twoLogins);
  }
  reading.nkey = text;
};
const denyImports: RemoteKey = (reading, node, findings) => {
  reading.denyImports = decodeSubjects(node, false, findings);
};
const denyExports: RemoteKey = (reading, node, findings) => {
  reading.denyExports = decodeSubjects(node, false, findings);
};
const migrates: RemoteKey = (reading, node, findings) => {
  if (node.content.kind !== "map") {
    reading.migratesLeaders = booleanOf(node);
    return;
  }
  reading.migratesLeaders = true;
  readBlock(node, migrationKeys, reading, findings);
};

const migrationKeys: BlockKeys<LeafnodeRemote> = {
  leader_migrate_delay: (reading, node, findings) => {
    reading.migrateDelayMillis = durationOf(node, "leader_migrate_delay", findings);
  },
};

const keys: BlockKeys<LeafnodeRemote> = {
  url: urls,
  urls,
  no_randomize: field("noRandomize", booleanOf),
  dont_randomize: field("noRandomize", booleanOf),
  account,
  local: account,
  creds: credentials,
  credentials,
  nkey: seed,
  seed,
  tls: (reading, node, findings) => {
    reading.tls = decodeLinkTls(node, "dialled", findings)?.tls ?? null;
  },
  hub: field("isHub", booleanOf),
  deny_import: denyImports,
  deny_imports: denyImports,
  deny_export: denyExports,
  deny_exports: denyExports,
  ws_compress: field("compressesWebsocket", booleanOf),
  ws_compression: field("compressesWebsocket", booleanOf),
  websocket_compress: field("compressesWebsocket", booleanOf),
  websocket_compression: field("compressesWebsocket", booleanOf),
  ws_no_masking: field("noMasking", booleanOf),
  websocket_no_masking: field("noMasking", booleanOf),
  jetstream_cluster_migrate: migrates,
  js_cluster_migrate: migrates,
  isolate: field("isLocalIsolated", booleanOf),
  isolate_leafnode_interest: field("isLocalIsolated", booleanOf),
  request_isolation: field("requestsIsolation", booleanOf),
  compression: (reading, node, findings) => {
    reading.compression =
      decodeCompression(node, "s2_auto", findings) ?? defaultLeafnodeRemote.compression;
  },
  first_info_timeout: (reading, node, findings) => {
    reading.firstInfoTimeoutMillis = durationOf(node, "first_info_timeout", findings);
  },
  dial_timeout: (reading, node, findings) => {
    reading.dialTimeoutMillis = durationOf(node, "dial_timeout", findings);
  },
  disabled: field("isDisabled", booleanOf),
  proxy: (reading, node, findings) => {
    const proxy: Writable<LeafnodeProxy> = { url: "", user: "", password: "", timeoutMillis: 0 };
    readBlock(node, proxyKeys, proxy, findings);
    reading.proxy = proxy.url === "" ? null : proxy;
  },
  ignore_discovered_servers: field("ignoresDiscovered", booleanOf),
};

const proxyKeys: BlockKeys<LeafnodeProxy> = {
  url: field("url", stringOf),
  username: field("user", stringOf),
  password: field("password", stringOf),
  timeout: (reading, node, findings) => {
    reading.timeoutMillis = durationOf(node, "proxy timeout", findings);
  },
};

export function decodeRemotes(node: ConfigNode, findings: Findings): readonly LeafnodeRemote[] {
  const known = new Set<string>();
  return itemsOf(node, "a list of remotes").flatMap(
    (item) => findings.guard(() => remoteOf(item, known, findings)) ?? [],
  );
}

/** Null with an error found when it cannot be used. */
function remoteOf(node: ConfigNode, known: Set<string>, findings: Findings): LeafnodeRemote | null {
  const entries = entriesOf(node, "a block with url and account");
  const remote: Writable<LeafnodeRemote> = { ...defaultLeafnodeRemote };
  readBlock(node, keys, remote, findings);
  const identity = remoteIdentity(remote);
  const isKnown = known.has(identity);
  known.add(identity);
  if (!entries.some(({ key }) => /^urls?$/i.test(key))) {
    findings.error(node, noUrl);
  } else if (isMixed(remote.urls)) {
    findings.error(
      node,
      `remote leaf node configuration cannot have a mix of websocket and non-websocket urls: ${shownUrls(remote.urls)}`,
    );
  } else if (isKnown) {
    findings.error(node, `duplicate remote ${remoteName(remote)}`);
  }
  const proxy = entries.find(({ key }) => key.toLowerCase() === "proxy");
  if (proxy !== undefined) {
    checkProxy(remote, proxy, findings);
  }
  return remote;
}

function checkProxy(remote: LeafnodeRemote, node: ConfigNode, findings: Findings): void {
  const fault = proxyFault(remote);
  if (fault !== null) {
    findings.error(node, fault);
  } else if (remote.proxy !== null && !remote.urls.some(isWebsocket)) {
    findings.warning(
      `${placeOf(node)}: proxy configuration will be ignored: it applies only to WebSocket URLs (ws://, wss://)`,
    );
  }
}

function isMixed(all: readonly LinkUrl[]): boolean {
  return all.some(isWebsocket) && !all.every(isWebsocket);
}

function proxyFault({ proxy, urls: all, tls }: LeafnodeRemote): string | null {
  if (proxy === null) {
    return null;
  }
  const origin = parseOrigin(proxy.url);
  if (!origin.ok || origin.value.host === "") {
    return "proxy URL takes the form http://host:port";
  }
  const { scheme } = origin.value;
  if (scheme !== "http" && scheme !== "https") {
    return `proxy URL scheme must be http or https, got: ${scheme}`;
  }
  if (scheme === "https") {
    // It would be told in clear who comes.
    return "HTTPS proxies are not supported yet";
  }
  if (proxy.timeoutMillis < 0) {
    return "proxy timeout must be >= 0";
  }
  if ((proxy.user === "") !== (proxy.password === "")) {
    return "proxy username and password must both be specified or both be empty";
  }
  return tls === null && all.some((url) => url.scheme === "wss")
    ? "proxy is configured but a remote URL requires TLS and no TLS configuration is provided"
    : null;
}

function isWebsocket({ scheme }: LinkUrl): boolean {
  return scheme === "ws" || scheme === "wss";
}
