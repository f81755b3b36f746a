// Recovers a request that node:http rejects for non-ASCII bytes in its URL, which is how curl sends
// a query. The socket delivers no more input after the error, so the request must have no body.

import type { Socket } from "node:net";
import type { Duplex } from "node:stream";

const headEnd = "\r\n\r\n";
const bodyHeader = /\r\n(?:transfer-encoding:|content-length:(?! ?0\r))/i;

/**
 * Returns a connection that delivers the request with a percent-encoded URL, and sends the response
 * on the socket. Returns null unless the packet is exactly one such request.
 */
export function withEscapedUrl(packet: Buffer, socket: Socket): Duplex | null {
  const head = packet.toString("latin1");
  const line = head.slice(0, head.indexOf("\r\n"));
  const escaped = line.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  const isWhole = head.indexOf(headEnd) === head.length - headEnd.length;
  if (escaped === line || !isWhole || bodyHeader.test(head)) {
    return null;
  }
  const streams = process.getBuiltinModule("node:stream");
  const connection = new streams.Duplex({
    read: () => undefined,
    write: (chunk, _encoding, onWritten) => void socket.write(chunk, onWritten),
    final: () => void socket.end(() => socket.destroy()),
  });
  connection.once("close", () => socket.destroy());
  socket.once("close", () => connection.destroy());
  connection.push(`${escaped}\r\nConnection: close${head.slice(line.length)}`, "latin1");
  return Object.assign(connection, {
    remoteAddress: socket.remoteAddress,
    setTimeout: (millis: number) => socket.setTimeout(millis),
  });
}
