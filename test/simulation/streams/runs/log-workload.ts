// A stream from which nothing is removed. Every acknowledged message must be stored once, at its
// sequence, on every replica, and must reach the consumer. Conditional writers must form a chain,
// and read their own writes with direct gets.

import { type StoredMessage, untilReplicasAgree } from "../support/replica-comparison.ts";
import {
  idOf,
  type Load,
  noteAcknowledged,
  Publisher,
  sequenceOf,
  success,
  type Workload,
} from "../support/workload.ts";
import { CheckedConsumer } from "./checked-consumer.ts";

const chainSubject = "s.chain";
const config = { name: "S", subjects: ["s.*"], num_replicas: 3, allow_direct: true };

export class LogWorkload implements Workload {
  readonly config: Workload["config"];
  readonly #load: Load;
  readonly #publisher: Publisher;
  readonly #consumer: CheckedConsumer;

  constructor(load: Load) {
    this.config = { ...config, ...load.streamSettings };
    this.#load = load;
    this.#publisher = new Publisher(load, "s.a");
    this.#consumer = new CheckedConsumer(load, config.name, "D");
  }

  async create(): Promise<void> {
    await this.#load.cluster.ask(0, "$JS.API.STREAM.CREATE.S", this.config, success);
    await this.#consumer.create();
  }

  async run(): Promise<void> {
    const writers = [0, 1].map((writer) => this.#writeChain(writer));
    await Promise.all([...writers, this.#publisher.run(), this.#consumer.run()]);
  }

  fill(): Promise<void> {
    return this.#publisher.fill();
  }

  async check(): Promise<void> {
    await this.#publisher.publishLast();
    const messages = await untilReplicasAgree(this.#load.cluster, config.name);
    const ids = new Map(messages.map(({ sequence, body }) => [sequence, idOf(body)]));
    for (const [sequence, id] of this.#publisher.acknowledged) {
      if (ids.get(sequence) !== id) {
        throw new Error(`${sequence} was acknowledged for ${id}, but holds ${ids.get(sequence)}`);
      }
    }
    if (messages.at(-1)?.sequence !== messages.length) {
      throw new Error(`the stream has gaps: ${[...ids.keys()].join(" ")}`);
    }
    if (new Set(ids.values()).size < ids.size) {
      throw new Error(`a message was stored twice: ${[...ids.values()].join(" ")}`);
    }
    checkChain(messages);
    await this.#consumer.drain(ids.values());
    await untilReplicasAgree(this.#load.cluster, config.name);
  }

  /** Each write expects the last sequence that this writer knows for the subject. */
  async #writeChain(writer: number): Promise<void> {
    let last = 0;
    for (let count = 0; await this.#load.next(500); count++) {
      const client = this.#load.anyClient();
      const body = `after ${last}, ${writer}-${count}`;
      const expected = `Nats-Expected-Last-Subject-Sequence: ${last}\r\n`;
      const reply = await client.request(chainSubject, body, expected, 1000);
      const sequence = sequenceOf(reply);
      last = sequence || Number(/wrong last sequence: (\d+)/.exec(reply?.body ?? "")?.[1] ?? last);
      if (sequence > 0) {
        noteAcknowledged(this.#publisher.acknowledged, sequence, body);
        const read = await client.request(`$JS.API.DIRECT.GET.S.${chainSubject}`, "", "", 1000);
        checkOwnWrite(read?.headers ?? "", sequence);
      }
    }
  }
}

/** A direct get may fail, but it must not return an older message or "not found". */
function checkOwnWrite(headers: string, written: number): void {
  const read = Number(/Nats-Sequence: (\d+)/.exec(headers)?.[1] ?? written);
  if (read < written || headers.startsWith("NATS/1.0 404")) {
    throw new Error(`a direct get missed write ${written} through the same server: ${headers}`);
  }
}

function checkChain(messages: readonly StoredMessage[]): void {
  let last = 0;
  for (const { sequence, body } of messages.filter(({ subject }) => subject === chainSubject)) {
    if (!body.startsWith(`after ${last},`)) {
      throw new Error(`${sequence} says "${body}", but follows ${last}`);
    }
    last = sequence;
  }
}
