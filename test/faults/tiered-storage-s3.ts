// Tests tiered storage against a real S3 server on loopback, which is `minio` or SeaweedFS's `weed`
// from PATH:
//
//   bun test/faults/tiered-storage-s3.ts [--store minio|weed] [--replicas 1|3] [--kills 6]
//
// Under load, it kills the S3 server and the NATS servers in turn. It then deletes all their store
// directories, restores the stream from the bucket, and verifies every message.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type JsMsg, jetstream, jetstreamManager, type StreamInfo } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { AwsClient } from "aws4fetch";
import { tierStatusPrefix } from "../../src/formats/extension-keys.ts";
import { HeldPorts } from "../support/held-ports.ts";
import { clusterBlock } from "../support/server-cluster.ts";
import { runProgram, serverCommand } from "../support/server-process.ts";
import { waitUntil, within } from "../support/wait-until.ts";

const publishers = 32;
const patienceMillis = 180_000;
const keys = { accessKeyId: "test-id", secretAccessKey: "test-secret" };

function report(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Repeats an action until it does not throw. */
async function eventually<T>(what: string, action: () => Promise<T>): Promise<T> {
  let cause: unknown;
  const attempt = (): Promise<{ readonly value: T } | null> =>
    action().then(
      (value) => ({ value }),
      (failure: unknown) => {
        cause = failure;
        return null;
      },
    );
  const result = await waitUntil(what, attempt, patienceMillis, 200).catch(() => null);
  assert(result !== null, `timed out before ${what}: ${String(cause)}`);
  return result.value;
}

/** A process that can be killed and started again. It inherits no AWS variables. */
class Daemon implements AsyncDisposable {
  readonly #command: readonly string[];
  readonly #log: number;
  #child: Bun.Subprocess | null = null;

  constructor(command: readonly string[], logPath: string) {
    this.#command = command;
    this.#log = openSync(logPath, "a");
    this.start();
  }

  start(): void {
    const env = {
      HOME: directory,
      MINIO_ROOT_USER: keys.accessKeyId,
      MINIO_ROOT_PASSWORD: keys.secretAccessKey,
      MINIO_UPDATE: "off",
      MINIO_BROWSER: "off",
      MINIO_CALLHOME_ENABLE: "off",
    };
    this.#child = Bun.spawn([...this.#command], {
      cwd: directory,
      env,
      stdio: ["ignore", this.#log, this.#log],
    });
  }

  async kill(): Promise<void> {
    assert(this.#child?.exitCode === null, `${this.#command[0]} has ended by itself`);
    await this[Symbol.asyncDispose]();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#child?.exited;
  }
}

function storeCommand(program: string, port: number, ports: HeldPorts): readonly string[] {
  const data = join(directory, "s3");
  mkdirSync(data);
  if (!program.endsWith("weed")) {
    return [program, "server", data, "--address", `127.0.0.1:${port}`];
  }
  const credentials = [{ accessKey: keys.accessKeyId, secretKey: keys.secretAccessKey }];
  const identities = [{ name: "test", credentials, actions: ["Admin", "Read", "Write", "List"] }];
  writeFileSync(join(directory, "s3.json"), JSON.stringify({ identities }));
  const others = ["master", "volume", "filer"].flatMap((part) => [
    `${part}.port`,
    `${part}.port.grpc`,
  ]);
  return [
    ...[
      program,
      "server",
      `-dir=${data}`,
      "-ip=127.0.0.1",
      "-ip.bind=127.0.0.1",
      "-master.telemetry=false",
    ],
    ...[
      "-master.volumeSizeLimitMB=256",
      "-volume.max=64",
      "-s3",
      "-s3.config=s3.json",
      `-s3.port=${port}`,
      "-s3.port.iceberg=0",
    ],
    ...[...others, "s3.port.grpc"].map((flag) => `-${flag}=${ports.take()}`),
  ];
}

/** Half of a body compresses well. */
function bodyOf(id: string): Buffer {
  const noise = createHash("shake256", { outputLength: 1024 }).update(id).digest();
  return Buffer.concat([noise, Buffer.alloc(1024, id)]);
}

class Scenario implements AsyncDisposable {
  readonly #name: string;
  readonly #store: Daemon;
  readonly #servers: readonly Daemon[];
  readonly #urls: readonly string[];
  /** The ID of each acknowledged message, by sequence. */
  readonly #acknowledged: Map<number, string> = new Map();
  #published = 0;
  #isLoaded = true;

  constructor(replicas: number, store: Daemon, endpoint: string) {
    const held = new HeldPorts();
    const ports = Array.from({ length: replicas }, () => [held.take(), held.take()]);
    held[Symbol.dispose]();
    const name = `R${replicas}`;
    const routes = ports.map(([, route = 0]) => route);
    this.#name = name;
    this.#store = store;
    this.#urls = ports.map(([client]) => `nats://127.0.0.1:${client}`);
    this.#servers = ports.map(([client, route], at) => {
      const path = join(directory, `${name}-${at}`);
      const tier = `url: "s3://bucket/${name}", endpoint: "${endpoint}", region: us-east-1, max_upload_delay: "1s", deletion_delay: "0s", cache_size: 8MB`;
      const login = `access_key_id: "${keys.accessKeyId}", secret_access_key: "${keys.secretAccessKey}"`;
      writeFileSync(
        `${path}.conf`,
        `server_name: n${at}\nlisten: "127.0.0.1:${client}"\n${replicas > 1 ? clusterBlock(route, routes) : ""}
         jetstream { store_dir: "${path}", key: secret, tiered_storage { ${tier}, ${login} } }`,
      );
      return new Daemon([...serverCommand(), "-c", `${path}.conf`], `${path}.log`);
    });
  }

  async run(kills: number): Promise<void> {
    const options = { servers: [...this.#urls], maxReconnectAttempts: -1, reconnectTimeWait: 200 };
    const connection = await eventually("a client connects", () => connect(options));
    try {
      const manager = await jetstreamManager(connection, { checkAPI: false });
      const config = {
        name: "S",
        subjects: ["s.*"],
        num_replicas: this.#servers.length,
        compression: "s2" as const,
      };
      const settings = { duplicate_window: 3600e9, metadata: { "midge.tier.local_bytes": "1MB" } };
      await eventually("the stream exists", () => manager.streams.add({ ...config, ...settings }));
      const info = (): Promise<StreamInfo> =>
        eventually("the stream responds", () => manager.streams.info("S"));
      const load = Promise.all(Array.from({ length: publishers }, () => this.#publish(connection)));
      const faults = this.#killInTurn(kills, connection, info).finally(() => {
        this.#isLoaded = false;
      });
      await Promise.all([load, faults]);
      assert.equal((await info()).state.messages, this.#published);
      await this.#verify(connection, this.#published);
      await this.#wipeAndRestore();
      assert.equal((await info()).state.messages, this.#published);
      await this.#verify(connection, this.#published);
      report(`${this.#name}: restored and verified ${this.#published} messages`);
    } finally {
      await connection.close();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#servers.map((server) => server[Symbol.asyncDispose]()));
  }

  async #publish(connection: NatsConnection): Promise<void> {
    const client = jetstream(connection);
    while (this.#isLoaded) {
      const id = `${++this.#published}`;
      const publish = (): Promise<{ readonly seq: number }> =>
        client.publish(`s.${id.at(-1)}`, bodyOf(id), { msgID: id, timeout: 3000 });
      const { seq } = await eventually("a message is stored", publish);
      assert(!this.#acknowledged.has(seq), `sequence ${seq} was acknowledged twice`);
      this.#acknowledged.set(seq, id);
      await Bun.sleep(20);
    }
  }

  /** Each kill follows an upload, and hits a consumer that is reading the uploaded messages. */
  async #killInTurn(
    kills: number,
    connection: NatsConnection,
    info: () => Promise<StreamInfo>,
  ): Promise<void> {
    const uploaded = async (): Promise<number> =>
      Number((await info()).config.metadata?.[`${tierStatusPrefix}uploaded_seq`]);
    for (let kill = 0; kill < kills; kill++) {
      const wanted = this.#published + 1000;
      await waitUntil(
        "more messages are uploaded",
        async () => (await uploaded()) >= wanted,
        patienceMillis,
        100,
      );
      const leader = Number((await info()).cluster?.leader?.slice(1) ?? 0);
      const victim = kill % 2 === 0 ? this.#store : (this.#servers[leader] ?? this.#store);
      const interrupt = async (): Promise<void> => {
        await Bun.sleep(Math.random() * 300);
        await victim.kill();
        await Bun.sleep(Math.random() * 3000);
        victim.start();
      };
      await Promise.all([this.#verify(connection, wanted), interrupt()]);
      report(
        `${this.#name}: killed ${victim === this.#store ? "the S3 server" : `n${leader}`}, and read ${wanted} messages`,
      );
    }
  }

  /**
   * A kill may lose deliveries, so reading then continues with a new consumer. No consumer may skip
   * a message.
   */
  async #verify(connection: NatsConnection, count: number): Promise<void> {
    const manager = await jetstreamManager(connection, { checkAPI: false });
    const end = performance.now() + patienceMillis;
    for (let next = 1; next <= count;) {
      assert(performance.now() < end, `message ${next} does not arrive`);
      const first = next;
      const config = {
        ack_policy: "none",
        deliver_policy: "by_start_sequence",
        opt_start_seq: first,
      } as const;
      const created = await eventually("a consumer exists", () =>
        manager.consumers.add("S", config),
      );
      const consumer = jetstream(connection).consumers.getConsumerFromInfo(created);
      const messages: JsMsg[] = [];
      try {
        for await (const message of await consumer.fetch({
          max_messages: Math.min(5000, count - first + 1),
          expires: 5000,
        })) {
          messages.push(message);
        }
      } catch {
        // The consumer's server was killed.
      }
      for (const { seq, info, headers, subject, data } of messages) {
        const id = headers?.get("Nats-Msg-Id") ?? "";
        assert.equal(seq, first + info.deliverySequence - 1, "a consumer skipped a message");
        assert.equal(id, this.#acknowledged.get(seq) ?? id, `message ${seq} is another one`);
        assert(
          subject === `s.${id.at(-1)}` && bodyOf(id).equals(data),
          `message ${seq} has changed`,
        );
        next += seq === next ? 1 : 0;
      }
    }
  }

  async #wipeAndRestore(): Promise<void> {
    const tier = async (...words: string[]): Promise<string> => {
      const { code, stdout, stderr } = await runProgram(
        ["tier", ...words, "-s", this.#urls[0] ?? ""],
        directory,
        patienceMillis,
      );
      assert.equal(code, 0, stderr);
      return stdout;
    };
    await eventually("the manifest lists all messages", async () =>
      assert.equal(JSON.parse(await tier("list", "--json")).last_seq, this.#published),
    );
    await Promise.all(this.#servers.map((server) => server.kill()));
    for (const [at, server] of this.#servers.entries()) {
      rmSync(join(directory, `${this.#name}-${at}`), { recursive: true });
      server.start();
    }
    await eventually("the empty servers respond", () => tier("list"));
    await tier("restore", "S");
  }
}

async function testWith(program: string): Promise<void> {
  const held = new HeldPorts();
  const port = held.take();
  const command = storeCommand(program, port, held);
  held[Symbol.dispose]();
  await using store = new Daemon(command, join(directory, "s3.log"));
  const endpoint = `http://127.0.0.1:${port}`;
  const client = new AwsClient({ ...keys, service: "s3", region: "us-east-1", retries: 0 });
  await eventually("the bucket exists", async () => {
    const response = await within(
      "a response",
      client.fetch(`${endpoint}/bucket`, { method: "PUT" }),
    );
    assert(response.ok || response.status === 409, await response.text());
  });
  for (const replicas of values.replicas) {
    await using scenario = new Scenario(Number(replicas), store, endpoint);
    await scenario.run(Number(values.kills));
  }
}

const { values } = parseArgs({
  options: {
    store: { type: "string", multiple: true, default: ["minio", "weed"] },
    replicas: { type: "string", multiple: true, default: ["1", "3"] },
    kills: { type: "string", default: "6" },
  },
});
const found = values.store.map((name) => Bun.which(name)).find((path) => path !== null);
if (found === undefined) {
  report(`skipped: PATH has no ${values.store.join(" or ")}`);
  process.exit(0);
}
const directory = mkdtempSync(join(tmpdir(), "midge-s3-"));
try {
  await testWith(found);
  rmSync(directory, { recursive: true });
  report(`passed with ${found}`);
  process.exit(0);
} catch (failure) {
  report(
    `${failure instanceof Error ? failure.stack : failure}\nThe logs and stores are in ${directory}`,
  );
  process.exit(1);
}
