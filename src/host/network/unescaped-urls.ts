// Recovers a request that node:http rejects for non-ASCII bytes in its URL, which curl, Go and Java
// send. The socket becomes a tunnel to a second node:http server, which receives the same bytes
// with a percent-encoded request line. The connection ends with that request.

import type { Server } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";

const lineFeed = 0x0a;
const unescapedRequestLine = /^[A-Z]+ [!-~]*[\x80-\xff]/;

/**
 * Passes the request that begins with `packet` to `server`, which must be new and not listening.
 * Returns false if the packet begins with anything else.
 */
export function serveWithEscapedUrl(packet: Buffer, socket: Socket, server: Server): boolean {
  if (!(unescapedRequestLine.test(packet.toString("latin1")) && beginTunnel(socket))) {
    return false;
  }
  const connection = escapingConnection(packet, socket);
  server.prependOnceListener("request", (incoming, outgoing) => {
    outgoing.setHeader("connection", "close");
    // Bun resumes such a connection when the body is read, but never pauses it.
    connection.on("data", () => {
      if (incoming.readableLength >= incoming.readableHighWaterMark) {
        connection.pause();
      }
    });
  });
  server.emit("connection", connection);
  return true;
}

/** Finds a private member of the runtime's object by the description of its symbol. */
function keyOf(owner: object, name: string): symbol | string {
  const symbols = [owner, Object.getPrototypeOf(owner)].flatMap(Object.getOwnPropertySymbols);
  return symbols.find(({ description }) => description === name) ?? name;
}

/**
 * Takes the socket away from Bun's parser and its timer, as Bun does for a CONNECT request. No
 * public API does that after a parse error, so the result is false if another version of Bun lacks
 * these members.
 */
function beginTunnel(socket: Socket): boolean {
  const handleKey = keyOf(socket, "handle");
  if (!Reflect.get(socket, handleKey)?.leaveHttp?.(true)) {
    return false;
  }
  Reflect.set(socket, handleKey, undefined);
  Reflect.set(socket, keyOf(socket, "kSharesWrites"), false);
  // The handle reports no close any more, so the server would keep the socket forever.
  const server = Object(Reflect.get(socket, "server"));
  server[keyOf(server, "http.server.trackedConnections")]?.delete(socket);
  return true;
}

function escapingConnection(packet: Buffer, socket: Socket): Duplex {
  const streams = process.getBuiltinModule("node:stream");
  const connection = new streams.Duplex({
    read: () => void socket.resume(),
    write: (chunk, _encoding, onWritten) => void socket.write(chunk, onWritten),
    final: () => socket.destroySoon(),
  });
  let isInRequestLine = true;
  const forward = (chunk: Buffer): void => {
    const bytes = isInRequestLine ? withEscapedLine(chunk) : chunk;
    isInRequestLine &&= !chunk.includes(lineFeed);
    if (!connection.push(bytes)) {
      socket.pause();
    }
  };
  connection.once("close", () => socket.destroy());
  socket.once("close", () => connection.destroy());
  socket.once("end", () => socket.destroy());
  socket.on("data", forward);
  forward(packet);
  return Object.assign(connection, {
    remoteAddress: socket.remoteAddress,
    setTimeout: (millis: number) => socket.setTimeout(millis),
  });
}

/** `chunk` begins within the request line. */
function withEscapedLine(chunk: Buffer): Buffer {
  const end = chunk.indexOf(lineFeed) + 1 || chunk.length;
  const line = chunk
    .toString("latin1", 0, end)
    .replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`)
    .replace("\n", "\nConnection: close\r\n");
  return Buffer.concat([Buffer.from(line), chunk.subarray(end)]);
}
