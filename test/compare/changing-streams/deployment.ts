// Runs one or three real servers of any executable, with a client that repeats its requests until
// they succeed.

import { readFileSync } from "node:fs";
import { connect, MsgHdrsImpl, type NatsConnection } from "@nats-io/transport-node";
import { required } from "../../../src/base/assert.ts";
import { RawClient } from "../../support/raw-client.ts";
import { ServerCluster, serverNames } from "../../support/server-cluster.ts";
import type { ServerProcess } from "../../support/server-process.ts";

export const patienceMillis = 180_000;
/** A request that a failover may have lost is repeated after this long. */
const failoverMillis = 8000;
const pourBatchSize = 4000;
const ticksPerSecond = 100;

export interface Publish {
  readonly subject: string;
  readonly headers?: string;
  readonly body?: string;
}

/** The fields of JetStream's replies that are used here. */
export interface Reply {
  readonly error?: { readonly code: number };
  readonly state: Record<
    "consumer_count" | "messages" | "bytes" | "first_seq" | "last_seq" | "num_subjects",
    number
  > & {
    readonly first_ts: string;
    readonly last_ts: string;
    readonly subjects?: Record<string, number>;
  };
  readonly cluster?: { readonly leader?: string };
  readonly num_pending: number;
  readonly seq: number;
  readonly duplicate?: boolean;
}

export async function retried<T>(attempt: () => Promise<T>): Promise<T> {
  const end = performance.now() + patienceMillis;
  for (;;) {
    try {
      return await attempt();
    } catch (failure) {
      if (performance.now() > end) {
        throw failure;
      }
      await Bun.sleep(250);
    }
  }
}

export class Deployment implements AsyncDisposable {
  isFailingOver = false;
  readonly #cluster: ServerCluster;
  #client: NatsConnection | null = null;
  #killedCpuSeconds = 0;

  constructor(command: readonly string[], size: number) {
    const names = serverNames.slice(0, size);
    this.#cluster = new ServerCluster({ command, names, limitMillis: patienceMillis });
  }

  get servers(): readonly ServerProcess[] {
    return this.#cluster.servers;
  }

  get client(): NatsConnection {
    return required(this.#client, "the servers have not been started");
  }

  get timeoutMillis(): number {
    return this.isFailingOver ? failoverMillis : patienceMillis / 3;
  }

  get cpuSeconds(): number {
    return this.servers.reduce((sum, one) => sum + cpuSecondsOf(one), this.#killedCpuSeconds);
  }

  /** Starts the servers that are not running, and waits until all are healthy. */
  async start(): Promise<void> {
    await this.#cluster.startAll();
    await this.#cluster.untilHealthy();
    const servers = this.servers.map(({ url }) => url);
    this.#client ??= await connect({
      servers,
      maxReconnectAttempts: -1,
      reconnectTimeWait: 250,
      noAsyncTraces: true,
    });
  }

  async kill(victims: readonly ServerProcess[] = this.servers): Promise<void> {
    for (const victim of victims) {
      this.#killedCpuSeconds += cpuSecondsOf(victim);
      victim.signal("SIGKILL");
    }
    await Promise.all(victims.map((victim) => victim[Symbol.asyncDispose]()));
  }

  /** Sends an idempotent API request. An error with the code `accepted` counts as success. */
  api(subject: string, request?: object, accepted = 0): Promise<Reply> {
    return this.request({ subject: `$JS.API.${subject}`, body: JSON.stringify(request) }, accepted);
  }

  request({ subject, headers, body }: Publish, accepted = 0): Promise<Reply> {
    return retried(async () => {
      const more = headers && {
        headers: MsgHdrsImpl.decode(Buffer.from(`NATS/1.0\r\n${headers}\r\n`)),
      };
      const message = await this.client.request(subject, body, {
        timeout: this.timeoutMillis,
        ...more,
      });
      const reply = message.json<Reply>();
      if (reply.error !== undefined && reply.error.code !== accepted) {
        throw new Error(`${subject}: ${message.string()}`);
      }
      return reply;
    });
  }

  /**
   * Publishes many messages cheaply: only the last of each batch is acknowledged. No server may
   * fail meanwhile.
   */
  async pour(
    count: number,
    nth: (at: number) => Publish,
    batchSize: number = pourBatchSize,
    pauseMillis = 0,
  ): Promise<void> {
    using raw = await RawClient.open(required(this.servers[0], "no server").port);
    raw.send("SUB poured 1\r\n");
    for (let first = 0; first < count; first += batchSize) {
      const last = Math.min(count, first + batchSize) - 1;
      let frames = "PONG\r\n";
      for (let at = first; at <= last; at++) {
        frames += frameOf(nth(at), at === last ? " poured" : "");
      }
      raw.forget();
      raw.send(Buffer.from(frames));
      await Bun.sleep(pauseMillis);
      await raw.until('{"stream":', patienceMillis);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client?.close();
    await this.#cluster[Symbol.asyncDispose]();
  }
}

function frameOf({ subject, headers, body = "" }: Publish, reply: string): string {
  const head = headers ? `NATS/1.0\r\n${headers}\r\n` : "";
  const line = head ? `HPUB ${subject}${reply} ${head.length}` : `PUB ${subject}${reply}`;
  return `${line} ${head.length + body.length}\r\n${head}${body}\r\n`;
}

function cpuSecondsOf({ pid, isRunning }: ServerProcess): number {
  const fields = isRunning
    ? readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ")
    : [];
  return (Number(fields?.[11] ?? 0) + Number(fields?.[12] ?? 0)) / ticksPerSecond;
}
