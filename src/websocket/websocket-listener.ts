// Opens the WebSocket listener, validates upgrade requests against the configuration, and passes
// accepted sockets to the handler for clients, leaf nodes or MQTT.

import { containedError } from "../base/input-guard.ts";
import { loggable } from "../base/loggable.ts";
import type { ConnectionOrigin } from "../broker/connection/connection-origin.ts";
import type { WebsocketOptions } from "../config/options/websocket-options.ts";
import type { Log } from "../ports/log.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { Timers } from "../ports/timers.ts";
import type {
  UpgradeRequest,
  UpgradeResponse,
  WebsocketListener,
  Websockets,
} from "../ports/websocket.ts";
import type { ListenerSecurity } from "../tls/listener-security.ts";
import { SecuredSocket } from "../tls/secured-socket.ts";
import { type UpgradeResult, validateUpgrade } from "./upgrade.ts";
import { WebsocketSocket, websocketCloseCode } from "./websocket-socket.ts";

/**
 * After reconnecting, a client sends its whole reconnect buffer (8 MiB by default) as one message.
 */
const minCompressedLimit = 32 * 1024 * 1024;
/**
 * The compressed message limit as a multiple of max_payload, because one message can contain
 * several protocol operations.
 */
const compressedPayloads = 2;
/**
 * nats-server has no default timeout, but a connection that never sends a request must not stay
 * open forever.
 */
const requestTimeoutMillis = 12_000;

const statusTexts: Readonly<Record<number, string>> = {
  400: "Bad Request",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  501: "Not Implemented",
};

export interface WebsocketListenerDeps {
  readonly websockets: Websockets;
  readonly log: Log;
  readonly timers: Timers;
  readonly options: WebsocketOptions;
  readonly security: ListenerSecurity;
  /** Returns the current max_payload. */
  readonly maxPayload: () => number;
  readonly accept: (socket: Socket, origin: ConnectionOrigin) => SocketHandlers;
  readonly acceptLeafnode: (socket: Socket) => SocketHandlers;
  /** Null if MQTT is not enabled. */
  readonly acceptMqtt: ((socket: Socket, origin: ConnectionOrigin) => SocketHandlers) | null;
}

/** Throws NetworkError if the address cannot be bound. */
export function openWebsocketListener(deps: WebsocketListenerDeps): WebsocketListener {
  const { websockets, options, maxPayload, security, timers, log } = deps;
  const failed = (from: string, reason: string): void =>
    log.error(`websocket: http: TLS handshake error from ${from}: ${reason}`);
  const securing = { security, timers, failed };
  return websockets.serve(
    {
      host: options.host,
      port: options.port,
      compresses: options.compression,
      maxCompressedBytes: () => Math.max(minCompressedLimit, maxPayload() * compressedPayloads),
      requestTimeoutMillis: Math.max(options.handshakeTimeoutMillis, 0) || requestTimeoutMillis,
      secure:
        options.tls === null
          ? null
          : (socket, accept) => new SecuredSocket(securing, socket, accept),
    },
    (request) => answerTo(request, deps),
  );
}

function validate(request: UpgradeRequest, deps: WebsocketListenerDeps): UpgradeResult {
  try {
    return validateUpgrade(request, deps.options, deps.acceptMqtt !== null);
  } catch (error) {
    return { kind: "refused", status: 400, reason: containedError(error) };
  }
}

function answerTo(request: UpgradeRequest, deps: WebsocketListenerDeps): UpgradeResponse {
  const result = validate(request, deps);
  if (result.kind === "refused") {
    const from = `${request.remoteAddress}:${request.remotePort}`;
    deps.log.error(`${from} - websocket handshake error: ${loggable(result.reason)}`);
    return {
      kind: "refused",
      status: result.status,
      headers: {
        "content-type": "text/plain; charset=utf-8",
        "x-content-type-options": "nosniff",
        "sec-websocket-version": "13",
      },
      body: `${statusTexts[result.status] ?? ""}\n`,
    };
  }
  const accept = (result.isMqtt ? deps.acceptMqtt : null) ?? deps.accept;
  return {
    kind: "accepted",
    headers:
      result.subprotocol !== null
        ? { ...deps.options.headers, "Sec-WebSocket-Protocol": result.subprotocol }
        : deps.options.headers,
    isUnmasked: result.isUnmasked,
    open: (wire) => {
      const socket = new WebsocketSocket(wire, result.isBrowser, websocketCloseCode);
      socket.tls = request.tls;
      socket.isBinaryOnly = result.isMqtt;
      socket.answer((opened) =>
        result.isLeafnode
          ? deps.acceptLeafnode(opened)
          : accept(opened, { ...result, tls: request.tls }),
      );
      return socket;
    },
  };
}
