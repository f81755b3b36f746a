// Generates the operations of a tiered storage simulation: publishes, removals, edits and reads
// with random arguments.

import type { SimulatedRandom } from "../host/simulated-random.ts";
import type { StreamCluster } from "../streams/support/stream-cluster.ts";
import { oracleServer, type Publication, type StreamPair } from "./stream-pair.ts";
import type { TierFaults } from "./tier-faults.ts";
import { keepNothing } from "./tier-world.ts";

const noLimits = { max_msgs: -1, max_bytes: -1, max_msgs_per_subject: -1 };
const dayMillis = 86_400_000;
const duplicateWindowNanos = 3600e9;
const filters = ["s.a.0", "s.a.1", "s.b.2", "s.a.*", "s.*.1", "s.b.>", "s.rare", "s.none"];
export const tierSettings: readonly object[] = [
  keepNothing,
  keepNothing,
  keepNothing,
  { "midge.tier.local_bytes": "6000" },
  { "midge.tier.local_age": "1s" },
];

interface Stored {
  readonly message: Publication;
  /** The wall times between which the tiered stream stored the message. */
  readonly sentMillis: number;
  readonly ackedMillis: number;
  /** The number of disruptions before that. */
  readonly disruptions: number;
}

export class TierWorkload {
  replicas: number;
  /** The creation time of the current tiered stream. */
  createdNanos = 0n;
  /**
   * The erased messages of the current stream: their sequences, and a text that only their bodies
   * contain.
   */
  readonly erased: Map<number, string> = new Map();
  readonly #cluster: StreamCluster;
  readonly #pair: StreamPair;
  readonly #faults: TierFaults;
  readonly #random: SimulatedRandom;
  /** The settings that both streams have. */
  #config: object = {};
  #metadata: object = {};
  /** By sequence, from 1. */
  #stored: Stored[] = [];
  /** The number of messages whose IDs may have left the duplicate window. */
  #forgottenIds = 0;
  #published = 0;
  /**
   * After a clock step, the timestamps no longer say which messages the two streams have at a time.
   */
  #hasStepped = false;

  constructor(cluster: StreamCluster, pair: StreamPair, faults: TierFaults) {
    this.#cluster = cluster;
    this.#pair = pair;
    this.#faults = faults;
    this.#random = cluster.simulation.random.fork();
    this.replicas = faults.servers.length;
  }

