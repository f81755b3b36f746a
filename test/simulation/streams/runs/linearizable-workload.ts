// A bucket with linearizable reads, often with a mirror. No get, through any server, may return a
// value older than one that was acknowledged or read before the get began, or a value whose removal
// was confirmed before then.

import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { type Load, Publisher, sequenceOf, success, type Workload } from "../support/workload.ts";

const timeoutMillis = 400;
const hotKeys = ["s.a", "s.b"];
/**
 * A re-created bucket starts this much higher, so that sequences order the values of all
 * incarnations.
 */
const incarnationSequences = 1_000_000;
/** The guarantee begins this long after the update that switches it on. */
const activationMillis = 3000;
/** Values are large enough for an idle replica to compact its log. */
const value = "v".repeat(2000);

/** Returns the sequence of the key's value, 0 if the key has none, or null if the get failed. */
type Read = (client: SimulatedClient, key: string) => Promise<number | null>;

function directResult(reply: Received | null): number | null {
  const found = /Nats-Sequence: (\d+)/.exec(reply?.headers ?? "");
  const absent = reply?.headers.startsWith("NATS/1.0 404") ? 0 : null;
  return found === null ? absent : Number(found[1]);
}

/** The kinds of get on the stream "S". */
export const reads: readonly Read[] = [
  async (client, key) =>
    directResult(await client.request(`$JS.API.DIRECT.GET.S.${key}`, "", "", timeoutMillis)),
  async (client, key) => {
    const body = JSON.stringify({ last_by_subj: key });
    return directResult(await client.request("$JS.API.DIRECT.GET.S", body, "", timeoutMillis));
  },
  async (client, key) => {
    const body = JSON.stringify({ last_by_subj: key });
    const reply = await client.request("$JS.API.STREAM.MSG.GET.S", body, "", timeoutMillis);
    const { message, error } = JSON.parse(reply?.body || "{}");
    return error?.err_code === 10037 ? 0 : (message?.seq ?? null);
  },
];

/** What the clients know about one key. */
interface Knowledge {
  /** The highest sequence that was acknowledged or read. */
  latest: number;
  /** The removal of the values below this sequence was confirmed. */
  removedBelow: number;
  /** The removal of the values below this sequence was requested. */
  mayBeRemovedBelow: number;
}

export class LinearizableWorkload implements Workload {
  config: Workload["config"] & { readonly first_seq: number; readonly metadata: object };
  readonly #load: Load;
  readonly #publisher: Publisher;
  readonly #keys: Map<string, Knowledge> = new Map();
  #answered = 0;

  constructor(load: Load, change: object = {}) {
    const config = {
      name: "S",
      subjects: ["s.*"],
      num_replicas: 3,
      allow_direct: true,
      max_msgs_per_subject: load.cluster.simulation.random.pick([1, 3]),
      first_seq: 1,
      metadata: { "midge.reads": "linearizable" },
      ...change,
    };
    this.config = config;
    this.#load = load;
    this.#publisher = new Publisher(load, "s.fill");
    for (const key of hotKeys) {
      this.#add(key);
    }
  }

  /** Some buckets get the setting only through an update, after their mirror exists. */
  async create(): Promise<void> {
    const { cluster } = this.#load;
    const { random } = cluster.simulation;
    const isEdited = random.isOne(3);
    const first = isEdited ? { ...this.config, metadata: {} } : this.config;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", first, success);
    for (const [index, replicas] of random.pick([[], [1], [1, 1], [3]]).entries()) {
      const mirror = { name: `M${index}`, mirror: { name: "S" }, num_replicas: replicas };
      await cluster.ask(0, `$JS.API.STREAM.CREATE.${mirror.name}`, mirror, success);
    }
    if (isEdited) {
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", this.config, success);
      await cluster.pause(activationMillis);
    }
  }

