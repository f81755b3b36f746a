// Has a release of Midge write a small store, and adds it to release-stores/ with one `store_dir`
// for each server:
//
//   bun test/support/write-release-store.ts FIXTURE SERVERS COMMAND...
//
// SERVERS is 1 or 3. test/simulation/streams/store/release-stores.test.ts describes what the store
// must contain. With "mqtt" or "mqtt-text" for SERVERS, one server stores MQTT sessions instead,
// for test/simulation/mqtt/release-sessions.test.ts. With "sources", it stores edited sources.
// With "queues", three servers also store work queues with skipped jobs, and some backups.
// With "backup", the fixture is a directory of `midge backup` with two points of one server.

import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { freePort, HeldPorts } from "./held-ports.ts";
import { ask, backUp } from "./jetstream/backup-client.ts";
import {
  byteText,
  field,
  packet,
  publishIn,
  publishPacket,
  RawMqtt,
  subscribePacket,
  twoBytes,
} from "./raw-mqtt.ts";
import { addFixture } from "./release-fixtures.ts";
import { ServerProcess } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

const dayNanos = 86_400e9;
/** Idle replicas save their state and trim their logs within this time. */
const trimMillis = 14_000;

const [fixture = "", size = "1", ...command] = process.argv.slice(2);
const mqttPort: number = size.startsWith("mqtt") ? freePort() : 0;
const names: readonly string[] = ["one", "two", "three"].slice(
  0,
  size === "queues" ? 3 : Number(size) || 1,
);
const directory: string = mkdtempSync(join(tmpdir(), "midge-release-"));
const backupDirectory: string = join(directory, "backup");

function startAll(): Promise<readonly ServerProcess[]> {
  const held = new HeldPorts();
  const addresses = names.map(() => `127.0.0.1:${held.take()}`);
  held[Symbol.dispose]();
  const routes = addresses.map((address) => `"nats://${address}"`).join(", ");
  return Promise.all(
    names.map((name, at) => {
      const cluster = `cluster { name: C, listen: "${addresses[at]}", routes: [${routes}] }`;
      const config = `server_name: ${name}\njetstream { store_dir: "${directory}/${name}" }\n`;
      const mqtt = mqttPort > 0 ? `mqtt { listen: "127.0.0.1:${mqttPort}" }` : "";
      return ServerProcess.start({ command, config: config + (names.length > 1 ? cluster : mqtt) });
    }),
  );
}

/** With "backup", adds a point to the backup directory. */
function addPoint(): void {
  if (size === "backup") {
    const [program = "", ...words] = command;
    const url = servers[0]?.url ?? "";
    execFileSync(program, [...words, "backup", "create", backupDirectory, "-s", url]);
  }
}

async function write(connection: NatsConnection): Promise<void> {
  const manager = await waitUntil(
    "JetStream",
    () => jetstreamManager(connection).catch(() => null),
    30_000,
  );
  const streams = jetstream(connection);
  const configs = [
    { name: "LOG", num_replicas: names.length },
    { name: "ONE", num_replicas: 1 },
    { name: "WORK", num_replicas: names.length, retention: "workqueue" },
  ] as const;
  for (const config of configs) {
    const { name } = config;
    const stream = { ...config, subjects: [name], duplicate_window: 30 * dayNanos };
    await waitUntil(`stream ${name}`, () => manager.streams.add(stream).catch(() => null), 30_000);
    await manager.consumers.add(name, { durable_name: "C", ack_policy: "explicit" });
  }
  // The deletion makes every server save its meta state, which then predates the update.
  const edited = { name: "EDITED", subjects: ["EDITED"], num_replicas: names.length, max_msgs: 3 };
  await manager.streams.add(edited);
  await manager.streams.add({ name: "DELETED", num_replicas: names.length });
  await manager.streams.delete("DELETED");
  await Bun.sleep(1000);
  await manager.streams.update(edited.name, { max_msgs: 100 });
  const bucket = await new Kvm(connection).create("B", { history: 5, replicas: names.length });
  const publish = async (first: number, last: number): Promise<void> => {
    for (let count = first; count <= last; count++) {
      for (const { name } of [...configs, edited]) {
        await streams.publish(name, `m${count}|${"x".repeat(2000)}`, { msgID: `m${count}` });
      }
    }
  };
  await publish(1, 10);
  for (const { name } of configs) {
    const consumer = await streams.consumers.get(name, "C");
    for await (const message of await consumer.fetch({ max_messages: 6 })) {
      if (message.seq !== 3 && message.seq !== 6) {
        await message.ackAck();
      }
    }
  }
  await bucket.put("kept", "first");
  await bucket.put("deleted", "value");
  addPoint();
  await Bun.sleep(names.length > 1 ? trimMillis : 1500);
  // In a cluster, these are newer than the saved state of the replicas.
  await publish(11, 12);
  await bucket.put("kept", "second");
  await bucket.delete("deleted");
  addPoint();
}

