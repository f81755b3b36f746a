// One simulated run in which any number of servers lose power while a stream with write caching is
// busy and the disks are slow. The stream must resume with identical replicas, and may lack only
// recent messages that a warning has announced.

import { sequenceOfId } from "../../../support/jetstream/stream-difference.ts";
import {
  drawPartialFailure,
  hasLastingFailure,
  type PartialFailure,
} from "../../host/partial-failure.ts";
import { failLastingly } from "../support/lasting-failure.ts";
import {
  localReplicas,
  type StoredMessage,
  untilReplicasAgree,
} from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, publish } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { idOf, sequenceOf, success } from "../support/workload.ts";

const keys = 5;
/** No simulated disk takes this long for the writes in its queue. */
const maxLostMillis = 2500;
/** A journal overlaps its writes only on a disk that has always been this slow. */
const steadySyncMillis = 60;
const limits = [
  {},
  { max_msgs_per_subject: 1 },
  { max_msgs: 10 },
  { retention: "workqueue" },
] as const;

interface Acknowledged {
  readonly id: string;
  readonly sequence: number;
  readonly millis: number;
}

export class CacheLossRun {
  readonly history: string[] = [];
  lostMessages = 0;
  /**
   * The failures that interrupted several direct writes of a journal, of which any parts survive.
   */
  tornOverlaps = 0;
  /** The failures that left a journal's write mixed with the old batches of a recycled file. */
  tornRecycledFiles = 0;
  readonly #failsLastingly: boolean;
  readonly #recycles: boolean;
  readonly #storage: "file" | "memory";
  readonly #rounds: number;
  readonly #cluster: StreamCluster;
  readonly #servers: readonly number[];
  readonly #limit: (typeof limits)[number];
  /** The subject of every message that was sent, by its id. */
  readonly #sent: Map<string, string> = new Map();
  readonly #consumed: Set<string> = new Set();
  #acknowledged: Acknowledged[] = [];
  #isBusy = false;

  constructor(seed: number) {
    this.#servers = seed % 10 === 5 ? [0, 1, 2, 3, 4] : [0, 1, 2];
    this.#failsLastingly = hasLastingFailure(seed);
    // The default applies to the stream with which a lasting failure is checked.
    this.#cluster = new StreamCluster(seed, this.#servers, { cachesWrites: this.#failsLastingly });
    this.#limit = this.#cluster.simulation.random.pick(limits);
    this.#storage = seed % 3 === 0 ? "memory" : "file";
    this.#recycles = seed % 3 === 1;
    this.#rounds = seed % 4 === 2 ? 2 : 1;
    this.history.push(`cache-loss, seed ${seed}: ${this.#storage} ${JSON.stringify(this.#limit)}`);
  }

  get consumedMessages(): number {
    return this.#consumed.size;
  }

