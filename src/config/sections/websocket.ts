// Decodes the websocket block: the listener, the allowed origins and the authentication of WebSocket clients.

import { defaultOptions } from "../options/options.ts";
import { defaultWebsocketOptions, type WebsocketOptions } from "../options/websocket-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  readEntries,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import {
  booleanOf,
  durationOf,
  entriesOf,
  portOf,
  secondsOf,
  stringOf,
  stringOrNull,
  stringsOf,
  textsOf,
} from "./expect.ts";
import { decodeListen } from "./listen.ts";
import { decodeTls } from "./tls.ts";

/** While the block is decoded, the port is kept as written: 0 means none and -1 any free port. */
type Reading = Writable<WebsocketOptions>;

type WebsocketKey = BlockKey<WebsocketOptions>;

const origins: WebsocketKey = field("allowedOrigins", stringsOf);
const compression: WebsocketKey = field("compression", booleanOf);
const host: WebsocketKey = field("host", stringOf);
const authorization: WebsocketKey = (reading, node, diagnostics) => {
  readEntries(entriesOf(node), loginKeys, reading, diagnostics);
};

const readers: BlockKeys<WebsocketOptions> = {
  listen: (reading, node, diagnostics) => {
    const listen = decodeListen(node, diagnostics);
    if (listen !== null) {
      reading.host = listen.host;
      reading.port = listen.port;
    }
  },
  port: field("port", portOf),
  host,
  net: host,
  advertise: field("advertise", stringOrNull),
  no_tls: field("noTls", booleanOf),
  tls: (reading, node, diagnostics) => {
    reading.tls = decodeTls(node, diagnostics);
  },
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
  authorization,
  authentication: authorization,
  jwt_cookie: field("jwtCookie", stringOrNull),
  user_cookie: field("userCookie", stringOrNull),
  pass_cookie: field("passwordCookie", stringOrNull),
  token_cookie: field("tokenCookie", stringOrNull),
  no_auth_user: field("noAuthUser", stringOrNull),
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
  draft.websocket =
    options.port === 0
      ? null
      : {
          ...options,
          host: options.host || defaultOptions.client.host,
          port: options.port === -1 ? 0 : options.port,
        };
}

const loginKeys: BlockKeys<WebsocketOptions> = {
  ...aliases<WebsocketKey>("user username", (reading, node) => {
    reading.user = stringOrNull(node);
  }),
  ...aliases<WebsocketKey>("pass password", (reading, node) => {
    reading.password = stringOrNull(node);
  }),
  token: field("token", stringOrNull),
  timeout: field("authTimeoutMillis", authTimeoutOf),
};

/** As in nats-server, a value that is not a number counts as one second. */
function authTimeoutOf({ content }: ConfigNode): number {
  return content.kind === "integer" || content.kind === "float"
    ? Number(content.value) * 1000
    : 1000;
}
