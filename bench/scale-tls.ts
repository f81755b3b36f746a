// Measures the cost of TLS: the server's CPU time per message and per handshake, and the memory of an idle connection. It reports
// no rates, because the clients may be slower than the server.

import { certificateFiles as files, serverFiles } from "../test/support/certificate-files.ts";
import { ServerProcess } from "../test/support/server-process.ts";
import type { Figures } from "./harness.ts";
import { processMicros } from "./processes.ts";
import type { ScaleRow } from "./scale-rows.ts";

type Measure = (server: ServerProcess) => Promise<Figures>;

const batchBytes = 65_536;
const handshakesAtOnce = 8;
/** Garbage collectors release memory when the process is idle. */
const restMillis = 6000;
const connect = 'CONNECT {"verbose":false,"pedantic":false}\r\n';

/** Counts the data that it receives, and writes as fast as the socket accepts. */
class TlsClient {
  readonly #socket: Bun.Socket;
  #heard = "";
  #received = 0;
  #wake: () => void = () => undefined;

  private constructor(socket: Bun.Socket) {
    this.#socket = socket;
  }

  static async open(port: number): Promise<TlsClient> {
    const opened = Promise.withResolvers<TlsClient>();
    let client: TlsClient | null = null;
    await Bun.connect({
      hostname: "127.0.0.1",
      port,
      tls: { rejectUnauthorized: false },
      socket: {
        open: (socket) => {
          client = new TlsClient(socket);
          opened.resolve(client);
        },
        data: (_, chunk) => client?.data(chunk),
        drain: () => client?.wake(),
        error: (_, error) => opened.reject(error),
      },
    });
    const ready = await opened.promise;
    await ready.ask(`${connect}PING\r\n`);
    return ready;
  }

  data(chunk: Uint8Array): void {
    this.#received += chunk.length;
    this.#heard = chunk.length < 1000 ? new TextDecoder().decode(chunk) : "";
    this.#wake();
  }

  wake(): void {
    this.#wake();
  }

  async ask(text: string): Promise<void> {
    this.#heard = "";
    await this.write(new TextEncoder().encode(text));
    while (!this.#heard.endsWith("PONG\r\n")) {
      await this.#change();
    }
    this.#received = 0;
  }

  async write(bytes: Uint8Array): Promise<void> {
    let written = this.#socket.write(bytes);
    while (written < bytes.length) {
      await this.#change();
      written += this.#socket.write(bytes.subarray(written));
    }
  }

  async receive(bytes: number): Promise<void> {
    while (this.#received < bytes) {
      await this.#change();
    }
  }

  #change(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  close(): void {
    this.#socket.end();
  }
}

function publishing(size: number, messages: number): Measure {
  return async ({ port, pid }) => {
    const subscriber = await TlsClient.open(port);
    const publisher = await TlsClient.open(port);
    await subscriber.ask("SUB a 1\r\nPING\r\n");
    const frame = `PUB a ${size}\r\n${"x".repeat(size)}\r\n`;
    const inBatch = Math.max(1, Math.floor(batchBytes / frame.length));
    const batch = new TextEncoder().encode(frame.repeat(inBatch));
    const batches = Math.ceil(messages / inBatch);
    const delivered = `MSG a 1 ${size}\r\n`.length + size + 2;
    const before = processMicros(pid);
    const received = subscriber.receive(batches * inBatch * delivered);
    for (let sent = 0; sent < batches; sent++) {
      await publisher.write(batch);
    }
    await received;
    return { "us each": (processMicros(pid) - before) / (batches * inBatch) };
  };
}

function handshakes(count: number): Measure {
  return async ({ port, pid }) => {
    const before = processMicros(pid);
    for (let done = 0; done < count; done += handshakesAtOnce) {
      const opened = await Promise.all(
        Array.from({ length: handshakesAtOnce }, () => TlsClient.open(port)),
      );
      for (const client of opened) {
        client.close();
      }
    }
    return { "us each": (processMicros(pid) - before) / count };
  };
}

function idling(count: number): Measure {
  return async (server) => {
    const before = server.memoryBytes();
    const clients: TlsClient[] = [];
    for (let at = 0; at < count; at++) {
      clients.push(await TlsClient.open(server.port));
    }
    await Bun.sleep(restMillis);
    const bytes = (server.memoryBytes() - before) / count;
    for (const client of clients) {
      client.close();
    }
    return { "bytes each": bytes };
  };
}

export function tlsRows(scale: number): readonly ScaleRow[] {
  const many = (count: number): number => Math.round(count * scale);
  const rows: readonly (readonly [string, Measure])[] = [
    ["TLS, 1x1, 128 B", publishing(128, many(1e6))],
    ["TLS, 1x1, 1 KiB", publishing(1024, many(400_000))],
    ["TLS, 1x1, 16 KiB", publishing(16_384, many(40_000))],
    ["full handshakes", handshakes(many(2000))],
    ["idle TLS connections", idling(many(1000))],
  ];
  const config = `tls { ${serverFiles}, timeout: 30, handshake_first: true }`;
  return rows.map(([name, measure]) => ({
    name,
    measure: async (command) => {
      await using server = await ServerProcess.start({ command, files, config });
      return await measure(server);
    },
  }));
}
