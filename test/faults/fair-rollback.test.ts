// The previous release takes over fair consumers that have passed a backlog: after a rollback, as a
// leader and from backups. It must skip no job, and neither must the upgrade that follows.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { jetstream } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { backUp, restore } from "../support/jetstream/backup-client.ts";
import {
  openPreviousRelease,
  type PreviousRelease,
  previousRelease,
  previousReleaseProblem,
} from "../support/previous-release.ts";
import { eventually, field, Probe } from "../support/renaming/probe.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { serverCommand } from "../support/server-process.ts";

const limitMillis = 300_000;
const smallTenants = ["ada", "bob", "eve"];
const jobsPerSmallTenant = 10;

/** Numbered jobs, of which the flood comes first. It remembers which ones a worker has finished. */
class Queue {
  readonly name: string;
  readonly #retention: string;
  readonly #flood: number;
  readonly unfinished = new Set<number>();
  #published = 0;

  constructor(retention: string, flood: number) {
    this.name = `${retention}${flood}`;
    this.#retention = retention;
    this.#flood = flood;
  }

  async create(client: Probe, replicas: number): Promise<void> {
    const { name } = this;
    const stream = { name, subjects: [`${name}.*`], retention: this.#retention };
    await client.api(`STREAM.CREATE.${name}`, { ...stream, num_replicas: replicas });
    const metadata = { "midge.fair.key": "tokens:2" };
    const config = { durable_name: "C", ack_policy: "explicit", ack_wait: 1e9, metadata };
    await client.api(`CONSUMER.CREATE.${name}.C`, { stream_name: name, config });
    await this.publish(client.connection, "big", this.#flood);
  }

  /** Leaves finished jobs, jobs in flight and passed jobs below the consumer's position. */
  async passFlood(client: Probe): Promise<void> {
    for (const tenant of smallTenants) {
      await this.publish(client.connection, tenant, jobsPerSmallTenant);
    }
    await eventually("reading ahead", async () => {
      const info = await client.api(`CONSUMER.INFO.${this.name}.C`);
      return Number(field(info, "fair.waiting_keys")) > smallTenants.length;
    });
    await this.work(client.connection, 24, (job) => job % 3 !== 0);
    const info = await client.api(`CONSUMER.INFO.${this.name}.C`);
    expect(field(info, "delivered.stream_seq")).toBeGreaterThan(this.#flood);
    expect(info["num_pending"]).toBeGreaterThan(this.#flood / 2);
  }

  async publish(connection: NatsConnection, tenant: string, count: number): Promise<void> {
    const client = jetstream(connection, { timeout: limitMillis });
    const jobs = Array.from({ length: count }, () => ++this.#published);
    await Promise.all(jobs.map((job) => client.publish(`${this.name}.${tenant}`, `${job}`)));
    for (const job of jobs) {
      this.unfinished.add(job);
    }
  }

  /** Fetches once, and leaves the jobs that it does not finish in flight. */
  async work(
    connection: NatsConnection,
    count: number,
    finishes = (_job: number): boolean => true,
  ): Promise<void> {
    const client = jetstream(connection);
    const consumer = await eventually("the consumer", () => client.consumers.get(this.name, "C"));
    const acks: Promise<boolean>[] = [];
    for await (const message of await consumer.fetch({ max_messages: count, expires: 1000 })) {
      if (finishes(Number(message.string()))) {
        this.unfinished.delete(Number(message.string()));
        acks.push(message.ackAck({ timeout: 20_000 }));
      }
    }
    await Promise.all(acks);
  }

  /** Works until the consumer has nothing left. */
  async expectNoneSkipped(client: Probe): Promise<void> {
    expect(this.unfinished.size).toBeGreaterThan(this.#flood / 2);
    await eventually(`the end of ${this.name}`, async () => {
      const info = await client.api(`CONSUMER.INFO.${this.name}.C`);
      const left = Number(info["num_pending"]) + Number(info["num_ack_pending"]);
      if (left > 0) {
        await this.work(client.connection, left);
      }
      return left === 0;
    });
    expect({ [this.name]: [...this.unfinished] }).toEqual({ [this.name]: [] });
  }

  /** Returns a function that forgets the work done since now, as a restore does. */
  checkpoint(): () => void {
    const saved = [...this.unfinished];
    return () => {
      for (const job of saved) {
        this.unfinished.add(job);
      }
    };
  }
}

let previous: PreviousRelease;

function queuesOf(flood: number): Queue[] {
  return ["limits", "workqueue", "interest"].map((retention) => new Queue(retention, flood));
}

/** Runs the work for all queues at once, on a new connection. */
async function onEach(
  cluster: ServerCluster,
  queues: readonly Queue[],
  work: (queue: Queue, client: Probe) => Promise<unknown>,
): Promise<void> {
  await cluster.untilHealthy();
  await using connection = await connect({ servers: cluster.urls });
  await Promise.all(queues.map((queue) => work(queue, new Probe(connection))));
}

async function restart(
  cluster: ServerCluster,
  signal: "SIGTERM" | "SIGKILL",
  command: readonly string[],
): Promise<void> {
  await cluster.stopAll(signal);
  await cluster.startAll(command);
}

const passFlood = (queue: Queue, client: Probe): Promise<void> => queue.passFlood(client);
const finish = (queue: Queue, client: Probe): Promise<void> => queue.expectNoneSkipped(client);
const workBriefly = (queue: Queue, { connection }: Probe): Promise<void> =>
  queue.work(connection, 40, (job) => job % 5 !== 0);

describe.skipIf(previousReleaseProblem(previousRelease) !== null)("the previous release", () => {
  beforeAll(async () => {
    previous = await openPreviousRelease(previousRelease);
  });
  afterAll(() => previous[Symbol.dispose]());

  test.each(["SIGTERM", "SIGKILL"] as const)(
    "skips no job after a rollback that follows %s",
    async (signal) => {
      await using cluster = new ServerCluster({ names: ["n0"] });
      const [drained, kept] = [queuesOf(300), queuesOf(400)];
      await cluster.startAll();
      await onEach(cluster, [...drained, ...kept], (queue, client) => queue.create(client, 1));
      await onEach(cluster, [...drained, ...kept], passFlood);
      await restart(cluster, signal, previous.command);
      await onEach(cluster, drained, finish);
      await onEach(cluster, kept, async (queue, client) => {
        await workBriefly(queue, client);
        await queue.publish(client.connection, "new", 5);
      });
      await restart(cluster, signal, serverCommand());
      await onEach(cluster, kept, passFlood);
      await onEach(cluster, kept, finish);
    },
    limitMillis,
  );

  test(
    "skips no job as a leader",
    async () => {
      await using cluster = new ServerCluster();
      const [drained, kept] = [queuesOf(300), queuesOf(400)];
      const all = [...drained, ...kept];
      const leadFrom = (server: string): Promise<void> =>
        onEach(cluster, all, ({ name }, client) =>
          eventually(`the leadership of ${server}`, async () => {
            const info = await client.api(`CONSUMER.INFO.${name}.C`);
            if (field(info, "cluster.leader") === server) {
              return true;
            }
            // It is sent once, because it is refused if the server has become the leader meanwhile.
            const request = JSON.stringify({ placement: { preferred: server } });
            await client.connection.request(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, request);
            return false;
          }),
        );
      await cluster.start(0, previous.command);
      await cluster.startAll();
      await onEach(cluster, all, (queue, client) => queue.create(client, 3));
      await leadFrom("n1");
      await onEach(cluster, all, passFlood);
      await leadFrom("n0");
      await onEach(cluster, drained, finish);
      await onEach(cluster, kept, workBriefly);
      await leadFrom("n2");
      await onEach(cluster, kept, passFlood);
      await leadFrom("n0");
      await onEach(cluster, kept, workBriefly);
      await cluster.stop(0, "SIGTERM");
      await cluster.start(0);
      await leadFrom("n0");
      await onEach(cluster, kept, finish);
    },
    limitMillis,
  );

  test(
    "skips no job of a snapshot or of `midge backup`",
    async () => {
      await using cluster = new ServerCluster({ names: ["n0"] });
      await using old = new ServerCluster({ names: ["n0"], command: previous.command });
      await Promise.all([cluster.startAll(), old.startAll()]);
      // A backup lists at most 10,000 passed jobs as pending.
      const queues = [...queuesOf(300), new Queue("limits", 10_100)];
      const backup = async (command: readonly string[], action: string, at: ServerCluster) => {
        const words = ["backup", action, join(cluster.directory, "backups"), "--no-context"];
        const child = Bun.spawn([...command, ...words, "-s", at.urls.join()], { stdout: "ignore" });
        expect(await child.exited).toBe(0);
      };
      await onEach(cluster, queues, (queue, client) => queue.create(client, 1));
      await onEach(cluster, queues, passFlood);
      const rewinds = queues.map((queue) => queue.checkpoint());
      await backup(serverCommand(), "create", cluster);

      await using source = await connect({ servers: cluster.urls });
      await onEach(old, queues, async (queue, client) => {
        await restore(client.connection, queue.name, await backUp(source, queue.name));
        await finish(queue, client);
        await client.api(`STREAM.DELETE.${queue.name}`);
      });

      for (const rewind of rewinds) {
        rewind();
      }
      await backup(previous.command, "restore", old);
      await onEach(old, queues, workBriefly);
      await restart(old, "SIGTERM", serverCommand());
      await onEach(old, queues, finish);
    },
    limitMillis,
  );
});
