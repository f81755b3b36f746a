// Feeds a hub's first bytes to the connection one line at a time, until its first INFO has been read. That INFO may start a TLS
// handshake, and plaintext that follows it must never reach the parser, not even as the beginning of a line.

import type { SocketHandlers } from "../../ports/network.ts";

const lineFeed = 0x0a;

export interface GatedSession {
  readonly phase: "awaiting-info" | "handshake" | "open";
  /** Closes the connection. */
  rejectPlaintext(): void;
}

export function gateFirstInfo(connection: SocketHandlers, session: GatedSession): SocketHandlers {
  return {
    data: (chunk) => {
      let start = 0;
      while (session.phase === "awaiting-info" && start < chunk.length) {
        const end = chunk.indexOf(lineFeed, start) + 1 || chunk.length;
        // A copy, because the connection may release the memory of a chunk.
        connection.data(chunk.slice(start, end));
        start = end;
      }
      if (start === chunk.length) {
        return;
      }
      if (session.phase === "handshake") {
        session.rejectPlaintext();
      } else {
        connection.data(start === 0 ? chunk : chunk.slice(start));
      }
    },
    drain: () => connection.drain(),
    close: (error) => connection.close(error),
  };
}
