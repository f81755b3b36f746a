// Tests ordering per key with the official client against a server process: workers, rejections,
// status, metrics, doctor and backups.

import { afterAll, beforeAll, expect, test } from "bun:test";
import {
  AckPolicy,
  type JetStreamClient,
  type JetStreamManager,
  jetstream,
  jetstreamManager,
} from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { backUp, restore } from "../support/jetstream/backup-client.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const metadata = { "midge.order.key": "subject" };
const durable = { durable_name: "C", ack_policy: AckPolicy.Explicit, metadata };

let server: ServerProcess;
let connection: NatsConnection;
let manager: JetStreamManager;
let client: JetStreamClient;

beforeAll(async () => {
  server = await ServerProcess.start({ config: 'jetstream { store_dir: "js" }', monitoring: true });
  connection = await connect({ servers: server.url });
  manager = await jetstreamManager(connection);
  client = jetstream(connection);
}, 30_000);

afterAll(async () => {
  await connection.close();
  await server[Symbol.asyncDispose]();
});

/** Creates a stream with one message per letter, whose key is that letter. */
async function fill(name: string, letters: string): Promise<void> {
  await manager.streams.add({ name, subjects: [`${name}.*`] });
  await Promise.all([...letters].map((letter) => client.publish(`${name}.${letter}`)));
}

test("workers never share a key, and receive each key's messages in order", async () => {
  const letters = "aaabacbdaeccbaad".repeat(10);
  await fill("WORK", letters);
  await manager.consumers.add("WORK", durable);
  const busy = new Set<string>();
  const seen: (readonly [subject: string, sequence: number, wasBusy: boolean])[] = [];
  const work = async (): Promise<void> => {
    const consumer = await client.consumers.get("WORK", "C");
    for await (const message of await consumer.consume({ max_messages: 2 })) {
      seen.push([message.subject, message.seq, busy.has(message.subject)]);
      busy.add(message.subject);
      await connection.flush();
      busy.delete(message.subject);
      message.ack();
    }
  };
  for (let worker = 0; worker < 4; worker++) {
    work().catch(() => undefined);
  }
  await waitUntil("all messages are processed", () => seen.length === letters.length, 50_000);
  const published = [...letters].map((letter, at) => [`WORK.${letter}`, at + 1, false] as const);
  const bySubject = (all: typeof seen): typeof seen =>
    all.toSorted(([one], [other]) => one.localeCompare(other));
  expect(bySubject(seen)).toEqual(bySubject(published));
}, 60_000);

test("settings that cannot keep the order are rejected, and the status in an update is ignored", async () => {
  await fill("RULES", "a");
  const { consumers } = manager;
  await expect(consumers.add("RULES", { ...durable, ack_policy: AckPolicy.All })).rejects.toThrow(
    "requires ack policy explicit",
  );
  const { config } = await consumers.add("RULES", durable);
  expect(config.metadata?.["midge.order.status"]).toBe("active");
  expect((await consumers.update("RULES", "C", { max_deliver: 5 })).config.max_deliver).toBe(5);
  const changed = { metadata: { "midge.order.key": "tokens:2" } };
  await expect(consumers.update("RULES", "C", changed)).rejects.toThrow("can not be updated");
});

test("a blocked key is reported everywhere, and survives a backup", async () => {
  await fill("STUCK", "aabab");
  const blocking = { ...metadata, "midge.order.on_failure": "block" };
  await manager.consumers.add("STUCK", { ...durable, max_deliver: 1, metadata: blocking });
  const consumer = await client.consumers.get("STUCK", "C");
  (await consumer.next())?.nak();
  await (await consumer.next())?.ackAck();
  expect((await consumer.next())?.seq).toBe(5);

  const backup = await backUp(connection, "STUCK");
  await manager.streams.delete("STUCK");
  await restore(connection, "STUCK", backup);
  const { config, num_pending, ack_floor } = await consumer.info();
  expect([num_pending, ack_floor.stream_seq]).toEqual([2, 0]);
  expect(JSON.parse(config.metadata?.["midge.order.longest_blocked"] ?? "")).toMatchObject([
    { key: "STUCK.a", seq: 1, state: "blocked", held: 2 },
  ]);

  const monitoring = `http://127.0.0.1:${server.monitoringPort}`;
  const metrics = await (await fetch(`${monitoring}/metrics`)).text();
  const values = [...metrics.matchAll(/^midge_consumer_order_(\w+)\{.*"STUCK".*\} (\d+)$/gm)];
  expect(Object.fromEntries(values.map(([, name, value]) => [name, value]))).toMatchObject({
    keys_in_flight: "1",
    held_messages: "2",
    blocked_keys: "1",
    limit_reached: "0",
  });
  const { stdout } = await runProgram(["doctor", monitoring], server.directory);
  expect(stdout).toContain("1 key is blocked by a message that ran out of deliveries: sequence 1");
  expect(stdout).toContain("1 key is in flight and 2 messages are held back");
  expect(stdout + metrics).not.toContain("STUCK.a");

  connection.publish("$JS.ACK.STUCK.C.0.1.0.0.0", "+TERM");
  expect((await consumer.next())?.seq).toBe(2);
}, 60_000);