/**
 * The first message of each queue is in a snapshot of the session log, and the second in an entry
 * after it.
 */
async function writeSessions(connection: NatsConnection): Promise<void> {
  const will = { topic: "state", payload: "gone", flags: 0x28 };
  const classic = await RawMqtt.connect(mqttPort, "classic", { isPersistent: true, will });
  const modern = await RawMqtt.connect(mqttPort, "modern", { isPersistent: true, level: 5 });
  const bulk = await RawMqtt.connect(mqttPort, "bulk", { isPersistent: true });
  const from = await RawMqtt.connect(mqttPort, "from", { isPersistent: true });
  await classic.exchange(subscribePacket("orders/+", 2));
  await modern.exchange(subscribePacket("$share/g/orders/#", 1, 5));
  await bulk.exchange(subscribePacket("bulk", 1));
  modern.send("\xe0\0");
  await modern.untilClosed();
  await from.exchange(
    publishPacket("orders/1", "a", { qos: 2, retain: true }) + packet(0x62, twoBytes(1)),
  );
  await classic.next();
  await classic.exchange(packet(0x50, twoBytes(1)));
  const { streams } = await jetstreamManager(connection);
  for (let id = 1; id < 100 && (await streams.info("$MQTT_log")).state.first_seq === 1; id++) {
    await from.exchange(publishPacket("bulk", "x".repeat(200_000), { qos: 1 }));
    await bulk.next();
    await bulk.exchange(packet(0x40, twoBytes(id)));
  }
  await from.exchange(publishPacket("orders/2", "b", { qos: 1 }));
  await from.exchange(publishPacket("orders/3", "c", { qos: 2, id: 7 }));
}

/**
 * Queues messages with non-ASCII text in three runs of the server. The second run writes a
 * snapshot, and in the third, two sessions acknowledge all that they receive.
 */
async function writeText(): Promise<void> {
  const fields = { isPersistent: true, level: 5 } as const;
  const subscribe = async (id: string, filters: readonly string[]): Promise<void> => {
    using client = await RawMqtt.connect(mqttPort, id, fields);
    await client.exchange(filters.map((one) => subscribePacket(byteText(one), 1, 5)).join(""));
  };
  const publish = async (topics: readonly string[], payload: string): Promise<void> => {
    using client = await RawMqtt.connect(mqttPort, byteText("fühler"), { level: 5 });
    const properties = `\x26${field("unit")}${field(byteText("°C"))}`;
    for (const topic of topics) {
      await client.exchange(
        publishPacket(byteText(topic), payload, { level: 5, qos: 1, properties }),
      );
    }
  };
  const drain = async (id: string): Promise<void> => {
    using client = await RawMqtt.connect(mqttPort, id, fields);
    const acks = (await client.exchange()).map((one) => packet(0x40, twoBytes(publishIn(one).id)));
    // A new subscription is stored after the acknowledgements.
    await client.exchange(acks.join("") + subscribePacket(crypto.randomUUID(), 0, 5));
  };
  const restart = async (): Promise<void> => {
    await servers[0]?.[Symbol.asyncDispose]();
    servers = await startAll();
  };
  const rooms = ["home/küche", "home/厨房", "home/hall"];
  await subscribe("absent", ["home/#"]);
  await subscribe("bulk", ["bulk"]);
  await publish(rooms, "1");
  await restart();
  for (let count = 0; count < 10; count++) {
    await publish(["bulk"], "x".repeat(900_000));
    await drain("bulk");
  }
  await subscribe("literal", rooms);
  await subscribe("wildcard", ["home/+"]);
  await publish(rooms, "2");
  await restart();
  await drain("literal");
  await drain("wildcard");
  await publish(rooms, "3");
}

