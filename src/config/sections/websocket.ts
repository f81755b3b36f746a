// Decodes the websocket block: the listener, the allowed origins and the authentication of
// WebSocket clients.

import {
  defaultWebsocketOptions,
  type WebsocketOptions,
  websocketKeys,
} from "../options/websocket-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, decodersOf, readBlock } from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, noteHost } from "./draft.ts";

const readers: BlockKeys<WebsocketOptions> = { ...listenerKeys, ...decodersOf(websocketKeys) };

/** As in nats-server, there is no listener without a port, regardless of the other keys. */
export function readWebsocket(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const options = readBlock(node, readers, { ...defaultWebsocketOptions }, diagnostics);
  noteHost(draft, "websocket", options.host);
  draft.websocket = listening(options);
}
