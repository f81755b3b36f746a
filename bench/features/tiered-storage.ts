// Measures tiered storage against a stand-in for S3 on loopback: publishing, replay, the waits of
// another client, memory and restart time at two sizes, and downloads for expiry and stream info.
// It needs disk space for the larger size. Linux only.
//
//   bun run bench tiered-storage [--small 2] [--large 20] [--message-bytes 1024] [--rounds 3] \
//     [--server PATH] [--directory PATH]
//
// The sizes are in GB. Publishing and replay use the smaller one.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePorts } from "../../test/support/held-ports.ts";
import { Program } from "../scale/scale-start.ts";
import { defaultMidge } from "../support/arguments.ts";
import { publish } from "../support/publishing.ts";
import { Pulling } from "../support/pulling.ts";
import { amount, median, ratio, table } from "../support/table.ts";
import { type JetStreamClient, Wire } from "../support/wire.ts";
import type { ObjectCounters } from "./object-server.ts";

const requestDelayMillis = 30;
const patienceMillis = 900_000;
/** Memory is read this long after a start. */
const restMillis = 3000;

const { values } = parseArgs({
  options: {
    small: { type: "string", default: "2" },
    large: { type: "string", default: "20" },
    "message-bytes": { type: "string", default: "1024" },
    rounds: { type: "string", default: "3" },
    server: { type: "string" },
    directory: { type: "string", default: tmpdir() },
    probe: { type: "string" },
  },
});
const size = Number(values["message-bytes"]);
const rounds = Number(values.rounds);
const smallMessages = Math.ceil((Number(values.small) * 1e9) / size);
const largeMessages = Math.ceil((Number(values.large) * 1e9) / size);
const localBytes = Math.min(128 * 2 ** 20, Math.ceil((smallMessages * size) / 16));
const tiered = {
  name: "S",
  subjects: ["s.*"],
  metadata: { "midge.tier.local_bytes": `${localBytes}` },
};

type Row = readonly [name: string, measured: string, target: string];

/**
 * Pings until its input ends, and prints the longest round trip. It has its own process, so that
 * the load does not delay it.
 */
async function probe(port: number): Promise<never> {
  const wire = await Wire.open(port);
  let longest = 0;
  void Bun.stdin.text().then(() => {
    process.stdout.write(`${longest}`);
    process.exit(0);
  });
  process.stderr.write("ready");
  for (;;) {
    const sent = performance.now();
    await wire.settle();
    longest = Math.max(longest, performance.now() - sent);
    await Bun.sleep(2);
  }
}

/** Returns the result of the work, and the longest wait of another client meanwhile. */
async function probed<T>({ port }: Program, work: () => Promise<T>): Promise<readonly [T, number]> {
  const command = [process.execPath, import.meta.path, "--probe", `${port}`];
  await using child = Bun.spawn(command, { stdio: ["pipe", "pipe", "pipe"] });
  await child.stderr.getReader().read();
  const result = await work();
  await child.stdin.end();
  return [result, Number.parseFloat(await new Response(child.stdout).text())];
}

async function until(what: string, isTrue: () => Promise<boolean> | boolean): Promise<void> {
  for (const end = performance.now() + patienceMillis; !(await isTrue()); await Bun.sleep(10)) {
    if (performance.now() > end) {
      throw new Error(`timed out before ${what}`);
    }
  }
}

async function statusOf(client: JetStreamClient, name: string): Promise<number> {
  const { config } = JSON.parse(await client.ask("$JS.API.STREAM.INFO.S", null));
  return Number(config?.metadata?.[`midge.tier.status.${name}`]);
}

async function untilUploaded(client: JetStreamClient): Promise<void> {
  await until(
    "all messages are uploaded",
    async () => (await statusOf(client, "lag_messages")) === 0,
  );
  await until(
    "the local copies are deleted",
    async () => (await statusOf(client, "local_bytes")) <= localBytes,
  );
}

