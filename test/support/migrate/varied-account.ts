// Moves an account with every kind of stream and consumer, and checks it through the API,
// independently of the command's own checks.

import assert from "node:assert/strict";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { migrationHeader } from "../../../src/protocol/migration-copy.ts";
import type { ApiSession, Json } from "../nats-stores/api-session.ts";
import { waitUntil } from "../wait-until.ts";
import { type Deployment, isOpen, migrate, publishMany, requireMigrate } from "./deployment.ts";

const blob: Uint8Array = Uint8Array.from({ length: 400_000 }, (_, at) => (at * at) % 251);

export function addStream(
  { session, servers }: Deployment,
  name: string,
  config: object = {},
): Promise<Json> {
  return session.require(`STREAM.CREATE.${name}`, {
    name,
    subjects: [`${name}.>`],
    num_replicas: servers.length,
    ...config,
  });
}

export function addConsumer(
  { session }: Deployment,
  stream: string,
  name: string,
  config: object = {},
): Promise<Json> {
  return session.require(`CONSUMER.CREATE.${stream}.${name}`, {
    stream_name: stream,
    config: { durable_name: name, ack_policy: "explicit", ...config },
  });
}

/**
 * Receives one message for each character, and acknowledges those with "+". Returns their
 * sequences.
 */
export async function consume(
  { session }: Deployment,
  stream: string,
  consumer: string,
  pattern: string,
): Promise<number[]> {
  const sequences: number[] = [];
  for (const sign of pattern) {
    const reply = (await session.next(stream, consumer))?.reply;
    if (reply !== undefined) {
      const tokens = reply.split(".");
      sequences.push(Number(tokens[tokens.length === 9 ? 5 : 7]));
      await (sign === "+" ? session.connection.request(reply, "+ACK", { timeout: 10_000 }) : null);
    }
  }
  return sequences;
}

/** Leaves out the unset values and the metadata in which servers differ. */
function settingsOf(config: Json): Json {
  return JSON.parse(JSON.stringify(config), (key, value) =>
    !value || key.startsWith("_nats") || JSON.stringify(value) === "{}" ? undefined : value,
  );
}

/** Leaves out the parts of headers that a migration is documented to drop. */
export async function contentsOf(session: ApiSession): Promise<Json> {
  const contents: Json = {};
  for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
    const { config, state } = await session.require(`STREAM.INFO.${name}`);
    const messages: Json[] = [];
    for (let seq = 1; messages.length < state.messages;) {
      // The header also reads a stream that has moved.
      const { message } = await session.publish(
        `$JS.API.STREAM.MSG.GET.${name}`,
        JSON.stringify({ seq, next_by_subj: ">" }),
        { [migrationHeader]: "true" },
      );
      messages.push({
        ...message,
        data: Bun.hash(message.data ?? ""),
        hdrs: atob(message.hdrs ?? "")
          .replace(/(Nats-Stream-Source:(?: \S+){5}) \w+/, "$1")
          .split("\r\n")
          .filter((line) => line.includes(":") && !line.startsWith("Nats-Expected-")),
      });
      seq = message.seq + 1;
    }
    const durable = (await session.require(`CONSUMER.LIST.${name}`)).consumers.filter(
      (one: Json) => one.config.durable_name,
    );
    const consumers = Object.fromEntries(
      durable.map((one: Json) => [one.name, settingsOf(one.config)]),
    );
    contents[name] = { config: settingsOf(config), last: state.last_seq, messages, consumers };
  }
  return contents;
}

async function fill(side: Deployment): Promise<void> {
  const { session, servers } = side;
  await addStream(side, "LOG", {
    max_age: 400 * 86_400e9,
    duplicate_window: 3600e9,
    metadata: { owner: "é" },
    republish: { src: "LOG.>", dest: "seen.>" },
  });
  await addStream(side, "JOBS", { retention: "workqueue", max_msgs: 10, discard: "new" });
  await addStream(side, "NEWS", { retention: "interest" });
  await addStream(side, "TICKS", { retention: "interest" });
  await addStream(side, "MEMORY", {
    storage: "memory",
    max_msgs: 5,
    subject_transform: { src: "MEMORY.>", dest: "MEMORY.x.>" },
  });
  await addStream(side, "EMPTY", { max_msg_size: 4 });
  await addStream(side, "LITERAL", { subjects: ["literal"] });
  await addStream(side, "PURGED");
  const sealed = await addStream(side, "SEALED");
  await addStream(side, "MIRROR", { subjects: [], mirror: { name: "LOG" } });
  await addStream(side, "SOURCED", { subjects: [], sources: [{ name: "LOG" }] });
  for (const stream of ["LOG", "JOBS", "NEWS", "MIRROR"]) {
    await addConsumer(side, stream, "worker", { ack_wait: 3600e9 });
  }
  await addConsumer(side, "LOG", "push", { deliver_subject: "pushed", filter_subject: "LOG.1" });
  await addConsumer(side, "LOG", "ahead", {
    deliver_policy: "by_start_sequence",
    opt_start_seq: 7,
  });
  for (const stream of ["LOG", "JOBS", "NEWS", "MEMORY", "PURGED", "SEALED"]) {
    await publishMany(side, 10, (at) => `${stream}.${at % 3}`);
  }
  await addConsumer(side, "LOG", "fresh", { deliver_policy: "new" });
  await addConsumer(side, "LOG", "idle", { deliver_policy: "new" });
  await session.require("STREAM.PURGE.PURGED");
  await session.require("STREAM.UPDATE.SEALED", { ...sealed.config, sealed: true });
  const bucket = await new Kvm(session.connection).create("keys", {
    history: 2,
    replicas: servers.length,
  });
  await bucket.update("a", "2", await bucket.create("a", "1"));
  await publishMany(side, 3000, (at) => `$KV.keys.k${at % 3}`);
  const objects = await new Objm(session.connection).create("files", { replicas: servers.length });
  await objects.putBlob({ name: "kept" }, blob);
  await objects.putBlob({ name: "dropped" }, blob);
}

