// Stores GitHub webhooks in a stream through the HTTP gateway, and verifies them in a consumer.

import { createHmac, randomUUID, timingSafeEqual } from "node:crypto";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";

const secret = randomUUID();
const sign = (key, body) => `sha256=${createHmac("sha256", key).update(body).digest("hex")}`;

// The duplicate window must cover the sender's retries.
const hooks = {
  name: "HOOKS",
  subjects: ["hooks.*"],
  duplicate_window: "1d",
  consumers: [{ name: "inbox" }],
};
const server = await startServer({ httpGatewayPort: 0, definitions: { streams: [hooks] } });
const client = await connect({ servers: server.url });

// This function sends the request that GitHub would send.
async function deliver(id, action, key) {
  const body = JSON.stringify({ action });
  const response = await fetch(`${server.httpGatewayUrl}/v1/streams/HOOKS/messages/hooks.github`, {
    method: "POST",
    headers: { "X-GitHub-Delivery": id, "X-Hub-Signature-256": sign(key, body) },
    body,
  });
  const reply = await response.text();
  if (!response.ok) {
    throw new Error(reply);
  }
}
await deliver("1", "opened", secret);
await deliver("1", "opened", secret); // The stream discards this redelivery.
await deliver("2", "deleted", "wrong secret");
await deliver("3", "closed", secret);

// The gateway does not verify signatures, so the consumer must.
const consumer = await jetstream(client).consumers.get("HOOKS", "inbox");
for await (const message of await consumer.consume()) {
  const actual = Buffer.from(message.headers?.get("X-Hub-Signature-256") ?? "");
  const expected = Buffer.from(sign(secret, message.data));
  if (actual.length === expected.length && timingSafeEqual(actual, expected)) {
    console.log(`accepted: ${message.json().action}`);
    message.ack();
  } else {
    console.log("rejected: invalid signature");
    message.term();
  }
  if (message.info.pending === 0) {
    break; // Remove this to wait for more webhooks.
  }
}
await client.drain();
await server.stop();
