// Implements the WebSocket port for simulated machines. The upgrade is one line in each direction,
// and the bytes that follow have no framing.

import { NetworkError } from "../../../src/base/server-error.ts";
import type { Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";
import type { Websockets, Wire, WireHandlers } from "../../../src/ports/websocket.ts";
import { writeText } from "./simulated-tls.ts";

const headers: Readonly<Record<string, string>> = {
  host: "server",
  upgrade: "websocket",
  connection: "Upgrade",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
  "sec-websocket-version": "13",
};

export function simulatedWebsockets(network: Network): Websockets {
  return {
    ask: (socket, { path }, open, fail) => {
      writeText(socket, `GET ${path}\n`);
      return afterLine(
        socket,
        (line) => (line === "101" ? open : null),
        () => fail(new NetworkError("EPROTO", "no upgrade")),
      );
    },
    serve: ({ secure, ...address }, validate) => {
      const accept = (socket: Socket, tls: TlsSession | null): SocketHandlers =>
        afterLine(
          socket,
          (line) => {
            const [method = "", path = ""] = line.split(" ");
            const { remoteAddress, remotePort } = socket;
            const header = (name: string): string | null => headers[name.toLowerCase()] ?? null;
            const response = validate({ method, path, remoteAddress, remotePort, tls, header });
            writeText(socket, response.kind === "accepted" ? "101\n" : `${response.status}\n`);
            return response.kind === "accepted" ? response.open : null;
          },
          () => undefined,
        );
      return network.listen(address, (socket) => secure?.(socket, accept) ?? accept(socket, null));
    },
  };
}

/** `onLine` returns null to close the connection. */
function afterLine(
  socket: Socket,
  onLine: (line: string) => ((wire: Wire) => WireHandlers) | null,
  onFailed: () => void,
): SocketHandlers {
  let handlers: WireHandlers | null = null;
  return {
    data: (chunk) => {
      const start = handlers === null ? chunk.indexOf(0x0a) + 1 : 0;
      handlers ??=
        onLine(Buffer.from(chunk.subarray(0, start)).toString().trim())?.(wireOf(socket)) ?? null;
      if (handlers === null) {
        socket.end();
      } else if (start < chunk.length) {
        handlers.message(chunk.slice(start));
      }
    },
    drain: () => handlers?.drain(),
    close: (error) => (handlers === null ? onFailed() : handlers.close(error)),
  };
}

function wireOf(socket: Socket): Wire {
  const { remoteAddress, remotePort, localAddress, localPort } = socket;
  return {
    remoteAddress,
    remotePort,
    localAddress,
    localPort,
    bufferedBytes: 0,
    send: (bytes) => void socket.write(bytes, 0, bytes.length),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    close: () => socket.end(),
    terminate: () => socket.terminate(),
  };
}