/** These features need nats-server 2.12. */
async function fillRecent(side: Deployment): Promise<void> {
  const { session } = side;
  await addStream(side, "COUNTER", { allow_msg_counter: true });
  await session.publish("COUNTER.a", "", { "Nats-Incr": "+5" });
  await addConsumer(side, "LOG", "paused", { pause_until: "2100-01-01T00:00:00Z" });
  await addStream(side, "TIMED", {
    storage: "memory",
    allow_msg_ttl: true,
    allow_msg_schedules: true,
    allow_atomic: true,
    subject_delete_marker_ttl: 1e9,
  });
  await session.publish("TIMED.long", "x", { "Nats-TTL": "1h" });
}

export function reached(
  { session }: Deployment,
  stream: string,
  key: string,
  value: number,
): Promise<boolean> {
  return waitUntil(
    `${key} ${value} in ${stream}`,
    async () => (await session.require(`STREAM.INFO.${stream}`)).state[key] === value,
    30_000,
    50,
  );
}

/** Makes the changes that a mirror would miss. */
async function change(side: Deployment): Promise<void> {
  const { session } = side;
  await session.publish("LOG.1", "x", { "Nats-Msg-Id": "once" });
  await publishMany(side, 2, () => "LOG.2");
  await reached(side, "MIRROR", "last_seq", 13);
  await reached(side, "SOURCED", "last_seq", 13);
  for (const stream of ["LOG", "JOBS", "NEWS", "MIRROR"]) {
    await consume(side, stream, "worker", "++-+");
  }
  await consume(side, "LOG", "fresh", "-");
  await reached(side, "JOBS", "messages", 7);
  await reached(side, "NEWS", "messages", 7);
  await publishMany(side, 3, () => "JOBS.more");
  for (const seq of [5, 13]) {
    await session.require("STREAM.MSG.DELETE.LOG", { seq });
  }
  await session.require("STREAM.MSG.DELETE.MEMORY", { seq: 9 });
  await session.publish("MEMORY.a", "x");
  await session.require("STREAM.PURGE.KV_keys", { filter: "$KV.keys.k1" });
  await (await new Kvm(session.connection).open("keys")).purge("k2");
  await (await new Objm(session.connection).open("files")).delete("dropped");
}

/**
 * Declares the streams as an application does at startup, and publishes to the one whose subject
 * the guard reserves.
 */
async function requireGuarded({ session }: Deployment, contents: Json): Promise<void> {
  for (const name of ["LITERAL", "JOBS", "KV_keys", "OBJ_files"]) {
    const { error } = await session.api(`STREAM.UPDATE.${name}`, contents[name].config);
    assert.match(`${name}: ${error?.description}`, /subjects overlap/);
  }
  await assert.rejects(session.connection.request("JOBS.a"), /no responders/);
  await assert.rejects(session.connection.request("literal", "", { timeout: 200 }), /timeout/);
  assert.equal((await session.require("STREAM.INFO._MIGRATE_GUARD")).state.messages, 0);
}

/** Makes a pending message due, as its worker would after switching servers. */
export async function retry(
  { session }: Deployment,
  stream: string,
  consumer: string,
  sequence: number,
): Promise<void> {
  const { delivered } = await session.require(`CONSUMER.INFO.${stream}.${consumer}`);
  await session.connection.request(
    `$JS.ACK.${stream}.${consumer}.1.${sequence}.${delivered.consumer_seq}.1.0`,
    "-NAK",
    {
      timeout: 10_000,
    },
  );
}

