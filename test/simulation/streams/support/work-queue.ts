// Runs a simulated work queue `S` with a consumer `W`, standalone or with three replicas.

import { expect } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { localReplicas } from "./replica-comparison.ts";
import { StreamCluster } from "./stream-cluster.ts";
import { createBucket, success } from "./watcher.ts";

export const create = "$JS.API.CONSUMER.CREATE.S.W";
export const next = "$JS.API.CONSUMER.MSG.NEXT.S.W";
export const syncIntervalMillis = 10_000;

export function worker(filters: string, more: object = {}): object {
  const filter_subjects = [...filters].map((token) => `k.${token}`);
  const config = { durable_name: "W", ack_policy: "explicit", filter_subjects, ...more };
  return { stream_name: "S", config };
}

export class Queue {
  readonly cluster: StreamCluster;
  readonly #replicas: number;

  constructor(replicas: number, seed = 1) {
    this.#replicas = replicas;
    const options = { syncIntervalMillis };
    this.cluster =
      replicas === 1
        ? StreamCluster.standalone(seed, options)
        : new StreamCluster(seed, [0, 1, 2], options);
  }

  play(story: () => Promise<void>, retention = "workqueue"): Promise<unknown> {
    return this.cluster.play(async () => {
      await createBucket(this.cluster, { num_replicas: this.#replicas, retention });
      await story();
    });
  }

  ask(subject: string, body: object | string = ""): Promise<string> {
    return this.cluster.ask(0, subject, body, success);
  }

  /** Publishes one job for each letter, which is the last token of its subject. */
  async publish(tokens: string): Promise<void> {
    for (const token of tokens) {
      await this.cluster.client(0).request(`k.${token}`, token);
    }
  }

  /** Responds to the next jobs, and returns their letters. */
  async work(count: number, response = "+ACK"): Promise<string> {
    const client = this.cluster.client(0);
    const taken: Received[] = [];
    await client.pull(next, `${count}`, (message) => taken.push(message) === count);
    await Promise.all(taken.map(({ reply }) => client.request(reply, response)));
    return taken.map(({ body }) => body).join("");
  }

  async restart(fault: "kill" | "losePower"): Promise<void> {
    for (let at = 0; at < this.#replicas; at++) {
      this.#syncConsumerFiles(at);
      this.cluster[fault](at);
      this.cluster.start(at);
    }
    await this.cluster.pause(8000);
  }

  /**
   * With a sync interval, a power failure may undo the consumer's changes too, and finished jobs
   * then come again. These tests are about the case in which it undoes only the removals.
   */
  #syncConsumerFiles(at: number): void {
    const { disk } = this.cluster.machine(at);
    for (const path of [...disk.files().keys()].filter((one) => one.includes("/consumers/"))) {
      using file = disk.openFile(path, "update");
      file.syncNow();
      for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
        disk.syncDirectoryNow(path.slice(0, end));
      }
    }
  }

  async expectStored(sequences: readonly number[]): Promise<void> {
    const { state } = JSON.parse(await this.ask("$JS.API.STREAM.INFO.S"));
    expect([state.messages, state.first_seq]).toEqual([sequences.length, sequences[0]]);
    for (const seq of sequences) {
      await this.ask("$JS.API.STREAM.MSG.GET.S", { seq });
    }
    if (this.#replicas > 1) {
      const replicas = [...localReplicas(this.cluster, "S").values()];
      expect(replicas.map(({ store }) => store.state.messages)).toEqual(
        Array(this.#replicas).fill(sequences.length),
      );
    }
  }
}
