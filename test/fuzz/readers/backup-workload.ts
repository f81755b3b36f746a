// Restores damaged backups of both formats. The damage is done before compression and checksums, so
// that it reaches the readers of the stream state, the consumer state and the messages.

import { archiveHead, archiveMagic } from "../../../src/formats/archive-head.ts";
import { type ArchiveEntry, ArchiveReader } from "../../../src/formats/archive-reader.ts";
import { S2StreamReader } from "../../../src/formats/s2-stream.ts";
import type { SimulatedClient } from "../../simulation/host/simulated-client.ts";
import { s2 } from "../../support/compression.ts";
import { blockOf, compressed, tarOf } from "../../unit/jetstream/backup/old-backup.ts";
import { startStandalone } from "./server-workloads.ts";
import type { World } from "./world.ts";

const config = { name: "S", subjects: ["s.>"], allow_msg_ttl: true, allow_msg_schedules: true };
const consumer = { durable_name: "c", ack_policy: "explicit", ack_wait: 1e8, max_deliver: 3 };
const headers = [
  "",
  "Nats-Msg-Id: 1\r\n",
  "Nats-TTL: 1h\r\n",
  "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: s.t\r\n",
];
const sequences = [0, 1, 2, 100, 2 ** 32, 2 ** 48, 2 ** 53 - 1];
const times = [0n, -1n, 1n, 2n ** 63n - 1n, -(2n ** 63n)];

type Ask = (subject: string, body?: object | string, lines?: string) => Promise<string>;

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("latin1");
}

function damaged({ mutator }: World, bytes: Uint8Array): Uint8Array {
  return Buffer.from(mutator.mutate(textOf(bytes)), "latin1");
}

async function takeBackup(
  world: World,
  client: SimulatedClient,
  ask: Ask,
): Promise<ArchiveEntry[]> {
  await ask("$JS.API.STREAM.CREATE.S", config);
  await ask("$JS.API.CONSUMER.CREATE.S.c", { stream_name: "S", config: consumer });
  for (const [at, lines] of headers.entries()) {
    await ask(`s.${at}`, "body", lines);
  }
  client.subscribe("pulled", () => undefined);
  client.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", "5", "pulled");
  await world.run(150);
  const entries: ArchiveEntry[] = [];
  const archive = new ArchiveReader((entry) => entries.push(entry));
  const stream = new S2StreamReader((bytes) => archive.write(bytes), s2);
  client.subscribe("backup", ({ body, reply }) => {
    stream.write(new Uint8Array(Buffer.from(body, "latin1")));
    if (reply !== "") {
      client.publish(reply, "");
    }
  });
  await ask("$JS.API.STREAM.SNAPSHOT.S", { deliver_subject: "backup" });
  await world.run(50);
  return entries;
}

function damagedEntry(world: World, entry: ArchiveEntry): ArchiveEntry {
  const { random } = world;
  const content = damaged(world, entry.content);
  const headerLength = Math.min(entry.headerLength, content.length);
  const changed = { ...entry, content, headerLength, bodyLength: content.length - headerLength };
  const name = Buffer.from(world.mutator.word());
  return random.pick([
    changed,
    changed,
    entry.sequence === 0 ? changed : { ...entry, name },
    entry.sequence === 0 ? changed : { ...entry, timeNanos: random.pick(times) },
    { ...entry, sequence: random.pick(sequences) },
  ]);
}

function archiveOf(entries: readonly ArchiveEntry[]): Uint8Array {
  const parts = entries.flatMap((entry) => [archiveHead(entry.name, entry), entry.content]);
  return Buffer.concat([archiveMagic, ...parts]);
}

function damagedTar(world: World): Uint8Array {
  const { random, mutator } = world;
  const created = "2026-11-22T23:00:00Z";
  const messages = headers.map((lines, at) => ({
    sequence: random.isOne(12) ? random.pick(sequences) : at + 1,
    subject: random.isOne(12) ? mutator.word().slice(0, 60_000) : `s.${at}`,
    headers: `NATS/1.0\r\n${lines}\r\n`,
    ...(random.isOne(12) ? { timeNanos: random.pick(times) } : {}),
  }));
  const files: (readonly [string, Uint8Array])[] = [
    ["meta.inf", Buffer.from(JSON.stringify({ Created: created, ...config }))],
    ["msgs/1.blk", blockOf("S", 1, messages)],
    ["obs/c/meta.inf", Buffer.from(JSON.stringify({ Created: created, Name: "c", ...consumer }))],
    // Magic and version, acknowledgement floor, last delivery, one pending message, one redelivery
    // count.
    ["obs/c/o.dat", Uint8Array.of(22, 2, 1, 1, 2, 2, 1, 2, 1, 1, 0, 1, 1, 1)],
  ];
  const chosen = random.below(files.length + 1);
  return tarOf(
    files.map(([name, bytes], at) => [name, at === chosen ? damaged(world, bytes) : bytes]),
  );
}

export async function backupWorkload(world: World): Promise<void> {
  await startStandalone(world);
  const { random } = world;
  const client = await world.client(0, "a");
  const ask: Ask = async (subject, body = "", lines = "") => {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    return (await world.settled(client.request(subject, text, lines, 100)))?.body ?? "";
  };
  const entries = await takeBackup(world, client, ask);
  const restore = async (backup: Uint8Array): Promise<boolean> => {
    await ask("$JS.API.STREAM.DELETE.S");
    const state = { first_seq: 1, last_seq: random.isOne(8) ? random.pick(sequences) : 4 };
    const stream = { ...config, storage: "file" };
    const reply = await ask("$JS.API.STREAM.RESTORE.S", { config: stream, state });
    const subject = /"deliver_subject":"([^"]+)"/.exec(reply)?.[1] ?? "nowhere";
    await ask(subject, textOf(compressed(backup)));
    return (await ask(subject)).includes('"messages"');
  };
  if (!(await restore(archiveOf(entries)))) {
    throw new Error("the undamaged backup is rejected");
  }
  for (let round = 0; round < 40; round++) {
    const at = random.below(random.isOne(2) ? 2 : entries.length);
    const changed = (): Uint8Array =>
      archiveOf(entries.map((entry, index) => (index === at ? damagedEntry(world, entry) : entry)));
    if (await restore(random.isOne(3) ? damagedTar(world) : changed())) {
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", "10", "pulled");
      await ask("s.more", "body");
      await ask("$JS.API.STREAM.MSG.GET.S", { last_by_subj: "s.1" });
      await ask("$JS.API.STREAM.INFO.S", { subjects_filter: ">" });
      await world.run(1200);
      await ask("$JS.API.CONSUMER.INFO.S.c");
      await ask("$JS.API.STREAM.PURGE.S", { keep: 1 });
    }
  }
}