async function requirePositions(
  from: Deployment,
  to: Deployment,
  isToMidge: boolean,
): Promise<void> {
  const { go = "", version = "" } = from.session.connection.info ?? {};
  const isRevealed =
    !go.startsWith("go") || (from.servers.length === 1 && Number(version.split(".")[1]) >= 15);
  const isExact = isToMidge && isRevealed;
  if (isExact) {
    for (const stream of ["LOG", "JOBS", "NEWS", "MIRROR"]) {
      assert.equal((await to.session.require(`CONSUMER.INFO.${stream}.worker`)).num_ack_pending, 1);
      await retry(to, stream, "worker", 3);
    }
    await retry(to, "LOG", "fresh", 11);
  }
  assert.deepEqual(await consume(to, "LOG", "worker", "+++"), isExact ? [3, 6, 7] : [3, 4, 6]);
  assert.deepEqual(await consume(to, "LOG", "fresh", "+++"), [11, 12]);
  assert.deepEqual(await consume(to, "LOG", "idle", "+"), [11]);
  assert.deepEqual(await consume(to, "LOG", "ahead", "+"), [7]);
  assert.deepEqual(await consume(to, "MIRROR", "worker", "+"), [3]);
  assert.deepEqual(await consume(to, "JOBS", "worker", "++"), [3, 5]);
  assert.deepEqual(await consume(to, "NEWS", "worker", "++"), [3, 5]);
  await reached(to, "NEWS", "messages", 5);
  await reached(to, "JOBS", "messages", 8);
  await addConsumer(to, "TICKS", "reader", { ack_policy: "none" });
  await publishMany(to, 3, () => "TICKS.a");
  assert.deepEqual(await consume(to, "TICKS", "reader", "--"), [1, 2]);
  await reached(to, "TICKS", "messages", 1);
}

export async function moveVariedAccount(
  from: Deployment,
  to: Deployment,
  isToMidge: boolean,
): Promise<void> {
  const isRecent = Number(from.session.connection.info?.version.split(".")[1]) >= 12;
  await fill(from);
  await (isRecent ? fillRecent(from) : null);
  await requireMigrate(from, to, "copy");
  await change(from);
  const before = await contentsOf(from.session);
  await requireGuarded(to, before);
  await requireMigrate(from, to, "cutover");
  await requireGuarded(from, before);
  for (const name of isToMidge ? [] : ["fresh", "idle"]) {
    Object.assign(before.LOG.consumers[name], {
      deliver_policy: "by_start_sequence",
      opt_start_seq: 11,
    });
  }
  const [left, moved] = [await contentsOf(from.session), await contentsOf(to.session)];
  assert.deepEqual(Object.keys(moved), Object.keys(before));
  for (const name of Object.keys(before)) {
    assert.deepEqual(moved[name], before[name]);
    assert.deepEqual(left[name].messages, before[name].messages);
  }
  assert.equal(await isOpen(from, "LOG.1"), false);
  await requirePositions(from, to, isToMidge);
  const { session } = to;
  if (isToMidge) {
    // nats-server gives a mirror no duplicate window.
    assert.deepEqual(await session.publish("LOG.1", "x", { "Nats-Msg-Id": "once" }), {
      stream: "LOG",
      seq: 11,
      duplicate: true,
    });
  }
  assert.equal((await session.publish("LOG.last", "x")).seq, 14);
  assert.equal((await session.publish("PURGED.a", "x")).seq, 11);
  for (const stream of ["MIRROR", "SOURCED"]) {
    await reached(to, stream, "last_seq", 14);
    assert.equal(
      (await session.require(`STREAM.MSG.GET.${stream}`, { seq: 14 })).message.subject,
      "LOG.last",
    );
  }
  assert.equal(
    (await session.connection.request("$JS.API.DIRECT.GET.KV_keys.$KV.keys.a")).string(),
    "2",
  );
  assert.deepEqual(await (await new Objm(session.connection).open("files")).getBlob("kept"), blob);
  if (isRecent) {
    assert.equal((await session.publish("COUNTER.a", "", { "Nats-Incr": "+1" })).val, "6");
    await moveTimers(from, to, isToMidge ? "file" : "memory");
    await addStream(from, "FILED", { allow_msg_schedules: true });
    assert.match(
      await migrate(from, to, "plan"),
      isToMidge ? /exit 0$/ : /would not run the schedules/,
    );
  }
}

/** TTLs, `max_age` and schedules that began at the origin take effect at the target. */
async function moveTimers(from: Deployment, to: Deployment, storage: string): Promise<void> {
  await addStream(from, "AGED", { max_age: 4e9 });
  await addStream(from, "DUE", { storage, allow_msg_ttl: true, allow_msg_schedules: true });
  await from.session.publish("AGED.a", "x");
  await from.session.publish("DUE.short", "x", { "Nats-TTL": "4s" });
  await from.session.publish("DUE.schedule", "x", {
    "Nats-Schedule": `@at ${new Date(Date.now() + 4000).toISOString()}`,
    "Nats-Schedule-Target": "DUE.fired",
  });
  await requireMigrate(from, to, "cutover");
  await reached(to, "AGED", "messages", 0);
  await reached(to, "DUE", "last_seq", 3);
  await reached(to, "DUE", "messages", 1);
}
