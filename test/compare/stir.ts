// Generates stream and consumer activity that makes a server publish advisories.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "@nats-io/transport-node";

/** Triggers the advisories for consumers, failed deliveries and deleted streams. */
export async function stir(client: NatsConnection): Promise<void> {
  const manager = await jetstreamManager(client);
  const js = jetstream(client);
  await manager.streams.add({ name: "STIR", subjects: ["stir.>"] });
  await manager.streams.update("STIR", { max_msgs: 100 });
  const ephemeral = await manager.consumers.add("STIR", { ack_policy: "explicit" });
  await manager.consumers.add("STIR", {
    durable_name: "W",
    ack_policy: "explicit",
    max_deliver: 1,
    ack_wait: 300_000_000,
    sample_freq: "100%",
  });
  for (let number = 0; number < 4; number++) {
    await js.publish("stir.x", "message", { msgID: String(number) });
  }
  const consumer = await js.consumers.get("STIR", "W");
  (await consumer.next())?.nak();
  (await consumer.next())?.term("no use");
  await (await consumer.next())?.ackAck();
  await consumer.next();
  await Bun.sleep(600);
  await consumer.next({ expires: 1000 });
  await manager.consumers.pause("STIR", "W", new Date(Date.now() + 60_000));
  await manager.consumers.resume("STIR", "W");
  await manager.consumers.delete("STIR", ephemeral.name);
  await manager.streams.purge("STIR");
  await manager.streams.delete("STIR");
  await client.request("$JS.API.STREAM.INFO.nope", "").catch(() => undefined);
}
