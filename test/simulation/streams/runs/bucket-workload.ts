// A key-value bucket whose few keys are overwritten by pipelined puts, with and without message
// ids. Each key must end with its most recent values, and with exactly as many as its history
// allows.

import { untilReplicasAgree } from "../support/replica-comparison.ts";
import {
  type Load,
  noteAcknowledged,
  Publisher,
  sequenceOf,
  success,
  type Workload,
} from "../support/workload.ts";

const keys = 12;
const maxPipelined = 10;

export class BucketWorkload implements Workload {
  readonly config: Workload["config"] & { readonly max_msgs_per_subject: number };
  readonly #load: Load;
  readonly #publisher: Publisher;
  /** The values by the sequence that acknowledged them. A value begins with its subject. */
  readonly #acknowledged: Map<number, string> = new Map();
  #count = 0;

  constructor(load: Load) {
    const config = {
      name: "KV",
      subjects: ["kv.*"],
      num_replicas: 3,
      ...load.streamSettings,
      discard: "new",
      max_msgs_per_subject: load.cluster.simulation.random.pick([1, 1, 3]),
    };
    this.config = config;
    this.#load = load;
    this.#publisher = new Publisher(load, "kv.fill");
  }

  async create(): Promise<void> {
    await this.#load.cluster.ask(0, "$JS.API.STREAM.CREATE.KV", this.config, success);
  }

  async run(): Promise<void> {
    await Promise.all([this.#write(), this.#write()]);
  }

  fill(): Promise<void> {
    return this.#publisher.fill();
  }

  async check(): Promise<void> {
    await this.#publisher.publishLast();
    const messages = await untilReplicasAgree(this.#load.cluster, "KV");
    const history = this.config.max_msgs_per_subject;
    const kept = Map.groupBy(messages, ({ subject }) => subject);
    for (const [subject, { length }] of kept) {
      if (length > history) {
        throw new Error(`${subject} has ${length} values`);
      }
    }
    for (const [sequence, value] of this.#acknowledged) {
      const values = kept.get(value.slice(0, value.indexOf(" "))) ?? [];
      const isKept = values.some((one) => one.sequence === sequence && one.body === value);
      const isReplaced = values.filter((one) => one.sequence > sequence).length === history;
      if (!(isKept || isReplaced)) {
        throw new Error(
          `"${value}" was acknowledged as ${sequence}, and is neither kept nor replaced`,
        );
      }
    }
  }

  async #write(): Promise<void> {
    const { random } = this.#load.cluster.simulation;
    while (await this.#load.next(120)) {
      const client = this.#load.anyClient();
      const hasIds = random.isOne(2);
      const puts = Array.from({ length: 1 + random.below(maxPipelined) }, async () => {
        const subject = `kv.${random.below(keys)}`;
        const id = ++this.#count;
        const value = `${subject} ${id}`;
        const reply = await client.request(
          subject,
          value,
          hasIds ? `Nats-Msg-Id: ${id}\r\n` : "",
          1000,
        );
        if (sequenceOf(reply) > 0) {
          noteAcknowledged(this.#acknowledged, sequenceOf(reply), value);
        }
      });
      await Promise.all(puts);
    }
  }
}
