// Dials a leaf node's hub over WebSocket and presents the connection as an ordinary socket.

import type { LeafnodeRemote } from "../config/options/leafnode-options.ts";
import { hostAndPort } from "../formats/address.ts";
import type { Network } from "../ports/network.ts";
import type { Websockets } from "../ports/websocket.ts";
import { WebsocketSocket, websocketCloseCode } from "./websocket-socket.ts";

const leafnodePath = "leafnode";

export function websocketDialling(
  network: Pick<Network, "dial">,
  websockets: Websockets,
  { urls, compressesWebsocket, noMasking, firstInfoTimeoutMillis }: LeafnodeRemote,
  maxCompressedBytes: () => number,
): Pick<Network, "dial"> {
  return {
    dial: (address, open, fail) =>
      network.dial(
        address,
        (socket) => {
          const known = urls.find(
            ({ host, port }) => host === address.host && port === address.port,
          );
          const directory = known?.path === undefined ? "" : `/${known.path}`;
          const request = {
            host: hostAndPort(address),
            path: `${directory}/${leafnodePath}`,
            compresses: compressesWebsocket,
            isUnmasked: noMasking,
            maxCompressedBytes,
            timeoutMillis: Math.max(address.timeoutMillis, firstInfoTimeoutMillis),
          };
          return websockets.ask(
            socket,
            request,
            (wire) => {
              const opened = new WebsocketSocket(wire, false, websocketCloseCode);
              opened.tls = socket.tls ?? null;
              opened.answer(open);
              return opened;
            },
            fail,
          );
        },
        fail,
      ),
  };
}
