// Connects the official client to a server in the same Bun process, without a socket.

import {
  deferred,
  NatsConnectionImpl,
  setTransportFactory,
  type Transport,
} from "@nats-io/nats-core/internal";
import { createServer, type InProcessConnection } from "midge";

class Pipe implements Transport {
  readonly lang = "nats.js";
  readonly version = "3.4.0";
  isClosed = false;
  readonly #connection: InProcessConnection;
  readonly #writer: WritableStreamDefaultWriter<Uint8Array>;
  readonly #ended = deferred<void>();

  constructor(connection: InProcessConnection) {
    this.#connection = connection;
    this.#writer = connection.writable.getWriter();
  }

  async connect(): Promise<void> {}

  async *[Symbol.asyncIterator](): AsyncIterableIterator<Uint8Array> {
    yield* this.#connection.readable;
    await this.close();
  }

  send(frame: Uint8Array): void {
    this.#writer.write(frame).catch(() => this.close());
  }

  async close(): Promise<void> {
    if (!this.isClosed) {
      this.isClosed = true;
      this.#connection.close();
      this.#ended.resolve();
    }
  }

  disconnect(): void {
    void this.close();
  }

  closed(): Promise<void> {
    return this.#ended;
  }

  isEncrypted(): boolean {
    return false;
  }

  discard(): void {}
}

await using server = await createServer();
setTransportFactory({ factory: () => new Pipe(server.connect()) });
const client = await NatsConnectionImpl.connect({ reconnect: false });

client.subscribe("add", {
  callback: (_, message) => {
    message.respond(`${Number(message.string()) + 1}`);
  },
});
console.log((await client.request("add", "41")).string());

await client.close();
