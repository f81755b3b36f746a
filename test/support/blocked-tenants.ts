// Sets up two accounts that each have a consumer with a blocked ordering key, for tests of what
// other viewers may see.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";
import { waitUntil } from "./wait-until.ts";

/** Each user's password is "secret". */
export const tenantsConfig = `
  accounts {
    RED_INC { jetstream: enabled, users: [ { user: red, password: secret } ] }
    BLUE_INC { jetstream: enabled, users: [ { user: blue, password: secret } ] }
    SYS { users: [ { user: admin, password: secret } ] }
  }
  system_account: SYS
`;

/** Creates the stream with a consumer "keyed", whose first message fails and blocks the second. */
export async function blockKey(
  connection: NatsConnection,
  stream: string,
  key: string,
): Promise<void> {
  const manager = await jetstreamManager(connection);
  const client = jetstream(connection);
  await manager.streams.add({ name: stream, subjects: ["customer.*"] });
  await manager.consumers.add(stream, {
    durable_name: "keyed",
    ack_policy: "explicit",
    max_deliver: 1,
    metadata: { "midge.order.key": "subject", "midge.order.on_failure": "block" },
  });
  for (const subject of [key, key, "other"]) {
    await client.publish(`customer.${subject}`);
  }
  const consumer = await client.consumers.get(stream, "keyed");
  (await consumer.next())?.nak();
  await (await consumer.next())?.ackAck();
  await waitUntil("a blocked key", async () => {
    const { config } = await consumer.info();
    return config.metadata?.["midge.order.blocked_keys"] === "1";
  });
}
