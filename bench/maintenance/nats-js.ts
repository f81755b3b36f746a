// Reads and uploads with nats.js and its default options. other_clients.go starts it and describes
// its input and output.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { type Consumer, type JetStreamClient, type JsMsg, jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { type ObjectStore, Objm } from "@nats-io/obj";
import { connect } from "@nats-io/transport-node";

const pieceBytes = 4096;
const pieceMillis = 60;
const restMillis = 250;

function report(line: string): void {
  process.stdout.write(`${line}\n`);
}

function textOf(failure: unknown): string {
  return failure instanceof Error ? failure.message : String(failure);
}

async function open(url: string): Promise<JetStreamClient> {
  return jetstream(await connect({ servers: url }));
}

async function* batchOf(consumer: Consumer, way: string): AsyncIterable<JsMsg> {
  if (way === "next") {
    const job = await consumer.next();
    yield* job === null ? [] : [job];
  } else {
    yield* await consumer.fetch({ max_messages: 10 });
  }
}

async function read([
  id,
  way = "",
  url = "",
  durable = "",
  filter = "",
]: readonly string[]): Promise<void> {
  const client = await open(url);
  const isOrdered = way.startsWith("ordered");
  const drain = async (jobs: AsyncIterable<JsMsg>): Promise<void> => {
    for await (const job of jobs) {
      report(`${id} got ${job.seq} ${job.string()}`);
      if (!isOrdered) {
        job.ack();
      }
    }
  };
  const which = isOrdered ? { filter_subjects: [filter] } : durable;
  if (way === "watch") {
    const bucket = await new Kvm(client).open("STATE");
    for await (const entry of await bucket.watch({ key: filter })) {
      report(`${id} got ${entry.revision} ${entry.string()}`);
    }
  } else if (["push", "queue", "flow", "ordered-push"].includes(way)) {
    const consumer = await client.consumers.getPushConsumer("JOBS", which);
    await drain(await consumer.consume());
  } else if (["consume", "ordered", "pinned"].includes(way)) {
    const consumer = await client.consumers.get("JOBS", which);
    await drain(await consumer.consume(way === "pinned" ? { group: "workers" } : {}));
  } else {
    const consumer = await client.consumers.get("JOBS", which);
    for (;;) {
      await drain(batchOf(consumer, way)).catch((failure: unknown) => {
        report(`${id} error ${textOf(failure)}`);
        return sleep(restMillis);
      });
    }
  }
}

const stores: Map<string, ObjectStore> = new Map();

/** The content arrives in pieces, like the body of an HTTP request. */
async function upload([
  id = "",
  ,
  url = "",
  name = "",
  base64 = "",
]: readonly string[]): Promise<void> {
  const store = stores.get(id) ?? (await new Objm(await open(url)).open("FILES"));
  stores.set(id, store);
  const content = new Uint8Array(Buffer.from(base64, "base64"));
  let at = 0;
  const body = new ReadableStream<Uint8Array>({
    pull: async (controller): Promise<void> => {
      await sleep(pieceMillis);
      controller.enqueue(content.slice(at, at + pieceBytes));
      at += pieceBytes;
      if (at >= content.length) {
        controller.close();
      }
    },
  });
  await store.put({ name, options: { max_chunk_size: pieceBytes } }, body);
}

report("ready");
for await (const line of createInterface({ input: process.stdin })) {
  const command = line.split(" ");
  const [id, way] = command;
  (way === "put" ? upload : read)(command).then(
    () => report(way === "put" ? `${id} stored` : `${id} error the iterator has ended`),
    (failure: unknown) => report(`${id} error ${textOf(failure)}`),
  );
}
process.exit(0);
