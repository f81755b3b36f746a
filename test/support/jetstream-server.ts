// Starts a JetStream server in its own directory and opens one connection to it.

import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerProcess } from "./server-process.ts";

export interface JetStreamServer extends AsyncDisposable {
  readonly server: ServerProcess;
  readonly connection: NatsConnection;
}

/** `more` is added to the `jetstream` block. */
export async function startJetStream(more = ""): Promise<JetStreamServer> {
  const server = await ServerProcess.start({ config: `jetstream { store_dir: "js"\n${more} }\n` });
  const connection = await connect({ servers: server.url });
  return {
    server,
    connection,
    [Symbol.asyncDispose]: async () => {
      await connection.close();
      await server[Symbol.asyncDispose]();
    },
  };
}
