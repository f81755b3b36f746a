// Fills two accounts with seeded random streams and consumers. Nothing in them expires within
// decades, so a store that is kept as test data reads the same on any day.

import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { waitUntil } from "../wait-until.ts";
import { ApiSession } from "./api-session.ts";

const decadesNanos = 2e18;

export interface Workload {
  readonly seed: number;
  /** The number of random operations on each stream. */
  readonly steps: number;
  readonly isClustered: boolean;
  /** Adds a stream with several blocks of the default size, and a message of 3 MB. */
  readonly isLarge?: boolean;
}

/** A low `max_bytes` gives small blocks, and only finished blocks are compressed. */
const kinds: Readonly<Record<string, { readonly level?: number } & Record<string, unknown>>> = {
  PLAIN: { duplicate_window: decadesNanos, allow_rollup_hdrs: true, metadata: { owner: "ü" } },
  PACKED: { compression: "s2", max_bytes: 100_000 },
  HISTORY: { max_msgs_per_subject: 2, max_bytes: 100_000 },
  LÄTE: { first_seq: 5_000_000_000, max_msgs: 20 },
  QUEUE: { retention: "workqueue" },
  INTEREST: { retention: "interest" },
  TIMED: { level: 2, allow_msg_ttl: true, allow_msg_schedules: true, allow_rollup_hdrs: true },
};

export async function fillDeployment(url: string, workload: Workload): Promise<void> {
  await using first = await ApiSession.open(url, "a");
  await fillAccount(first, workload);
  // The second account has a stream of the same name.
  await using second = await ApiSession.open(url, "b");
  await second.require("STREAM.CREATE.PLAIN", {
    name: "PLAIN",
    subjects: ["PLAIN.>"],
    duplicate_window: decadesNanos,
  });
  await new RandomStream(second, "PLAIN", new SimulatedRandom(workload.seed + 1)).run(15);
}

async function fillAccount(session: ApiSession, workload: Workload): Promise<void> {
  const random = new SimulatedRandom(workload.seed);
  const level: number = (await session.require("INFO")).api.level ?? 0;
  const create = (name: string, config: object): Promise<unknown> => {
    const replicas = workload.isClustered ? random.pick([1, 2, 3, 3, 3]) : 1;
    return session.require(`STREAM.CREATE.${name}`, { name, num_replicas: replicas, ...config });
  };
  for (const [name, { level: required = 0, ...config }] of Object.entries(kinds)) {
    if (required <= level) {
      await create(name, { subjects: [`${name}.>`], duplicate_window: decadesNanos, ...config });
      await new RandomStream(session, name, random).run(workload.steps);
    }
  }
  await create("EMPTY", { subjects: ["EMPTY.>"] });
  await create("GONE", { subjects: ["GONE.>"] });
  await session.require("STREAM.DELETE.GONE");
  if (workload.isClustered) {
    await create("MEMORY", { subjects: ["MEMORY.>"], storage: "memory" });
    await addConsumer(session, "MEMORY", "kept", {});
  }
  if (workload.isLarge === true) {
    await create("LARGE", { subjects: ["LARGE.>"], compression: random.pick(["s2", "none"]) });
    for (let index = 0; index < 40; index++) {
      await session.publish("LARGE.a", `${index} `.repeat(index === 7 ? 1_500_000 : 100_000));
    }
  }
  await fillBuckets(session, workload.isClustered ? 3 : 1);
  await create("ORIGIN", { subjects: ["ORIGIN.>"] });
  await create("MIRROR", { mirror: { name: "ORIGIN" } });
  await create("SOURCED", { sources: [{ name: "ORIGIN" }] });
  await create("DRAINED", { sources: [{ name: "ORIGIN", filter_subject: "ORIGIN.a" }] });
  await publishToOrigin(session, 5);
  if (level >= 5) {
    // Only these versions remember the position of a source whose messages are all removed.
    await session.require("STREAM.PURGE.DRAINED");
  }
}

/** Returns when the mirror and the sources of ORIGIN have the new messages. */
export async function publishToOrigin(session: ApiSession, count: number): Promise<void> {
  let last = 0;
  for (let index = 0; index < count; index++) {
    last = (await session.publish("ORIGIN.a", `copied ${index}`)).seq;
  }
  for (const name of ["MIRROR", "SOURCED", "DRAINED"]) {
    const hasAll = async (): Promise<boolean> =>
      (await session.require(`STREAM.INFO.${name}`)).state.last_seq >= last;
    await waitUntil(`${name} to catch up`, hasAll, 40_000);
  }
}

