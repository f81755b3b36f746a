// Decodes the top-level keys for the client listener, its TLS and trusted proxies, and the
// monitoring port.

import { decodeMlDsaNkey } from "../../formats/ml-dsa-nkey.ts";
import { decodePublicNkey } from "../../formats/nkey.ts";
import { clientPort } from "../flags.ts";
import { defaultOptions, type HttpLogin } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  readEntries,
} from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { entriesOf, itemsOf, portOf, stringOf } from "./expect.ts";
import { decodeListen } from "./listen.ts";
import { decodeOcspCache, refuseStapling } from "./ocsp.ts";
import { decodeTlsWithOptionalCertificate } from "./tls.ts";
import { wrongKind } from "./wrong-value.ts";

const host: BlockKey<Draft> = (draft, node) => {
  draft.client = { ...draft.client, host: stringOf(node) || defaultOptions.client.host };
};

const keys: BlockKeys<HttpLogin> = {
  ...aliases("user username", field("user", stringOf)),
  ...aliases("pass password", field("password", stringOf)),
};

interface Reading {
  readonly trusted: readonly string[];
}

interface Proxy {
  readonly key: string;
}

const proxyKeys: BlockKeys<Proxy> = aliases<BlockKey<Proxy>>("key public_key", (reading, node) => {
  const key = stringOf(node);
  const role = (decodePublicNkey(key) ?? decodeMlDsaNkey(key))?.role;
  if (role === undefined || role === "curve") {
    throw new WrongType(node, wrongKind(node, "a public nkey (U...)"));
  }
  reading.key = key;
});

const proxiesKeys: BlockKeys<Reading> = {
  trusted: (reading, node, diagnostics) => {
    const items = itemsOf(node, "a list of blocks with key");
    const found = items.map((item) => diagnostics.guard(() => proxyOf(item, diagnostics)));
    reading.trusted = found.filter((key) => key !== null);
  },
};

function monitorListen(port: "httpPort" | "httpsPort"): BlockKey<Draft> {
  return (draft, node, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      draft.httpHost = listen.host;
      draft[port] = listen.port;
    }
  };
}

export const networkKeys: BlockKeys<Draft> = {
  listen: (draft, node, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      draft.client = {
        host: listen.host || defaultOptions.client.host,
        port: clientPort(listen.port),
      };
    }
  },
  ...aliases("host net", host),
  port: (draft, node) => {
    draft.client = { ...draft.client, port: clientPort(portOf(node)) };
  },
  tls: (draft, node, diagnostics) => {
    draft.tls =
      node.content.kind === "null" ? null : decodeTlsWithOptionalCertificate(node, diagnostics);
  },
  ocsp: (_draft, node, diagnostics) => refuseStapling(node, diagnostics),
  ocsp_cache: (draft, node, diagnostics) => {
    draft.ocspCache = decodeOcspCache(node, diagnostics);
  },
  http: monitorListen("httpPort"),
  ...aliases("http_port monitor_port", field("httpPort", portOf)),
  https: monitorListen("httpsPort"),
  https_port: field("httpsPort", portOf),
  http_auth: (draft, node, diagnostics) => {
    draft.httpAuth = node.content.kind === "null" ? null : decodeHttpAuth(node, diagnostics);
  },
};

/**
 * Decodes the http_auth block, which sets the credentials for the monitoring port. Both the user
 * and the password must be non-empty, so that an empty variable cannot leave the port unprotected.
 */
function decodeHttpAuth(node: ConfigNode, diagnostics: Diagnostics): HttpLogin | null {
  const login = readBlock(node, keys, { user: "", password: "" }, diagnostics);
  if (login.user === "" || login.password === "") {
    diagnostics.error(node, "http_auth needs a user and a password");
  }
  return login;
}

/**
 * Decodes the proxies block, which lists the public keys whose signature proves that a client came
 * through a trusted proxy.
 */
export function readProxies(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  draft.trustedProxies = readBlock(node, proxiesKeys, { trusted: [] }, diagnostics).trusted;
}

function proxyOf(node: ConfigNode, diagnostics: Diagnostics): string | null {
  const reading = { key: "" };
  readEntries(entriesOf(node, "a block with key"), proxyKeys, reading, diagnostics);
  return reading.key === "" ? null : reading.key;
}
