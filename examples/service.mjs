// Runs two instances of a service in a queue group. Each request goes to one of them.

import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";

const server = await startServer();

async function startInstance(name) {
  const instance = await connect({ servers: server.url, name });
  instance.subscribe("greet", {
    queue: "greeters",
    callback: (error, request) => {
      if (error) {
        throw error;
      }
      request.respond(`${name}: hello, ${request.string()}`);
    },
  });
  // The server knows the subscription once the flush completes.
  await instance.flush();
  return instance;
}

const first = await startInstance("first");
const second = await startInstance("second");
const client = await connect({ servers: server.url });
const greet = async (name) => (await client.request("greet", name, { timeout: 10_000 })).string();

console.log(await greet("Ada"));
console.log(await greet("Bob"));

// Draining finishes the requests that an instance has received, and then disconnects it.
await first.drain();
console.log(await greet("Zoë"));

await Promise.all([second.drain(), client.close()]);
await server.stop();
