// Measures the memory of an idle TLS connection. bench/costs measures the CPU time of handshakes
// and messages.

import { certificateFiles as files, serverFiles } from "../../test/support/certificate-files.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import type { ScaleRow } from "./scale-rows.ts";

/** Garbage collectors release memory when the process is idle. */
const restMillis = 6000;

/** Resolves when the server has replied to the first PING. */
async function connected(port: number): Promise<Bun.Socket> {
  const ready = Promise.withResolvers<Bun.Socket>();
  let received = "";
  await Bun.connect({
    hostname: "127.0.0.1",
    port,
    tls: { rejectUnauthorized: false },
    socket: {
      data: (socket, chunk) => {
        if (received === "") {
          socket.write('CONNECT {"verbose":false,"pedantic":false}\r\nPING\r\n');
        }
        received += chunk.toString();
        if (received.includes("PONG\r\n")) {
          ready.resolve(socket);
        }
      },
      error: (_, error) => ready.reject(error),
    },
  });
  return await ready.promise;
}

export function tlsRows(scale: number): readonly ScaleRow[] {
  const count = Math.round(1000 * scale);
  const config = `tls { ${serverFiles}, timeout: 30, handshake_first: true }`;
  const measure: ScaleRow["measure"] = async (command) => {
    await using server = await ServerProcess.start({ command, files, config });
    const before = server.memoryBytes();
    using sockets = new DisposableStack();
    for (let at = 0; at < count; at++) {
      sockets.use(await connected(server.port));
    }
    await Bun.sleep(restMillis);
    return { "bytes each": (server.memoryBytes() - before) / count };
  };
  return [{ name: "idle TLS connections", measure }];
}
