// Measures a rate limit: the rate that a subscriber sees from a flooding client over ten seconds,
// and the round-trip time of another client beside that flood and without it. The flood and its
// subscriber run in a second process. `bun run bench core` measures a server without limits.
//
//   bun run bench rate-limits [--rates 100,10000] [--server PATH]

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Program } from "../scale/scale-start.ts";
import { defaultMidge } from "../support/arguments.ts";
import { Wire } from "../support/wire.ts";

const floodMillis = 10_000;
const idleMillis = 4000;
/** The other client pauses between its round trips, as an application does. */
const pauseMillis = 1;
const payload = "x".repeat(16);

const { values } = parseArgs({
  options: {
    rates: { type: "string", default: "100,10000" },
    server: { type: "string" },
    flood: { type: "string" },
  },
});

/** Publishes as fast as the server reads, and prints how many messages a subscriber received. */
async function flood(port: number): Promise<void> {
  const messageBytes = `MSG flood 1 ${payload.length}\r\n${payload}\r\n`.length;
  const subscriber = connect(port, "127.0.0.1");
  await new Promise((resolve) => subscriber.once("data", resolve));
  subscriber.write('CONNECT {"verbose":false}\r\nSUB flood 1\r\nPING\r\n');
  await new Promise((resolve) => subscriber.once("data", resolve));
  let bytes = 0;
  subscriber.on("data", (chunk) => {
    bytes += chunk.length;
  });
  const batch = Buffer.from(`PUB flood ${payload.length}\r\n${payload}\r\n`.repeat(20_000));
  const publisher = connect(port, "127.0.0.1");
  const fill = (): void => void publisher.write(batch, (error) => error ?? fill());
  publisher.write('CONNECT {"verbose":false,"user":"flood"}\r\n', fill);
  await Bun.sleep(floodMillis);
  await Bun.write(Bun.stdout, String(Math.floor(bytes / messageBytes)));
  process.exit(0);
}

/**
 * Returns the 99th percentile of the time that it takes to publish a message and flush it, in
 * microseconds.
 */
async function p99Of(wire: Wire, millis: number): Promise<number> {
  const times: number[] = [];
  for (const end = performance.now() + millis; performance.now() < end;) {
    const sent = performance.now();
    wire.write("PUB other 0\r\n\r\n");
    await wire.settle();
    times.push(performance.now() - sent);
    await Bun.sleep(pauseMillis);
  }
  times.sort((one, other) => one - other);
  return Math.round((times[Math.floor(times.length * 0.99)] ?? 0) * 1000);
}

async function measure(directory: string, rate: number): Promise<void> {
  const config = join(directory, "server.conf");
  const users = `{ user: other }, { user: flood, rate_limit { messages: ${rate} } }`;
  writeFileSync(config, `no_auth_user: other\nauthorization { users: [${users}] }\n`);
  const command = values.server === undefined ? defaultMidge() : [values.server];
  await using program = Program.start([...command, "-c", config], join(directory, "store"));
  (await program.client()).close();
  const wire = await Wire.open(program.port);
  await p99Of(wire, idleMillis / 2);
  const idle = await p99Of(wire, idleMillis);
  const child = Bun.spawn([process.execPath, import.meta.path, "--flood", String(program.port)]);
  // The start of the second process is not part of the flood.
  await Bun.sleep(500);
  const beside = await p99Of(wire, floodMillis - 1000);
  const seen = (Number(await child.stdout.text()) * 1000) / floodMillis;
  wire.close();
  process.stdout.write(
    `limit ${rate}/s: ${seen.toFixed(1)}/s received (${((seen / rate) * 100).toFixed(1)} %); ` +
      `another client's p99: ${idle} µs idle, ${beside} µs beside the flood\n`,
  );
}

if (values.flood === undefined) {
  const directory = mkdtempSync(join(tmpdir(), "midge-rate-limits-"));
  try {
    for (const rate of values.rates.split(",")) {
      await measure(directory, Number(rate));
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
} else {
  await flood(Number(values.flood));
}