  run(): Promise<void> {
    const cluster = this.#cluster;
    return cluster.play(async () => {
      for (const at of this.#recycles ? this.#servers : []) {
        cluster.machine(at).disk.extraSyncMillis = steadySyncMillis;
      }
      await createStream(cluster, "S", {
        ...this.#limit,
        storage: this.#storage,
        subjects: ["s.*"],
        num_replicas: this.#servers.length,
        duplicate_window: 3_600_000_000_000,
        metadata: { "midge.write_caching": "true" },
      });
      const config = { durable_name: "D", ack_policy: "explicit" };
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", { stream_name: "S", config }, success);
      await untilHealthy(cluster);
      if (this.#recycles) {
        await this.#recycleJournals();
      }
      for (let round = 0; round < this.#rounds; round++) {
        await this.#round();
      }
      if (this.#failsLastingly) {
        const { repair } = await failLastingly(cluster, {
          servers: this.#servers,
          victim: cluster.simulation.random.pick(this.#servers),
          onFailure: ({ description }) => this.history.push(`lasting: ${description}`),
        });
        repair();
        this.#checkContents(await untilReplicasAgree(cluster, "S"));
      }
    });
  }

  /**
   * Fills the journals through another stream until each of them continues in a file that it has
   * used before.
   */
  async #recycleJournals(): Promise<void> {
    const cluster = this.#cluster;
    await createStream(cluster, "F", { num_replicas: this.#servers.length, max_msgs: 1 });
    for (let file = 0; file < 2; file++) {
      await publish(cluster, 0, "F", new Array(5).fill("x".repeat(530_000)));
      await cluster.pause(4000);
    }
  }

  /**
   * The reaction to a slow or hung disk or to a partial partition may be at any step when the power
   * fails.
   */
  async #failPartially(): Promise<PartialFailure> {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const at = random.pick(this.#servers);
    const other = cluster.machine((at + 1) % this.#servers.length);
    const failure = drawPartialFailure(
      cluster.simulation,
      cluster.machine(at).address,
      other.address,
    );
    this.history.push(failure.description);
    await cluster.pause(random.below(random.isOne(3) ? 6000 : 2500));
    return failure;
  }

  /**
   * Times the failure of recycled journals so that it interrupts several writes, if they overlap
   * within a second.
   */
  async #untilWritesOverlap(servers: readonly number[]): Promise<void> {
    const overlaps = (at: number): boolean => this.#cluster.machine(at).disk.overwriting.length > 1;
    for (let left = this.#recycles ? 500 : 0; left > 0 && !servers.some(overlaps); left--) {
      await this.#cluster.pause(2);
    }
  }

  async #round(): Promise<void> {
    const cluster = this.#cluster;
    const { random, time } = cluster.simulation;
    const seen = this.#servers.map((at) => cluster.complaintsOf(at).length);
    for (const at of this.#servers) {
      cluster.machine(at).disk.extraSyncMillis = this.#recycles
        ? steadySyncMillis
        : random.pick([0, 30, 30, 60, 300]);
    }
    this.#isBusy = true;
    const padding = "x".repeat(random.pick([0, 0, 0, 30_000]));
    const clients = Promise.all([this.#publish(0, padding), this.#publish(1, ""), this.#consume()]);
    await cluster.pause(200 + random.below(random.isOne(4) ? 2500 : 800));
    const partialMillis = time.monotonicMillis();
    const partial = random.isOne(2) ? await this.#failPartially() : null;
    const failed = this.#servers.filter(() => !random.isOne(4));
    const survivor = this.#servers.find((at) => !failed.includes(at));
    if (survivor !== undefined && random.isOne(2)) {
      this.history.push(`isolate ${survivor}`);
      cluster.cutOff(survivor);
      await cluster.pause(random.below(400));
    }
    await this.#untilWritesOverlap(failed);
    const failedMillis = time.monotonicMillis();
    this.history.push(`${Math.round(failedMillis)} fail ${failed.join(" ")}`);
    this.#isBusy = false;
    for (const at of failed) {
      this.#crash(at);
      seen[at] = 0;
    }
    await clients;
    for (const at of this.#servers) {
      cluster.machine(at).disk.extraSyncMillis = 0;
    }
    for (const at of failed) {
      cluster.start(at);
      await cluster.pause(random.below(random.isOne(4) ? 1000 : 100));
    }
    partial?.repair();
    cluster.simulation.network.healAll();
    await untilHealthy(cluster);
    const messages = await untilReplicasAgree(cluster, "S");
    await cluster.ask(0, "$JS.API.CONSUMER.INFO.S.D", "", success);
    const isErased = this.#storage === "memory" && survivor === undefined;
    const log = this.#servers.flatMap((at) => cluster.complaintsOf(at).slice(seen[at])).join("\n");
    // A memory stream resumes from a survivor, which the partial failure may have kept behind.
    const lossFromMillis = isErased
      ? 0
      : (this.#storage === "memory" ? partialMillis : failedMillis) - maxLostMillis;
    this.#checkLoss(log, failed.length * 2 > this.#servers.length ? lossFromMillis : Infinity);
    this.#checkContents(messages);
  }

  #crash(at: number): void {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const { disk } = cluster.machine(at);
    this.tornOverlaps += disk.overwriting.length > 1 ? 1 : 0;
    // A killed process leaves all of the stream's writes, but not the journal's queue.
    if (random.isOne(3)) {
      cluster.kill(at);
    } else {
      cluster.losePower(at);
    }
    this.tornRecycledFiles += disk.tornRecycledFiles;
  }

  #checkLoss(log: string, lossFromMillis: number): void {
    const problem = /.*(halted|comparison|ends before|other entries).*/.exec(log);
    if (problem !== null) {
      throw new Error(problem[0]);
    }
    const announced = Number(/messages after sequence (\d+)/.exec(log)?.[1] ?? Infinity);
    this.#acknowledged = this.#acknowledged.filter(({ id, sequence, millis }) => {
      const isKept = this.#sequenceOf(id) === sequence;
      if (!isKept && (sequence <= announced || millis < lossFromMillis)) {
        throw new Error(
          `${id}, acknowledged as ${sequence} at ${millis}, is lost; announced: ${announced}`,
        );
      }
      this.lostMessages += isKept ? 0 : 1;
      return isKept;
    });
  }

  /**
   * The known ids must be those of the sequences from 1 on, and the messages those that the limit
   * leaves of them.
   */
  #checkContents(messages: readonly StoredMessage[]): void {
    const [stream] = localReplicas(this.#cluster, "S").values();
    const ids = [...this.#sent.keys()].filter((id) => this.#sequenceOf(id) > 0);
    ids.sort((one, other) => this.#sequenceOf(one) - this.#sequenceOf(other));
    if (ids.length !== stream?.store.state.lastSequence) {
      throw new Error(
        `${ids.length} ids are known for ${stream?.store.state.lastSequence} sequences`,
      );
    }
    const found = messages.map(({ body }) => idOf(body));
    const newest = new Map(ids.map((id) => [this.#sent.get(id), id]));
    const limit = this.#limit;
    const wanted = ids
      .slice("max_msgs" in limit ? -limit.max_msgs : 0)
      .filter((id) => !("max_msgs_per_subject" in limit) || newest.get(this.#sent.get(id)) === id)
      .filter((id) => !("retention" in limit && this.#consumed.has(id)) || found.includes(id));
    if (found.join() !== wanted.join()) {
      throw new Error(`the stream has ${found.join()} instead of ${wanted.join()}`);
    }
  }

  #sequenceOf(id: string): number {
    const all = [...localReplicas(this.#cluster, "S").values()].map(({ view }) =>
      sequenceOfId(view, id),
    );
    if (new Set(all).size > 1) {
      throw new Error(`the replicas know ${id} as ${all.join(", ")}`);
    }
    return all[0] ?? 0;
  }

  async #publish(at: number, padding: string): Promise<void> {
    const { random, time } = this.#cluster.simulation;
    while (this.#isBusy) {
      const [id, subject] = [`m${this.#sent.size}`, `s.${random.below(keys)}`];
      this.#sent.set(id, subject);
      const sequence = sequenceOf(
        await this.#cluster
          .client(at)
          .request(subject, `${id}|${padding}`, `Nats-Msg-Id: ${id}\r\n`, 700),
      );
      if (sequence > 0) {
        this.#acknowledged.push({ id, sequence, millis: time.monotonicMillis() });
      }
      await this.#cluster.pause(1 + random.below(80));
    }
  }

  async #consume(): Promise<void> {
    const client = this.#cluster.client(2);
    using _deliveries = client.subscribe("deliveries", ({ body, reply }) => {
      if (reply !== "") {
        this.#consumed.add(idOf(body));
        client.publish(reply, "");
      }
    });
    while (this.#isBusy) {
      client.publish("$JS.API.CONSUMER.MSG.NEXT.S.D", '{"no_wait":true,"batch":4}', "deliveries");
      await this.#cluster.pause(100);
    }
  }
}
