// A work queue or an interest stream with deduplication. Every acknowledged message must reach each
// consumer and then leave every replica, and every replica must still recognise its id as a
// duplicate.

import { sequenceOfId } from "../../../support/jetstream/stream-difference.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { type Load, Publisher, success, type Workload } from "../support/workload.ts";
import { CheckedConsumer } from "./checked-consumer.ts";

const hourNanos = 3_600_000_000_000;
const idSyncMillis = 1000;

export class QueueWorkload implements Workload {
  readonly config: Workload["config"];
  readonly #load: Load;
  readonly #publisher: Publisher;
  readonly #consumers: readonly CheckedConsumer[];

  constructor(load: Load) {
    const isInterest = load.cluster.simulation.random.isOne(3);
    const config = {
      name: "Q",
      subjects: ["q"],
      num_replicas: 3,
      ...load.streamSettings,
      retention: isInterest ? "interest" : "workqueue",
      duplicate_window: hourNanos,
    };
    this.config = config;
    this.#load = load;
    this.#publisher = new Publisher(load, "q");
    const names = isInterest ? ["A", "B"] : ["A"];
    this.#consumers = names.map((name) => new CheckedConsumer(load, "Q", name));
  }

  async create(): Promise<void> {
    await this.#load.cluster.ask(0, "$JS.API.STREAM.CREATE.Q", this.config, success);
    for (const consumer of this.#consumers) {
      await consumer.create();
    }
  }

  async run(): Promise<void> {
    await Promise.all([this.#publisher.run(), ...this.#consumers.map((one) => one.run())]);
  }

  fill(): Promise<void> {
    return this.#publisher.fill();
  }

  async check(): Promise<void> {
    const { cluster } = this.#load;
    const { acknowledged } = this.#publisher;
    await this.#publisher.publishLast();
    await Promise.all(this.#consumers.map((consumer) => consumer.drain(acknowledged.values())));
    const left = await untilReplicasAgree(cluster, "Q");
    if (left.length > 0) {
      const sequences = left.map(({ sequence }) => sequence).join(" ");
      throw new Error(`consumed messages stay in the stream: ${sequences}`);
    }
    for (const [at, { view }] of localReplicas(cluster, "Q")) {
      const forgotten = [...acknowledged].filter(
        ([sequence, id]) =>
          sequenceOfId(view, id) !== sequence && !this.#mayBeForgotten(sequence, id),
      );
      if (forgotten.length > 0) {
        const ids = forgotten.map(([, id]) => id).join(" ");
        throw new Error(`server ${at} has forgotten the message ids ${ids}`);
      }
    }
  }

  /**
   * An unreplicated stream syncs the ids of removed messages a second later, so a power cut can
   * lose those of the last second.
   */
  #mayBeForgotten(sequence: number, id: string): boolean {
    const received = Math.max(...this.#consumers.map((one) => one.receivedMillis.get(id) ?? 0));
    return this.#load.unreplicatedPowerCuts.some(
      ({ millis, lastSequence }) => sequence <= lastSequence && received >= millis - idSyncMillis,
    );
  }
}
