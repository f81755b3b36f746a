// Runs one worker, watch or uploader with nats.js and its default options. other_clients.go starts it and describes its input and output.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { type ObjectStore, Objm } from "@nats-io/obj";
import { connect } from "@nats-io/transport-node";

const pieceBytes = 4096;
const pieceMillis = 60;

const [role, url = "", argument = ""] = process.argv.slice(2);
const client = jetstream(await connect({ servers: url }));

function report(line: string): void {
  process.stdout.write(`${line}\n`);
}

function textOf(failure: unknown): string {
  return failure instanceof Error ? failure.message : String(failure);
}

async function work(): Promise<void> {
  const consumer = await client.consumers.get("JOBS", argument);
  for await (const job of await consumer.consume()) {
    report(`got ${job.seq} ${job.string()}`);
    job.ack();
  }
}

async function watch(): Promise<void> {
  const bucket = await new Kvm(client).open("STATE");
  for await (const entry of await bucket.watch({ key: argument })) {
    report(`got ${entry.revision} ${entry.string()}`);
  }
}

/** The content arrives in pieces, like the body of an HTTP request. */
async function upload(store: ObjectStore, name: string, content: Uint8Array): Promise<void> {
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

const files = role === "upload" ? await new Objm(client).open(argument) : null;
report("ready");
for await (const line of createInterface({ input: process.stdin })) {
  const [, name = "", content = ""] = line.split(" ");
  if (files === null) {
    (role === "work" ? work() : watch()).then(
      () => report("error the iterator has ended"),
      (failure: unknown) => report(`error ${textOf(failure)}`),
    );
  } else {
    await upload(files, name, new Uint8Array(Buffer.from(content, "base64"))).then(
      () => report("stored"),
      (failure: unknown) => report(`failed ${textOf(failure)}`),
    );
  }
}
process.exit(0);
