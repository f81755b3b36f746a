// Submits a job over WebSocket, and watches the bucket status for its result. It stands in for a
// web page, so that a script can check the result. page.mjs is the script of a real page.

import { Kvm } from "@nats-io/kv";
import { wsconnect } from "@nats-io/nats-core";

const { WEBSOCKET_URL, NATS_USER, NATS_PASSWORD } = process.env;
const name = process.argv[2];

// A watch waits forever if no worker is running.
setTimeout(() => {
  process.stderr.write(`Job ${name} did not finish within a minute\n`);
  process.exit(1);
}, 60_000).unref();

const client = await wsconnect({
  servers: WEBSOCKET_URL.split(","),
  user: NATS_USER,
  pass: NATS_PASSWORD,
  inboxPrefix: "_INBOX.browser",
});

/** A request can fail while a server is down and the service reconnects. */
async function retried(request) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request();
    } catch (error) {
      if (attempt === 10) {
        throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
  }
}

await retried(async () => {
  const reply = await client.request("api.submit", name, { timeout: 5000 });
  if (reply.headers?.has("Nats-Service-Error")) {
    throw new Error(reply.headers.get("Nats-Service-Error"));
  }
});

const status = await new Kvm(client).open("status");
const watch = await retried(() => status.watch({ key: name }));
for await (const entry of watch) {
  console.log(`Job ${entry.key} is ${entry.string()}`);
  // The server deletes the watch's consumer five minutes later.
  watch.stop();
}
await client.drain();