/** Each origin gets four messages. Its copy's only source is edited after it has copied some. */
async function writeSources(connection: NatsConnection): Promise<void> {
  const api = (subject: string, body: object): Promise<unknown> =>
    connection.request(`$JS.API.STREAM.${subject}`, JSON.stringify(body));
  const moved = (keys: string): object => ({
    name: "limits",
    subject_transforms: [...keys].map((key) => ({ src: `limits.${key}`, dest: `moved.${key}` })),
  });
  const far = { name: "interest", external: { api: "$JS.far.API" } };
  const edits = {
    // The limit stops this source before the messages that it has copied.
    limits: [{ sources: [moved("b")] }, { sources: [moved("ab")], max_msgs: 2, discard: "new" }],
    workqueue: [
      { sources: [{ name: "workqueue", opt_start_seq: 3 }] },
      { sources: [{ name: "workqueue" }] },
    ],
    interest: [{ sources: [{ name: "interest" }] }, { sources: [{ name: "interest" }, far] }],
  };
  for (const [retention, [before, after]] of Object.entries(edits)) {
    const name = `${retention}_copy`;
    await api(`CREATE.${retention}`, { name: retention, retention, subjects: [`${retention}.*`] });
    await api(`CREATE.${name}`, { name, ...before });
    await Bun.sleep(1000);
    for (const [at, key] of [..."abab"].entries()) {
      await connection.request(`${retention}.${key}`, `m${at + 1}`);
    }
    await Bun.sleep(3000);
    await api(`UPDATE.${name}`, { name, ...after });
    await Bun.sleep(3000);
  }
}

/** Creates a stream with the consumer C, and one job for each letter, which ends its subject. */
async function makeQueue(
  connection: NatsConnection,
  stream: { readonly name: string; readonly [key: string]: unknown },
  consumer: object,
  jobs: string,
): Promise<void> {
  const { name } = stream;
  const config = { retention: "workqueue", subjects: [`${name}.*`], ...stream };
  const create = (): Promise<unknown> => ask(connection, `STREAM.CREATE.${name}`, config);
  await waitUntil(`stream ${name}`, () => create().catch(() => null), 60_000);
  await putConsumer(connection, name, consumer);
  for (const job of jobs) {
    await jetstream(connection).publish(`${name}.${job}`, job);
  }
}

function putConsumer(connection: NatsConnection, stream: string, more: object): Promise<unknown> {
  const config = { durable_name: "C", ack_policy: "explicit", ...more };
  return ask(connection, `CONSUMER.CREATE.${stream}.C`, { stream_name: stream, config });
}

/** Responds to the next jobs, with one word each. */
async function work(connection: NatsConnection, stream: string, words: string): Promise<void> {
  for (const word of words.split(" ")) {
    const options = { timeout: 20_000, noMux: true };
    const job = await connection.request(`$JS.API.CONSUMER.MSG.NEXT.${stream}.C`, "1", options);
    await connection.request(job.reply ?? "", word, options);
  }
}

