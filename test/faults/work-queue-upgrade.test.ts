// Upgrades a cluster whose work queue has a worker and an archive, and lets each server lead at
// each stage. Leaders of the two releases remove different jobs, but all replicas must follow them.

import { expect, test } from "bun:test";
import { connect, type Msg, type NatsConnection } from "@nats-io/transport-node";
import type { Json } from "../support/nats-stores/api-session.ts";
import {
  openPreviousRelease,
  previousReleaseProblem,
  previousReleases,
} from "../support/previous-release.ts";
import { ServerCluster, serverNames } from "../support/server-cluster.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const release = previousReleases.at(-1) ?? "";
const problem = previousReleaseProblem(release);
const jobsPerRound = 6;
const worker = { durable_name: "W", ack_policy: "explicit", ack_wait: 3600e9 };

async function until(expectation: string, condition: () => Promise<boolean>): Promise<void> {
  await waitUntil(expectation, condition, 60_000, 100);
}

class Queue {
  readonly #cluster: ServerCluster;
  readonly #client: NatsConnection;

  constructor(cluster: ServerCluster, client: NatsConnection) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /** Repeats a request until it succeeds. */
  async api(subject: string, body: object = {}): Promise<Json> {
    let reply: Json;
    await until(subject, async () => {
      reply = await this.#client.request(`$JS.API.${subject}`, JSON.stringify(body)).then(
        (message) => message.json(),
        (error: unknown) => ({ error }),
      );
      return reply.error === undefined;
    });
    return reply;
  }

  lead(preferred: string): Promise<void> {
    return until(`${preferred} leads`, async () => {
      const { cluster } = await this.api("STREAM.INFO.Q");
      if (cluster.leader !== preferred) {
        const body = JSON.stringify({ placement: { preferred } });
        await this.#client.request("$JS.API.STREAM.LEADER.STEPDOWN.Q", body).catch(() => null);
      }
      return cluster.leader === preferred;
    });
  }

  /** Returns the sequences. Their sizes differ, so equal totals mean equal jobs. */
  async publish(): Promise<readonly number[]> {
    const sequences: number[] = [];
    for (let at = 0; at < jobsPerRound; at++) {
      const reply = await this.#client.request("q", "x".repeat(2 ** at), { timeout: 30_000 });
      sequences.push(reply.json<Json>().seq);
    }
    return sequences;
  }

  /** Acknowledges all jobs that the worker is offered, and returns their sequences. */
  async work(): Promise<readonly number[]> {
    const sequences: number[] = [];
    // A job arrives under its own subject, which only a separate subscription can receive.
    const options = { timeout: 30_000, noMux: true };
    const next = (): Promise<Msg> =>
      this.#client.request("$JS.API.CONSUMER.MSG.NEXT.Q.W", '{"no_wait":true}', options);
    for (let job = await next(); job.reply; job = await next()) {
      await this.#client.request(job.reply, "+ACK", { timeout: 30_000 });
      sequences.push(Number(job.reply.split(".").at(-4)));
    }
    return sequences;
  }

  async #copy(): Promise<Json> {
    const { consumers } = await this.api("CONSUMER.LIST.Q");
    return consumers.find(({ config }: Json) => config.sourcing);
  }

  untilCopied(): Promise<void> {
    return until("the archive has acknowledged every job", async () => {
      const copy = await this.#copy();
      return copy?.push_bound === true && copy.num_pending + copy.num_ack_pending === 0;
    });
  }

  async pauseCopy(isPaused: boolean): Promise<void> {
    const request = isPaused ? { pause_until: "2100-01-01T00:00:00Z" } : {};
    await this.api(`CONSUMER.PAUSE.Q.${(await this.#copy()).name}`, request);
  }

  /** Waits until every server reports the same jobs, and returns their number. */
  async agreedJobs(): Promise<number> {
    let states: Json[] = [];
    const agree = async (): Promise<boolean> => {
      const pages: Json[] = await Promise.all(
        this.#cluster.servers.map((server) => server.page("/jsz?streams=true")),
      );
      states = pages.map((page) => {
        const streams = page.account_details?.[0]?.stream_detail ?? [];
        const { messages, bytes, last_seq } = streams.find(({ name }: Json) => name === "Q").state;
        return { messages, bytes, last_seq };
      });
      return states.every((state) => Bun.deepEquals(state, states[0]));
    };
    await until("the replicas agree", agree).catch((cause: unknown) => {
      throw new Error(`the replicas have ${JSON.stringify(states)}`, { cause });
    });
    return states[0].messages;
  }
}

/** Plays both orders of the acknowledgements. Only an upgraded leader must lose no job. */
async function playRound(queue: Queue, isUpgraded: boolean): Promise<void> {
  await queue.untilCopied();
  await queue.work();
  const copiedFirst = await queue.publish();
  await queue.untilCopied();
  const waitingForWorker = await queue.agreedJobs();
  await queue.api("CONSUMER.DELETE.Q.W");
  await queue.api("CONSUMER.CREATE.Q.W", { stream_name: "Q", config: worker });
  const worked = await queue.work();
  await queue.pauseCopy(true);
  await queue.publish();
  await queue.work();
  const waitingForCopy = await queue.agreedJobs();
  await queue.pauseCopy(false);
  await queue.untilCopied();
  await until("the queue is empty", async () => (await queue.agreedJobs()) === 0);
  if (isUpgraded) {
    expect([waitingForWorker, waitingForCopy]).toEqual([jobsPerRound, jobsPerRound]);
    expect(worked).toEqual(copiedFirst);
  }
  // The next leader, of either release, inherits jobs that only the archive has acknowledged.
  await queue.publish();
  await queue.untilCopied();
  await queue.agreedJobs();
}

test.skipIf(problem !== null)(
  `a work queue's replicas have the same jobs throughout a rolling upgrade${problem === null ? "" : ` (skipped: ${problem})`}`,
  async () => {
    using previous = await openPreviousRelease(release);
    await using cluster = new ServerCluster({ command: previous.command });
    await cluster.startAll();
    await cluster.untilHealthy();
    for (const upgraded of serverNames.keys()) {
      await cluster.stop(upgraded, "SIGTERM");
      await cluster.start(upgraded, serverCommand());
      await cluster.untilHealthy();
      await using client = await connect({ servers: cluster.urls });
      const queue = new Queue(cluster, client);
      const config = { name: "Q", subjects: ["q"], retention: "workqueue", num_replicas: 3 };
      await queue.api("STREAM.CREATE.Q", config);
      await queue.api("CONSUMER.CREATE.Q.W", { stream_name: "Q", config: worker });
      await queue.api("STREAM.CREATE.A", { name: "A", mirror: { name: "Q" }, num_replicas: 3 });
      for (const [at, name] of serverNames.entries()) {
        const inherited = await queue.agreedJobs();
        await queue.lead(name);
        await queue.untilCopied();
        expect(await queue.agreedJobs(), `${name} takes over`).toBe(inherited);
        await playRound(queue, at <= upgraded);
      }
    }
  },
  300_000,
);
