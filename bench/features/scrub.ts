// Measures what the scrubber costs on an idle store: CPU time as a share of one core, and the
// round-trip time of a client meanwhile. The store is filled once, and the server is then measured
// with the scrubber off and at its default rate. Linux only.
//
//   bun run bench scrub [--gigabytes 10] [--seconds 60] [--server PATH] [--directory PATH]

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePorts } from "../../test/support/held-ports.ts";
import { Program } from "../scale/scale-start.ts";
import { defaultMidge } from "../support/arguments.ts";
import { processMicros } from "../support/processes.ts";

const messageBytes = 1024;
const batchMessages = 4096;
/** Covers the start, the first garbage collections and the delay before the first pass. */
const warmUpMillis = 8000;
const probeMillis = 10_000;

const { values } = parseArgs({
  options: {
    gigabytes: { type: "string", default: "10" },
    seconds: { type: "string", default: "60" },
    server: { type: "string" },
    directory: { type: "string", default: tmpdir() },
  },
});
const command = values.server === undefined ? defaultMidge() : [values.server];

async function fill(store: string): Promise<void> {
  await using program = Program.start(command, store);
  const client = await program.client();
  await client.call("STREAM.CREATE.S", { name: "S", subjects: ["s"], storage: "file" });
  const batch = `PUB s ${messageBytes}\r\n${"x".repeat(messageBytes)}\r\n`.repeat(batchMessages);
  for (let bytes = 0; bytes < Number(values.gigabytes) * 1e9; bytes += batch.length) {
    client.wire.write(batch);
    await client.call("STREAM.INFO.S", null);
  }
  client.close();
}

async function scrubbedBytes(port: number): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  return Number(/^midge_scrub_bytes_total\S* (\S+)$/m.exec(text)?.[1] ?? 0);
}

async function measure(name: string, setting: string): Promise<void> {
  const [config, port] = [join(directory, "server.conf"), freePorts(1)[0] ?? 0];
  writeFileSync(config, `http: "127.0.0.1:${port}"\njetstream { ${setting} }\n`);
  await using program = Program.start([...command, "-c", config], join(directory, "store"));
  const client = await program.client();
  const bytesBefore = await scrubbedBytes(port);
  const started = performance.now();
  await Bun.sleep(warmUpMillis);
  const microsBefore = processMicros(program.pid);
  const seconds = Number(values.seconds);
  await Bun.sleep(seconds * 1000);
  const percent = (processMicros(program.pid) - microsBefore) / seconds / 1e4;
  const rate = ((await scrubbedBytes(port)) - bytesBefore) / (performance.now() - started) / 1000;
  const times: number[] = [];
  for (const end = performance.now() + probeMillis; performance.now() < end;) {
    const sent = performance.now();
    await client.wire.settle();
    times.push(performance.now() - sent);
  }
  client.close();
  times.sort((one, other) => one - other);
  const at = (share: number): string =>
    (times[Math.floor((times.length - 1) * share)] ?? 0).toFixed(2);
  process.stdout.write(
    `${name}: ${percent.toFixed(2)} % of a core, ${rate.toFixed(1)} MB/s scrubbed; ` +
      `round trip ms: median ${at(0.5)}, 99.9 % ${at(0.999)}, max ${at(1)}\n`,
  );
}

const directory = mkdtempSync(join(values.directory, "midge-scrub-"));
try {
  await fill(join(directory, "store"));
  await measure("scrubber off", "scrub_rate: 0");
  await measure("default rate", "");
} finally {
  rmSync(directory, { recursive: true, force: true });
}