/** Leaves jobs 1 and 3 in each queue, although its consumer has passed them. */
async function writeSkippedJobs(connection: NatsConnection, replicas: number): Promise<void> {
  const [filtered, reset] = [`FILTERED${replicas}`, `RESET${replicas}`];
  const filter = { filter_subject: `${filtered}.a` };
  await makeQueue(connection, { name: filtered, num_replicas: replicas }, filter, "baba");
  await work(connection, filtered, "+ACK +ACK");
  await putConsumer(connection, filtered, {});
  await makeQueue(connection, { name: reset, num_replicas: replicas }, { max_deliver: 1 }, "abcd");
  await work(connection, reset, "-NAK +ACK");
  await ask(connection, `CONSUMER.RESET.${reset}.C`, "");
  await ask(connection, `CONSUMER.RESET.${reset}.C`, { seq: 4 });
  await work(connection, reset, "+ACK");
}

/** Each backup is stored as `backups/STREAM`, next to the directories of the servers. */
async function writeBackups(connection: NatsConnection): Promise<void> {
  const scaled = { name: "SCALED", retention: "limits", subjects: ["SCALED.*"], num_replicas: 3 };
  const start = { deliver_policy: "by_start_sequence", opt_start_seq: 3 };
  await makeQueue(connection, scaled, { num_replicas: 3, ...start }, "a");
  await ask(connection, "STREAM.UPDATE.SCALED", { ...scaled, num_replicas: 1 });
  await Bun.sleep(5000);
  await makeQueue(connection, { name: "SKIPPED" }, {}, "ab");
  await ask(connection, "CONSUMER.RESET.SKIPPED.C", { seq: 2 });
  for (const name of ["SCALED", "SKIPPED", "FILTERED3"]) {
    const { config, state, bytes } = await backUp(connection, name);
    const chunks = [Buffer.from(bytes).toString("latin1")];
    const backup = { request: { config, state }, chunks };
    await Bun.write(join(directory, "backups", name), JSON.stringify(backup));
  }
}

/**
 * The messages of the queue CRASHED are copied before their acknowledgements and put back at the
 * end, as if a crash had lost the removals.
 */
async function writeQueues(): Promise<void> {
  const stopAll = (): Promise<unknown> =>
    Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
  const connectAll = (): Promise<NatsConnection> =>
    connect({ servers: servers.map(({ url }) => url) });
  let connection = await connectAll();
  await makeQueue(connection, { name: "CRASHED" }, {}, "abcd");
  await connection.close();
  await stopAll();
  const messages = names
    .map((name) => join(directory, name, "jetstream/$G/streams/CRASHED/messages"))
    .find((path) => existsSync(path));
  const copy = join(directory, "copy");
  cpSync(messages ?? "", copy, { recursive: true });
  servers = await startAll();
  connection = await connectAll();
  await writeSkippedJobs(connection, 1);
  await writeSkippedJobs(connection, 3);
  await writeBackups(connection);
  await work(connection, "CRASHED", "+ACK +WPI +ACK");
  await write(connection);
  await connection.close();
  // A leader that is elected during a shutdown would delete the skipped jobs.
  for (const server of servers) {
    server.signal("SIGKILL");
  }
  await stopAll();
  rmSync(messages ?? "", { recursive: true });
  renameSync(copy, messages ?? "");
}

let servers: readonly ServerProcess[] = await startAll();
try {
  if (size === "mqtt-text") {
    await writeText();
  } else if (size === "queues") {
    await writeQueues();
  } else {
    const connection = await connect({ servers: servers.map(({ url }) => url) });
    const writeStreams = size === "sources" ? writeSources : write;
    await (mqttPort > 0 ? writeSessions(connection) : writeStreams(connection));
    await connection.close();
  }
} finally {
  // The last server of a cluster shuts down cleanly, and the others crash.
  for (const [at, server] of servers.entries()) {
    server.signal(at === 2 ? "SIGTERM" : "SIGKILL");
  }
  await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
}
const files: Record<string, Uint8Array> = {};
const root: string = size === "backup" ? backupDirectory : directory;
for (const entry of readdirSync(root, { recursive: true, withFileTypes: true })) {
  const path = join(entry.parentPath, entry.name);
  if (entry.isFile()) {
    files[relative(root, path)] = readFileSync(path);
  }
}
rmSync(directory, { recursive: true });
await addFixture(fixture, files);
