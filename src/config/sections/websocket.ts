// Decodes the websocket block: the listener, the allowed origins and the authentication of WebSocket clients.

import { defaultWebsocketOptions, type WebsocketOptions } from "../options/websocket-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKey, type BlockKeys, field, readBlock, type Writable } from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { booleanOf, durationOf, secondsOf, stringOrNull, stringsOf, textsOf } from "./expect.ts";

/** While the block is decoded, the port is kept as written: 0 means none and -1 any free port. */
type Reading = Writable<WebsocketOptions>;

type WebsocketKey = BlockKey<WebsocketOptions>;

const origins: WebsocketKey = field("allowedOrigins", stringsOf);
const compression: WebsocketKey = field("compression", booleanOf);
const readers: BlockKeys<WebsocketOptions> = {
  ...listenerKeys,
  advertise: field("advertise", stringOrNull),
  no_tls: field("noTls", booleanOf),
  same_origin: field("sameOrigin", booleanOf),
  allowed_origins: origins,
  allowed_origin: origins,
  allow_origins: origins,
  allow_origin: origins,
  origins,
  origin: origins,
  handshake_timeout: (reading, node) => {
    reading.handshakeTimeoutMillis = secondsOf(node) * 1000;
  },
  compress: compression,
  compression,
  jwt_cookie: field("jwtCookie", stringOrNull),
  user_cookie: field("userCookie", stringOrNull),
  pass_cookie: field("passwordCookie", stringOrNull),
  token_cookie: field("tokenCookie", stringOrNull),
  headers: (reading, node, diagnostics) => {
    reading.headers = textsOf(node, diagnostics);
  },
  ping_interval: (reading, node, diagnostics) => {
    reading.pingIntervalMillis = durationOf(node, "ping_interval", diagnostics);
  },
};

/** As in nats-server, there is no listener without a port, regardless of the other keys. */
export function readWebsocket(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const options: Reading = { ...defaultWebsocketOptions };
  readBlock(node, readers, options, diagnostics);
  draft.websocket = listening(options);
}
