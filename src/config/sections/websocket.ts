// Decodes the websocket block: the listener, the allowed origins and the authentication of
// WebSocket clients.

import { defaultWebsocketOptions, type WebsocketOptions } from "../options/websocket-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKeys, duration, field, readBlock, section } from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, noteHost } from "./draft.ts";
import { booleanOf, secondsOf, stringOrNull, stringsOf, textsOf } from "./expect.ts";

const readers: BlockKeys<WebsocketOptions> = {
  ...listenerKeys,
  advertise: field("advertise", stringOrNull),
  no_tls: field("noTls", booleanOf),
  same_origin: field("sameOrigin", booleanOf),
  ...aliases(
    "allowed_origins allowed_origin allow_origins allow_origin origins origin",
    field("allowedOrigins", stringsOf),
  ),
  handshake_timeout: field("handshakeTimeoutMillis", (node) => secondsOf(node) * 1000),
  ...aliases("compress compression", field("compression", booleanOf)),
  jwt_cookie: field("jwtCookie", stringOrNull),
  user_cookie: field("userCookie", stringOrNull),
  pass_cookie: field("passwordCookie", stringOrNull),
  token_cookie: field("tokenCookie", stringOrNull),
  headers: section("headers", textsOf),
  ping_interval: duration("pingIntervalMillis", "ping_interval"),
};

/** As in nats-server, there is no listener without a port, regardless of the other keys. */
export function readWebsocket(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const options = readBlock(node, readers, { ...defaultWebsocketOptions }, diagnostics);
  noteHost(draft, "websocket", options.host);
  draft.websocket = listening(options);
}