  get isTiered(): boolean {
    return Object.keys(this.#metadata).length > 0;
  }

  async create(metadata: object = this.#random.pick([...tierSettings, {}, {}])): Promise<void> {
    const compression = this.#random.pick(["none", "s2"]);
    const fixed = {
      allow_direct: true,
      allow_rollup_hdrs: true,
      duplicate_window: duplicateWindowNanos,
    };
    this.#config = { name: "S", subjects: ["s.>"], compression, ...fixed };
    this.#metadata = metadata;
    this.#stored = [];
    this.#forgottenIds = 0;
    this.#hasStepped = false;
    this.erased.clear();
    this.#note("create", { compression, metadata });
    await this.#configure("CREATE");
    const times = this.#faults.replicas.map(([, { createdNanos }]) => createdNanos);
    this.createdNanos = times.sort((one, other) => Number(other - one))[0] ?? 0n;
  }

  async recreate(): Promise<void> {
    this.#note("recreate", {});
    await this.#pair.deleteStream("tiered");
    await this.#pair.deleteStream(oracleServer);
    await this.create();
  }

  async publish(count: number = 1 + this.#random.below(24), mayRollUp = true): Promise<void> {
    // A crash of an unreplicated stream can keep an unacknowledged rollup without its removals,
    // with or without a tier.
    const isSafe = this.replicas > 1 || !this.#faults.isRunning;
    const messages = Array.from({ length: count }, () => this.#newMessage(mayRollUp && isSafe));
    this.#note("publish", { from: this.#stored.length + 1, count });
    await this.#record(() => this.#pair.publish(messages));
  }

  async publishWithoutHeaders(): Promise<void> {
    const plain = { ...this.#newMessage(false), headers: "" };
    this.#note("publish without headers", { from: this.#stored.length + 1 });
    await this.#record(() => this.#pair.publishOnce(plain, this.#newMessage(false)));
  }

  async #record(publish: () => Promise<readonly Publication[]>): Promise<void> {
    const { time } = this.#cluster.simulation;
    await this.#cluster.pause(2);
    const sentMillis = time.wallMillis() - 1;
    const { disruptions } = this.#faults;
    const stored = await publish();
    const ackedMillis = time.wallMillis() + 1;
    this.#stored.push(
      ...stored.map((message) => ({ message, sentMillis, ackedMillis, disruptions })),
    );
    await this.#cluster.pause(2);
  }

  /**
   * A crash of an unreplicated stream may lose the ID of a message that was just removed, so that
   * case is left out.
   */
  async publishDuplicate(): Promise<void> {
    const seq = this.#anySequence();
    const stored = this.#stored[seq - 1];
    if (stored === undefined || stored.message.headers === "" || seq <= this.#forgottenIds) {
      return;
    }
    const { error } = await this.#pair.api(oracleServer, "STREAM.MSG.GET.S", { seq });
    const isCalm = !this.#faults.isRunning && this.#faults.disruptions === stored.disruptions;
    if (error === undefined || isCalm) {
      this.#note("duplicate", { seq });
      await this.#pair.publish([stored.message]);
    }
  }

  async remove(erases: boolean, seq: number = this.#anySequence()): Promise<void> {
    this.#note(erases ? "erase" : "delete", { seq });
    const { error } = await this.#pair.change("STREAM.MSG.DELETE.S", { seq, no_erase: !erases });
    // The padding is included, because the number alone is short enough to occur in ciphertext by
    // chance.
    const marker = /<\d+>[\d ]{0,12}/.exec(this.#stored[seq - 1]?.message.body ?? "")?.[0];
    if (erases && error === undefined) {
      this.erased.set(seq, marker ?? "<no body>");
    }
  }

  async purge(request: object = this.#anyPurge()): Promise<void> {
    this.#note("purge", request);
    await this.#pair.change("STREAM.PURGE.S", request);
  }

  async editLimits(limits: object = this.#anyLimit()): Promise<void> {
    this.#note("limits", limits);
    this.#config = { ...this.#config, ...noLimits, ...limits };
    await this.#configure("UPDATE");
  }

  async editTier(metadata: object = this.#random.pick(tierSettings)): Promise<void> {
    this.#faults.count(this.isTiered ? "tier edited" : "tier switched on");
    this.#metadata = metadata;
    this.#note("tier", this.#metadata);
    await this.#configure("UPDATE");
  }

  /**
   * Publishes while the clock is wrong by two days. After the first step, a restart with a max_age
   * of one day must keep the earlier messages.
   */
  async stepClock(): Promise<void> {
    const { time } = this.#cluster.simulation;
    const byMillis = this.#random.pick([-2, -2, 2]) * dayMillis;
    await this.#faults.untilOver();
    const { state } = await this.#pair.succeed(oracleServer, "STREAM.INFO.S");
    this.#note("clock step", { byMillis });
    this.#faults.count("clock step");
    time.setWall(byMillis);
    await this.#cluster.pause(50);
    // A binary search by time goes wrong if the middle of the stream has such a timestamp.
    await this.publish(Math.min(80, (state?.last_seq ?? 0) - (state?.first_seq ?? 0) + 4), false);
    await this.#cluster.pause(this.#random.below(1500));
    time.setWall(-byMillis);
    await this.#cluster.pause(50);
    this.#forgottenIds = this.#stored.length;
    const after = await this.#pair.succeed(oracleServer, "STREAM.INFO.S");
    if (
      !this.#hasStepped &&
      (after.state?.first_seq ?? 0) <= (state?.last_seq ?? 0) &&
      state?.last_seq !== 0
    ) {
      const aging = { ...this.#tieredConfig, max_age: dayMillis * 1e6 };
      await this.#pair.succeed("tiered", "STREAM.UPDATE.S", aging);
      await this.#faults.restart(this.#random.pick(this.#faults.servers));
      await this.#cluster.pause(1500);
      await this.#configure("UPDATE");
    }
    this.#hasStepped = true;
  }

  async scale(): Promise<void> {
    this.replicas = this.replicas === 1 ? 3 : 1;
    this.#note("scale", { replicas: this.replicas });
    await this.#configure("UPDATE");
  }

  /**
   * Sets max_age for a moment. The streams have stored their messages at different times, so the
   * tiered one is checked against those times, and the oracle is then purged up to the same
   * sequence.
   */
  async expire(): Promise<void> {
    const { time } = this.#cluster.simulation;
    const last = this.#anySequence();
    const ageMillis = Math.max(200, time.wallMillis() - (this.#stored[last - 1]?.ackedMillis ?? 0));
    const firstSequence = async (side: "tiered" | number): Promise<number> =>
      (await this.#pair.succeed(side, "STREAM.INFO.S")).state?.first_seq ?? 0;
    const before = await firstSequence(oracleServer);
    if (last > this.#stored.length || this.#hasStepped) {
      return;
    }
    this.#note("expire", { last, ageMillis });
    const age = { max_age: ageMillis * 1e6, duplicate_window: 100e6 };
    this.#forgottenIds = this.#stored.length;
    await this.#pair.succeed("tiered", "STREAM.UPDATE.S", { ...this.#tieredConfig, ...age });
    await this.#pair.api(
      "tiered",
      "STREAM.INFO.S",
      null,
      (info) => (info.state?.first_seq ?? 0) > last,
    );
    await this.#pair.succeed("tiered", "STREAM.UPDATE.S", this.#tieredConfig);
    const first = await firstSequence("tiered");
    const { state } = await this.#pair.succeed(oracleServer, "STREAM.INFO.S", {
      deleted_details: true,
    });
    const newest = this.#stored.findLast(
      (_, at) => at + 1 < first && at + 1 >= before && !state?.deleted?.includes(at + 1),
    );
    if (newest !== undefined && newest.sentMillis + ageMillis > time.wallMillis()) {
      throw new Error(`a message before ${first} has expired too early`);
    }
    this.#pair.history.expiring(this.#stored.length, first);
    await this.#pair.succeed(oracleServer, "STREAM.PURGE.S", { seq: first });
    await this.#pair.compareState();
  }

  async get(): Promise<void> {
    const [seq, filter] = [this.#anySequence(), this.#random.pick(filters)];
    const request = this.#random.pick([
      { seq },
      { seq },
      { seq, next_by_subj: filter },
      { last_by_subj: filter },
    ]);
    this.#note("get", request);
    await this.#pair.compareGet(request);
  }

  async directGet(): Promise<void> {
    const [seq, filter] = [this.#anySequence(), this.#random.pick(filters)];
    const request = this.#random.pick([
      { seq },
      { last_by_subj: filter },
      { start_time: this.#anyTime() },
      { seq, batch: 20, next_by_subj: filter },
      { multi_last: ["s.>"], up_to_seq: seq },
    ]);
    this.#note("direct get", request);
    await this.#pair.compareDirectGet(request);
  }

  async consume(): Promise<void> {
    const random = this.#random;
    const start = random.pick([
      {},
      { deliver_policy: "by_start_sequence", opt_start_seq: this.#anySequence() },
      { deliver_policy: "by_start_time", opt_start_time: this.#anyTime() },
      { deliver_policy: "last_per_subject" },
    ]);
    const subjects = random.pick([["s.>"], [random.pick(filters)], ["s.a.0", "s.b.*"]]);
    const config = { ...start, filter_subjects: subjects };
    this.#note("consume", config);
    await this.#pair.compareConsumer(config);
  }

  get #tieredConfig(): object {
    return { ...this.#config, metadata: this.#metadata, num_replicas: this.replicas };
  }

  async #configure(verb: "CREATE" | "UPDATE"): Promise<void> {
    await this.#pair.succeed("tiered", `STREAM.${verb}.S`, this.#tieredConfig);
    await this.#pair.succeed(oracleServer, `STREAM.${verb}.S`, this.#config);
    await this.#pair.compareState();
  }

  #newMessage(mayRollUp: boolean): Publication {
    const random = this.#random;
    const number = ++this.#published;
    const subject = random.isOne(30) ? "s.rare" : `s.${random.pick(["a", "b"])}.${random.below(3)}`;
    const extra =
      mayRollUp && random.isOne(60) ? "Nats-Rollup: sub" : `Color: ${random.below(1000)}`;
    const headers = `Nats-Msg-Id: id-${number}\r\n${random.isOne(2) ? `${extra}\r\n` : ""}`;
    const length = random.isOne(25) ? random.below(50_000) : random.below(400);
    return {
      subject,
      headers,
      body: random.isOne(20) ? "" : `<${number}>`.padEnd(length, `${number} `),
    };
  }

  /** May be one more than the last sequence. */
  #anySequence(): number {
    const range = this.#stored.length + 1;
    return range - this.#random.below(this.#random.isOne(2) ? range : Math.min(range, 30));
  }

  /** A time between two batches, at which both streams had the same messages. */
  #anyTime(): string {
    const stored = this.#hasStepped ? undefined : this.#stored[this.#anySequence() - 1];
    return new Date(stored?.sentMillis ?? 1e12).toISOString();
  }

  #anyPurge(): object {
    const random = this.#random;
    const [seq, keep, filter] = [this.#anySequence(), 1 + random.below(20), random.pick(filters)];
    return random.pick([
      {},
      { seq },
      { keep },
      { filter },
      { filter },
      { filter, seq },
      { filter, keep: 2 },
    ]);
  }

  #anyLimit(): object {
    const random = this.#random;
    return random.pick([
      {},
      { max_msgs: 5 + random.below(60) },
      { max_bytes: 60_000 + random.below(30_000) },
      { max_msgs_per_subject: 1 + random.below(8) },
    ]);
  }

  #note(operation: string, details: object): void {
    this.#faults.note(`${operation} ${JSON.stringify(details)}`);
  }
}