async function fillBuckets({ connection }: ApiSession, replicas: number): Promise<void> {
  const bucket = await new Kvm(connection).create("settings", { history: 3, replicas });
  for (let index = 0; index < 20; index++) {
    await bucket.put(`key.${index % 4}`, `value ${index}`);
  }
  await bucket.delete("key.1");
  await bucket.purge("key.2");
  const objects = await new Objm(connection).create("files", { replicas });
  for (const name of ["one", "two", "one"]) {
    await objects.putBlob({ name, options: { max_chunk_size: 100 } }, Buffer.from(name.repeat(90)));
  }
}

function addConsumer(
  session: ApiSession,
  stream: string,
  name: string,
  config: object,
): Promise<unknown> {
  return session.require(`CONSUMER.CREATE.${stream}.${name}`, {
    stream_name: stream,
    config: { durable_name: name, ack_policy: "explicit", ack_wait: decadesNanos, ...config },
  });
}

class RandomStream {
  readonly #session: ApiSession;
  readonly #name: string;
  readonly #random: SimulatedRandom;
  readonly #consumers: string[] = [];
  readonly #unacknowledged: Set<number> = new Set();
  #last = 0;

  constructor(session: ApiSession, name: string, random: SimulatedRandom) {
    this.#session = session;
    this.#name = name;
    this.#random = random;
  }

  async run(steps: number): Promise<void> {
    const [session, name, random] = [this.#session, this.#name, this.#random];
    await this.#addConsumer("all", { max_deliver: 3 });
    for (let step = 0; step < steps; step++) {
      const roll = random.below(100);
      if (roll < 64) {
        await this.#publish(step);
      } else if (roll < 88) {
        await this.#consume(random.pick(this.#consumers));
      } else if (roll < 96) {
        const seq = Math.max(this.#last - random.below(20), 1);
        // nats-server counts a deleted message as unacknowledged until its ack wait ends. Midge
        // does not.
        if (!this.#unacknowledged.has(seq)) {
          await session.api(`STREAM.MSG.DELETE.${name}`, { seq, no_erase: random.isOne(2) });
        }
      } else if (roll < 98) {
        await this.#purge();
      } else if (name !== "QUEUE") {
        await this.#addConsumer(`c${step}`, random.pick(this.#consumerKinds()));
      }
    }
    if (name === "TIMED") {
      const schedule = {
        "Nats-Schedule": "@at 2099-01-01T00:00:00Z",
        "Nats-Schedule-Target": "TIMED.0",
      };
      await session.publish("TIMED.later", "scheduled", schedule);
    }
  }

  #consumerKinds(): readonly object[] {
    return [
      { filter_subject: `${this.#name}.1` },
      { deliver_policy: "new", num_replicas: this.#name === "INTEREST" ? 0 : 1 },
      { ack_policy: "all" },
      { deliver_policy: "last" },
    ];
  }

  async #addConsumer(name: string, config: object): Promise<void> {
    await addConsumer(this.#session, this.#name, name, config);
    this.#consumers.push(name);
  }

  async #publish(step: number): Promise<void> {
    const random = this.#random;
    const fields = random.pick<Record<string, string>>([
      {},
      { "Nats-Msg-Id": `id-${step}` },
      { Trace: "x".repeat(random.below(60) + 1) },
      this.#name === "TIMED" ? { "Nats-TTL": random.pick(["500000h", "never"]) } : {},
    ]);
    const body = `${step} `.repeat(random.below(this.#name === "PACKED" ? 1500 : 300));
    this.#last = (
      await this.#session.publish(`${this.#name}.${random.below(5)}`, body, fields)
    ).seq;
  }

  async #consume(consumer: string): Promise<void> {
    const message = await this.#session.next(this.#name, consumer);
    const drawn = this.#random.pick(["+ACK", "+ACK", "+ACK", "-NAK", null]);
    // A purge by subject may delete these, and nats-server would then still count them as
    // unacknowledged.
    const reply = message?.subject.endsWith(".2") ? "+ACK" : drawn;
    if (message?.reply && reply !== "+ACK") {
      this.#unacknowledged.add(Number(message.reply.split(".")[5]));
    }
    if (message?.reply && reply !== null) {
      await this.#session.connection.request(message.reply, reply, { timeout: 10_000 });
    }
    if (message !== null && reply === "-NAK") {
      // The time of a redelivery that is due is not stored exactly, so none is left due.
      await this.#session.next(this.#name, consumer);
    }
  }

  async #purge(): Promise<void> {
    const request = this.#random.pick([
      { filter: `${this.#name}.2` },
      { keep: 15 },
      { seq: Math.max(this.#last - 25, 2) },
      {},
    ]);
    await this.#session.require(`STREAM.PURGE.${this.#name}`, request);
  }
}
