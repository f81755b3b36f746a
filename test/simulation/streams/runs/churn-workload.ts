// Streams that are created, purged and deleted, each request sent exactly once. A confirmed
// deletion must be final, a confirmed creation must last, and a confirmed purge must never remove a
// message that was published after it.

import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { type Load, Publisher, sequenceOf, success, type Workload } from "../support/workload.ts";

const config = { name: "HOST", subjects: ["host"], num_replicas: 3 };
/** Longer than a server keeps a request that it could replay. */
const lateRequestMillis = 11_000;
const timeoutMillis = 30_000;

export class ChurnWorkload implements Workload {
  readonly config: Workload["config"] = config;
  readonly #load: Load;
  readonly #publisher: Publisher;
  /** Streams that must exist, with the sequence of a message that they must store, or 0. */
  readonly #kept: Map<string, number> = new Map();
  readonly #deleted: Set<string> = new Set();

  constructor(load: Load) {
    this.#load = load;
    this.#publisher = new Publisher(load, "host");
  }

  async create(): Promise<void> {
    await this.#load.cluster.ask(0, "$JS.API.STREAM.CREATE.HOST", config, success);
  }

  async run(): Promise<void> {
    for (let count = 0; await this.#load.next(300); count++) {
      await this.#churn(`C${count}`);
    }
  }

  fill(): Promise<void> {
    return this.#publisher.fill();
  }

  async check(): Promise<void> {
    const { cluster } = this.#load;
    await this.#publisher.publishLast();
    await cluster.pause(lateRequestMillis);
    const names = await cluster.ask(0, "$JS.API.STREAM.NAMES", "", success);
    const streams = (JSON.parse(names) as { streams: readonly string[] | null }).streams ?? [];
    const resurrected = streams.filter((name) => this.#deleted.has(name));
    if (resurrected.length > 0) {
      throw new Error(`deleted streams exist again: ${resurrected.join(" ")}`);
    }
    for (const [name, kept] of [...this.#kept, [config.name, 0] as const]) {
      if (!streams.includes(name)) {
        throw new Error(`stream ${name} was created and has vanished`);
      }
      const messages = await untilReplicasAgree(cluster, name);
      if (kept > 0 && !messages.some(({ sequence }) => sequence === kept)) {
        throw new Error(`stream ${name} lost message ${kept}, published after its purge`);
      }
    }
    for (let waited = 0; this.#leftovers().length > 0; waited += 1000) {
      if (waited > timeoutMillis) {
        throw new Error(`deleted streams left something behind: ${this.#leftovers().join(", ")}`);
      }
      await cluster.pause(1000);
    }
  }

  /** A request without a response may still take effect, so the stream is not used after that. */
  async #churn(name: string): Promise<void> {
    const { random } = this.#load.cluster.simulation;
    const stream = { name, subjects: [name], num_replicas: random.pick([1, 3]) };
    if (!(await this.#request(`CREATE.${name}`, JSON.stringify(stream)))) {
      return;
    }
    this.#kept.set(name, 0);
    if (random.isOne(3)) {
      if (await this.#request(`PURGE.${name}`)) {
        const reply = await this.#load.anyClient().request(name, "kept", "", 1000);
        this.#kept.set(name, sequenceOf(reply));
      }
      return;
    }
    this.#kept.delete(name);
    if (await this.#request(`DELETE.${name}`)) {
      this.#deleted.add(name);
    }
  }

  async #request(action: string, body = ""): Promise<boolean> {
    const client = this.#load.anyClient();
    return success(await client.request(`$JS.API.STREAM.${action}`, body, "", 5000)) !== null;
  }

  #leftovers(): readonly string[] {
    const { cluster } = this.#load;
    return [...this.#deleted].flatMap((name) =>
      cluster.alive
        .filter(
          (at) =>
            localReplicas(cluster, name).has(at) ||
            cluster.machine(at).disk.exists(`/data/jetstream/$G/streams/${name}`),
        )
        .map((at) => `${name} on server ${at}`),
    );
  }
}