  async run(): Promise<void> {
    const servers = Array.from({ length: this.#load.size }, (_, at) => at);
    await Promise.all(servers.flatMap((at) => [this.#write(at), this.#keepReading(at)]));
  }

  fill(): Promise<void> {
    return this.#publisher.fill();
  }

  async recreate(through: number): Promise<void> {
    const { cluster } = this.#load;
    const first = this.config.first_seq + incarnationSequences;
    this.config = { ...this.config, first_seq: first };
    // A key that is added from now on may be written to the new bucket first.
    const known = [...this.#keys.values()];
    await cluster.ask(through, "$JS.API.STREAM.DELETE.S", "", (reply) =>
      reply.body.includes('"err_code":10059') ? "" : success(reply),
    );
    for (const knowledge of known) {
      knowledge.removedBelow = Math.max(knowledge.removedBelow, first);
    }
    await cluster.ask(through, "$JS.API.STREAM.CREATE.S", this.config, success);
  }

  /** Every server must answer gets again after the faults. */
  async check(): Promise<void> {
    const { cluster } = this.#load;
    await this.#publisher.publishLast();
    await untilReplicasAgree(cluster, "S");
    for (const at of cluster.alive) {
      const before = this.#answered;
      for (let tries = 0; this.#answered < before + reads.length; tries++) {
        if (tries === 60) {
          throw new Error(`gets through server ${at} still fail after all faults were healed`);
        }
        await this.#read(at);
        await cluster.pause(tries < reads.length ? 0 : 250);
      }
    }
  }

  #add(key: string): [string, Knowledge] {
    const knowledge = { latest: 0, removedBelow: 0, mayBeRemovedBelow: 0 };
    this.#keys.set(key, knowledge);
    return [key, knowledge];
  }

  #anyKey(count: number): [string, Knowledge] {
    return this.#load.cluster.simulation.random.pick([...this.#keys].slice(0, count));
  }

  /**
   * Overwrites the hot keys. Now and then it writes a new key and purges it, so that only a removal
   * hides its value.
   */
  async #write(at: number): Promise<void> {
    const { cluster } = this.#load;
    const client = cluster.client(at);
    while (await this.#load.next(150)) {
      const isPurged = cluster.simulation.random.isOne(4);
      const [key, known] = isPurged
        ? this.#add(`s.${this.#keys.size}`)
        : this.#anyKey(hotKeys.length);
      const sequence = sequenceOf(await client.request(key, value, "", timeoutMillis));
      known.latest = Math.max(known.latest, sequence);
      if (isPurged && sequence > 0) {
        known.mayBeRemovedBelow = sequence + 1;
        const purge = JSON.stringify({ filter: key, seq: sequence + 1 });
        // A server that has missed the deletion may confirm the purge for the former bucket.
        const hasFormerBucket = [...localReplicas(cluster, "S").values()].some(
          ({ config }) => config.firstSequence < this.config.first_seq,
        );
        if (success(await client.request("$JS.API.STREAM.PURGE.S", purge, "", timeoutMillis))) {
          const isSameBucket = sequence >= this.config.first_seq && !hasFormerBucket;
          known.removedBelow = Math.max(known.removedBelow, isSameBucket ? sequence + 1 : 0);
        }
      }
    }
  }

  /**
   * A get does not wait for the previous one, so that one that hangs does not hide a short period
   * of stale responses.
   */
  async #keepReading(at: number): Promise<void> {
    const failures: unknown[] = [];
    const started: Promise<unknown>[] = [];
    while (failures.length === 0 && (await this.#load.next(120))) {
      started.push(this.#read(at).catch((failure: unknown) => failures.push(failure)));
    }
    await Promise.all(started);
    if (failures.length > 0) {
      throw failures[0];
    }
  }

  async #read(at: number): Promise<void> {
    const { cluster } = this.#load;
    const { random } = cluster.simulation;
    const [key, known] = this.#anyKey(random.pick([hotKeys.length, this.#keys.size]));
    const { latest, removedBelow } = known;
    const sequence = await random.pick(reads)(cluster.client(at), key);
    if (sequence === null) {
      return;
    }
    const mayBeAbsent = latest < Math.max(known.mayBeRemovedBelow, this.config.first_seq);
    if (sequence === 0 ? !mayBeAbsent : sequence < Math.max(latest, removedBelow)) {
      const before = `${latest} was known, and values below ${removedBelow} were removed`;
      throw new Error(`stale read: ${key} is at ${sequence} through server ${at}, but ${before}`);
    }
    known.latest = Math.max(known.latest, sequence);
    this.#answered++;
  }
}

export class UnreplicatedLinearizableWorkload extends LinearizableWorkload {
  constructor(load: Load) {
    super(load, { num_replicas: 1 });
  }
}
