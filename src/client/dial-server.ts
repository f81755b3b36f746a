// Connects a ClientConnection to a server over TCP, with TLS if either side wants it.

import { concatBytes, utf8Text } from "../base/bytes.ts";
import { parseJsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { ClientConnection } from "./client-connection.ts";

const timeoutMillis = 5000;
const maxInfoBytes: number = 1024 * 1024;
const lineFeed = 0x0a;
const ignored: SocketHandlers = {
  data: () => undefined,
  drain: () => undefined,
  close: () => undefined,
};

export interface DialTarget {
  readonly host: string;
  readonly port: number;
  readonly tls: TlsSettings;
  /**
   * "first" performs the handshake before INFO. "optional" uses TLS only if the server requires it.
   */
  readonly tlsMode: "optional" | "required" | "first";
}

type Deps = Pick<Host, "network" | "tls" | "timers" | "random">;

/**
 * Resolves when the server's INFO has arrived and any TLS handshake is complete. Rejects with the
 * reason otherwise.
 */
export function dialServer(deps: Deps, target: DialTarget): Promise<ClientConnection> {
  const { promise, resolve, reject } = Promise.withResolvers<ClientConnection>();
  const timer = deps.timers.after(2 * timeoutMillis, () =>
    reject(new Error("the server sent no INFO")),
  );
  const start = (socket: Socket, info: Uint8Array): SocketHandlers => {
    const { client, handlers } = attach(deps, socket);
    handlers.data(info);
    resolve(client);
    return handlers;
  };
  const secure = (socket: Socket, next: (secured: Socket) => SocketHandlers): SocketHandlers => {
    const { tls: settings, host: serverName } = target;
    const handshake = {
      side: "client",
      settings,
      serverName,
      received: null,
      timeoutMillis,
    } as const;
    deps.tls.secure(socket, handshake, next, reject);
    return ignored;
  };
  const greet = (socket: Socket): SocketHandlers =>
    readInfo(reject, (info, requiresTls) => {
      if (target.tlsMode !== "first" && (requiresTls || target.tlsMode === "required")) {
        secure(socket, (secured) => start(secured, info));
      } else {
        socket.redirect(start(socket, info));
      }
    });
  deps.network.dial(
    { host: target.host, port: target.port, timeoutMillis },
    (socket) => (target.tlsMode === "first" ? secure(socket, greet) : greet(socket)),
    reject,
  );
  return promise.finally(() => timer[Symbol.dispose]());
}

function readInfo(
  fail: (error: Error) => void,
  onInfo: (bytes: Uint8Array, requiresTls: boolean) => void,
): SocketHandlers {
  let received: Uint8Array = new Uint8Array(0);
  return {
    ...ignored,
    close: (error) => fail(error ?? new Error("the server closed the connection")),
    data: (chunk) => {
      received = concatBytes([received, chunk]);
      const end = received.indexOf(lineFeed);
      if (end < 0 && received.length < maxInfoBytes) {
        return;
      }
      const info = parseJsonObject(utf8Text(received.subarray("INFO ".length, Math.max(0, end))));
      if (info.ok) {
        onInfo(received, info.value["tls_required"] === true);
      } else {
        fail(new Error("this is not the client port of a NATS server"));
      }
    },
  };
}

/** The unsent bytes are bounded by the client's limit on pending requests. */
function attach(
  deps: Deps,
  socket: Socket,
): { readonly client: ClientConnection; readonly handlers: SocketHandlers } {
  const unsent: Uint8Array[] = [];
  const drain = (): void => {
    for (let bytes = unsent.shift(); bytes !== undefined; bytes = unsent.shift()) {
      const written = socket.write(bytes, 0, bytes.length);
      if (written >= 0 && written < bytes.length) {
        unsent.unshift(bytes.subarray(written));
        return;
      }
    }
  };
  let handlers = ignored;
  const client = new ClientConnection(
    deps,
    (own) => {
      handlers = { ...own, drain };
      return {
        send: (bytes) => {
          unsent.push(bytes);
          drain();
        },
        end: () => socket.end(),
      };
    },
    () => undefined,
  );
  return { client, handlers };
}
