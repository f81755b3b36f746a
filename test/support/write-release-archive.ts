// Has a release of Midge write a small bucket of tiered storage, and adds it to release-stores/
// with one file for each key:
//
//   bun test/support/write-release-archive.ts COMMIT-bucket COMMAND...
//
// test/simulation/tier/release-archives.test.ts describes what the bucket must contain.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { MockS3 } from "./mock-s3.ts";
import { addFixture } from "./release-fixtures.ts";
import { ServerProcess } from "./server-process.ts";

/** Uploads and the manifest follow within this time. */
const uploadMillis = 3000;

const [fixture = "", ...command] = process.argv.slice(2);
const directory: string = mkdtempSync(join(tmpdir(), "midge-release-"));
using bucket: MockS3 = new MockS3();

async function write(connection: NatsConnection, name: string): Promise<void> {
  const manager = await jetstreamManager(connection);
  const metadata = { "midge.tier.local_bytes": "1" };
  const compression = name === "SECRET" ? "s2" : "none";
  await manager.streams.add({ name, subjects: [`${name}.*`], metadata, compression });
  for (let number = 1; number <= 20; number++) {
    const body = `<message ${number}>`.padEnd(200, ".");
    await jetstream(connection).publish(`${name}.${number % 3}`, body, { msgID: `id-${number}` });
    if (number % 10 === 0) {
      await Bun.sleep(uploadMillis);
    }
  }
  await manager.streams.purge(name, { seq: 3 });
  await manager.streams.deleteMessage(name, 5, false);
  await manager.streams.deleteMessage(name, 15, true);
  await Bun.sleep(uploadMillis);
}

for (const [name, key] of [
  ["PLAIN", ""],
  ["SECRET", 'key: "secret"'],
] as const) {
  const config = `jetstream { store_dir: "${directory}/${name}"
    ${key}
    tiered_storage { url: "s3://bucket/p", endpoint: "${bucket.endpoint}", max_upload_delay: "1s"
      access_key_id: "test-id", secret_access_key: "test-secret" } }`;
  await using server = await ServerProcess.start({ command, config });
  const connection = await connect({ servers: server.url });
  await write(connection, name);
  await connection.close();
}
rmSync(directory, { recursive: true });
await addFixture(fixture, Object.fromEntries(bucket.objects));
