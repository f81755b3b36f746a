// Decodes the keys that the websocket and mqtt blocks share: the address, TLS and the
// authentication of their clients.

import type { ClientListenerOptions } from "../options/listen-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKeys, field, readEntries, section } from "./block-keys.ts";
import { entriesOf, portOf, stringOf, stringOrNull } from "./expect.ts";
import { listenOf } from "./links.ts";
import { decodeListen } from "./listen.ts";
import { decodeTls } from "./tls.ts";

const loginKeys: BlockKeys<ClientListenerOptions> = {
  ...aliases("user username", field("user", stringOrNull)),
  ...aliases("pass password", field("password", stringOrNull)),
  token: field("token", stringOrNull),
  timeout: field("authTimeoutMillis", authTimeoutOf),
};

/** As in nats-server, a value that is not a number counts as one second. */
function authTimeoutOf({ content }: ConfigNode): number {
  return content.kind === "integer" || content.kind === "float"
    ? Number(content.value) * 1000
    : 1000;
}

/** While a block is decoded, the port is kept as written: 0 means none and -1 any free port. */
export const listenerKeys: BlockKeys<ClientListenerOptions> = {
  listen: (reading, node, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      reading.host = listen.host;
      reading.port = listen.port;
    }
  },
  port: field("port", portOf),
  ...aliases("host net", field("host", stringOf)),
  tls: section("tls", decodeTls),
  ...aliases("authorization authentication", (reading, node, diagnostics) => {
    readEntries(entriesOf(node), loginKeys, reading, diagnostics);
  }),
  no_auth_user: field("noAuthUser", stringOrNull),
};

/** Completes the address of a decoded block. Returns null if it has no port. */
export function listening<Block extends ClientListenerOptions>(options: Block): Block | null {
  const listen = listenOf(options);
  return listen && { ...options, ...listen };
}