/** Returns messages per second. */
async function fill({ port }: Program, messages: number): Promise<number> {
  const subjects = (at: number): string => `s.${at}`;
  const { millis, faults } = await publish({
    port,
    subjects,
    subjectCount: 1000,
    size,
    messages,
    inFlight: 4000,
  });
  if (faults > 0) {
    throw new Error(`${faults} publishes failed`);
  }
  return (messages / millis) * 1000;
}

class TieredBench {
  readonly rows: Row[] = [];
  readonly #command: readonly string[];
  readonly #store: string;
  readonly #endpoint: string;

  constructor(endpoint: string) {
    const config = join(directory, "server.conf");
    const login = "access_key_id: bench, secret_access_key: bench";
    const tier = `url: "s3://bucket/bench", endpoint: "${endpoint}", max_upload_delay: "2s", deletion_delay: "0s", ${login}`;
    writeFileSync(config, `jetstream { max_file_store: 1TB, tiered_storage { ${tier} } }\n`);
    this.#command = [
      ...(values.server === undefined ? defaultMidge() : [values.server]),
      "-c",
      config,
    ];
    this.#store = join(directory, "store");
    this.#endpoint = endpoint;
  }

  async run(): Promise<void> {
    await until("the object server listens", () => this.#control().then(Boolean, () => false));
    await this.#with((program, client) => this.#publishing(program, client));
    await this.#with((program, client) => this.#replay(program, client));
    const small = await this.#restarts(smallMessages);
    await this.#with(async (program, client) => {
      // Waiting for each part bounds the local files.
      for (let stored = smallMessages; stored < largeMessages; stored += smallMessages) {
        await fill(program, Math.min(smallMessages, largeMessages - stored));
        await untilUploaded(client);
      }
    });
    const large = await this.#restarts(largeMessages);
    for (const [name, value] of large) {
      const base = small.get(name) ?? Number.NaN;
      const measured = `${ratio(value, base)} (${amount(value)} against ${amount(base)})`;
      this.rows.push([
        `${values.large} GB against ${values.small} GB: ${name}`,
        measured,
        "at most 1.5x",
      ]);
    }
    await this.#with((_, client) => this.#expiry(client));
  }

  async #with<T>(work: (program: Program, client: JetStreamClient) => Promise<T>): Promise<T> {
    await using program = Program.start(this.#command, this.#store);
    const client = await program.client();
    try {
      await until("JetStream responds", () => client.call("INFO", null).then(Boolean, () => false));
      return await work(program, client);
    } finally {
      client.close();
    }
  }

  async #control(query = ""): Promise<ObjectCounters> {
    return (await (await fetch(`${this.#endpoint}/control${query}`)).json()) as ObjectCounters;
  }

  /** Leaves a tiered stream of the smaller size. */
  async #publishing(program: Program, client: JetStreamClient): Promise<void> {
    const local: (readonly [rate: number, wait: number])[] = [];
    const remote: typeof local = [];
    for (let round = 0; round < rounds; round++) {
      await client.ask("$JS.API.STREAM.DELETE.S", null);
      await until("the bucket is empty", async () => (await this.#control()).objects === 0);
      await client.call("STREAM.CREATE.S", { ...tiered, metadata: {} });
      local.push(await probed(program, () => fill(program, smallMessages)));
      await client.call("STREAM.DELETE.S", null);
      await client.call("STREAM.CREATE.S", tiered);
      const work = async (): Promise<number> => {
        const filled = await fill(program, smallMessages);
        await untilUploaded(client);
        return filled;
      };
      remote.push(await probed(program, work));
    }
    const [rate = 0, localRate = 0] = [remote, local].map((all) => median(all.map(([one]) => one)));
    const [wait = 0, localWait = 0] = [remote, local].map((all) =>
      Math.max(...all.map(([, one]) => one)),
    );
    const rates = `${ratio(rate, localRate)} (${amount(rate)} against ${amount(localRate)} msgs/s)`;
    this.rows.push(
      ["publish rate while uploading, against a local stream", rates, "0.85x"],
      [
        "longest wait during uploads",
        `${amount(wait)} ms (local stream: ${amount(localWait)} ms)`,
        "under 50 ms",
      ],
    );
  }

  /**
   * The server has just started, so its cache is empty. Only messages without a local copy are
   * timed.
   */
  async #replay(program: Program, client: JetStreamClient): Promise<void> {
    await this.#control(`?delay=${requestDelayMillis}`);
    const messages = smallMessages - Math.ceil(localBytes / size);
    await client.call("CONSUMER.CREATE.S.C", {
      stream_name: "S",
      config: { name: "C", ack_policy: "none" },
    });
    const [rate, wait] = await probed(program, async () => {
      const began = performance.now();
      const pulling = await Pulling.start({
        port: program.port,
        stream: "S",
        consumers: ["C"],
        batch: 4000,
        acknowledges: false,
      });
      await until("the replay ends", () => pulling.received >= messages);
      pulling.close();
      return (messages * size) / (performance.now() - began) / 1000;
    });
    await client.ask("$JS.API.CONSUMER.DELETE.S.C", null);
    await this.#control("?delay=0");
    this.rows.push(
      [`replay with ${requestDelayMillis} ms per request`, `${amount(rate)} MB/s`, "100 MB/s"],
      ["longest wait during the replay", `${amount(wait)} ms`, "under 50 ms"],
    );
  }

  /**
   * Times starts until the stream reports all messages. Before a kill, the server stores one more
   * message.
   */
  async #restarts(messages: number): Promise<ReadonlyMap<string, number>> {
    const figures = new Map<string, number>();
    for (const ending of ["a clean stop", "kill -9"]) {
      const samples: (readonly [millis: number, megabytes: number])[] = [];
      for (let round = 0; round <= rounds; round++) {
        const began = performance.now();
        await this.#with(async (program, client) => {
          await until(
            "the stream is open",
            async () => (await statusOf(client, "uploaded_seq")) >= messages,
          );
          const millis = performance.now() - began;
          await Bun.sleep(round === 0 ? 0 : restMillis);
          samples.push([millis, program.memoryBytes() / 1e6]);
          if (ending === "kill -9" && round < rounds) {
            await client.ask("s.0", "");
            client.close();
            process.kill(program.pid, "SIGKILL");
          }
        });
      }
      // The first start did not follow this kind of ending.
      figures.set(`restart after ${ending}, ms`, median(samples.slice(1).map(([one]) => one)));
      figures.set(`memory after ${ending}, MB`, median(samples.slice(1).map(([, one]) => one)));
    }
    return figures;
  }

  async #expiry(client: JetStreamClient): Promise<void> {
    const before = await this.#control();
    await client.call("STREAM.INFO.S", { subjects_filter: ">", deleted_details: true });
    const informed = await this.#control();
    await client.call("STREAM.UPDATE.S", { ...tiered, max_age: 1e9, duplicate_window: 1e9 });
    await until("all objects have expired", async () => (await this.#control()).objects === 0);
    const { downloads } = await this.#control();
    this.rows.push(
      ["downloads for stream info", `${informed.downloads - before.downloads}`, "0"],
      [`downloads to expire ${before.objects} objects`, `${downloads - informed.downloads}`, "0"],
    );
  }
}

if (values.probe !== undefined) {
  await probe(Number(values.probe));
}
const directory = mkdtempSync(join(values.directory, "midge-tiered-"));
try {
  const [port, objects] = [freePorts(1)[0] ?? 0, join(directory, "objects")];
  mkdirSync(objects);
  await using _ = Bun.spawn([
    process.execPath,
    join(import.meta.dir, "object-server.ts"),
    `${port}`,
    objects,
  ]);
  const bench = new TieredBench(`http://127.0.0.1:${port}`);
  await bench
    .run()
    .finally(() => process.stdout.write(`${table(["", "measured", "target"], bench.rows)}\n`));
} finally {
  rmSync(directory, { recursive: true, force: true });
}
