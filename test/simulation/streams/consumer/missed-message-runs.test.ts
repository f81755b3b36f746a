// Generates streams, consumers and traffic, and compares each consumer's count of missed messages,
// summed over the servers, with a plain model after every step.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { isStatus } from "../../host/simulated-client.ts";
import { SimulatedRandom } from "../../host/simulated-random.ts";
import { keepNothing, TierWorld } from "../../tier/tier-world.ts";
import {
  jumpMillis,
  MissedModel,
  type ModelConfig,
  maxAgeMillis,
  neverTtl,
  rollup,
  shortTtl,
} from "../support/missed-model.ts";

const subjects = ["s.a", "s.b", "s.c", "s.d"];
const steps = 70;
/** The steps between two jumps must be short enough that no message expires among them. */
const maxMillisBetweenJumps = 2000;
const hourNanos = 3600e9;

function drawnLimits(random: SimulatedRandom): Pick<ModelConfig, "max_msgs" | "max_bytes"> {
  const size = 5 + random.below(60);
  return random.pick([
    { max_msgs: size, max_bytes: 0 },
    { max_msgs: 0, max_bytes: size * 60 },
    { max_msgs: size, max_bytes: size * 60 },
    { max_msgs: 0, max_bytes: 0 },
  ]);
}

class Run {
  readonly #world: TierWorld;
  readonly #replicas: number;
  readonly #random: SimulatedRandom;
  readonly #model: MissedModel;
  /** Messages with TTLs make the stream expire its messages one by one instead of in bulk. */
  readonly #hasTtls: boolean;
  readonly #ackPolicies: Map<string, string> = new Map();
  /** For each consumer, the reply subjects of its deliveries that have no response yet. */
  readonly #delivered: Map<string, Map<number, string>> = new Map();
  readonly #history: string[] = [];
  #jumpedMillis = 0;
  /** Such a consumer chooses its messages again whenever it starts, which the model does not. */
  #hasLastPerSubject = false;

  constructor(world: TierWorld, replicas: number, seed: number) {
    const random = new SimulatedRandom(seed);
    const limits = drawnLimits(random);
    const hasAge = random.isOne(2) || limits.max_msgs + limits.max_bytes === 0;
    this.#world = world;
    this.#replicas = replicas;
    this.#random = random;
    this.#hasTtls = random.isOne(3);
    this.#model = new MissedModel({
      ...limits,
      retention: random.pick(["limits", "limits", "interest", "workqueue"] as const),
      storage: random.isOne(3) ? "memory" : "file",
      max_age: hasAge ? maxAgeMillis * 1e6 : 0,
      max_msgs_per_subject: random.pick([0, 0, 1, 2, 12]),
    });
  }

  async play(): Promise<void> {
    const { config } = this.#model;
    const isTiered =
      config.storage === "file" && config.retention === "limits" && this.#random.isOne(2);
    await this.#world.create({
      ...config,
      num_replicas: this.#replicas,
      allow_msg_ttl: this.#hasTtls,
      allow_rollup_hdrs: true,
      metadata: isTiered ? keepNothing : {},
    });
    this.#history.push(JSON.stringify({ ...config, isTiered }));
    await this.#addConsumer();
    await this.#addConsumer();
    await this.#jump();
    const publish = () => this.#publish();
    const pull = () => this.#pull();
    const respond = () => this.#respond();
    const rare = [
      () => this.#jump(),
      () => this.#jump(),
      () => this.#addConsumer(),
      () => this.#remove(),
      () => this.#changeLimits(),
    ];
    for (let step = 0; step < steps; step++) {
      const isLate = this.#now - this.#jumpedMillis > maxMillisBetweenJumps;
      const act = this.#random.pick([publish, publish, pull, respond, this.#random.pick(rare)]);
      await (isLate ? this.#jump() : act());
      await this.#world.cluster.pause(50);
      this.#compare();
    }
  }

  get #now(): number {
    return this.#world.cluster.simulation.time.monotonicMillis();
  }

  get #client() {
    return this.#world.cluster.client(0);
  }

  #compare(): void {
    const { cluster } = this.#world;
    const history = this.#history.join("\n");
    for (const [name, { missed }] of this.#model.consumers) {
      const counts = cluster.alive.flatMap(
        (at) =>
          cluster.server(at)?.jetStream.engine?.account("$G")?.stream("S")?.consumer(name)
            ?.missed ?? [],
      );
      const total = counts.reduce((sum, one) => sum + one.total, 0);
      const byLimit = Object.fromEntries(counts.flatMap(({ lastHour }) => lastHour));
      // A run of publishes that exceeds both size limits may be attributed to either.
      const size = (byLimit["max_msgs"] ?? 0) + (byLimit["max_bytes"] ?? 0);
      expect({ name, total, age: byLimit["max_age"] ?? 0, size }, history).toEqual({
        name,
        total: missed.age + missed.size,
        ...missed,
      });
    }
  }

  async #addConsumer(): Promise<void> {
    const [random, model] = [this.#random, this.#model];
    const { retention } = model.config;
    const { size } = model.consumers;
    const isQueue = retention === "workqueue";
    if (size === subjects.length) {
      return;
    }
    const name = `c${size}`;
    const filters = isQueue
      ? subjects.slice(size, size + 1)
      : random.pick([[], [], [random.pick(subjects)], subjects.slice(1, 3)]);
    const policy = retention === "limits" ? random.pick(["all", "new", "last_per_subject"]) : "all";
    const ackPolicy = isQueue ? "explicit" : random.pick(["explicit", "explicit", "all", "none"]);
    const isOrdered = ackPolicy === "explicit" && policy === "all" && random.isOne(3);
    const isAll = filters.length === 0;
    const config = {
      durable_name: name,
      deliver_policy: policy,
      ack_policy: ackPolicy,
      ...(isAll && policy === "last_per_subject" ? { filter_subject: "s.>" } : {}),
      ...(isAll ? {} : { filter_subjects: filters }),
      ...(ackPolicy === "none" ? {} : { ack_wait: hourNanos, max_deliver: 1 }),
      ...(isOrdered ? { metadata: { "midge.order.key": "subject" } } : {}),
    };
    this.#history.push(JSON.stringify(config));
    await this.#world.api(`CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
    model.addConsumer(name, filters, policy);
    this.#hasLastPerSubject ||= policy === "last_per_subject";
    this.#ackPolicies.set(name, ackPolicy);
    this.#delivered.set(name, new Map());
  }

  /** The messages are pipelined, so that several removals are in flight together. */
  async #publish(): Promise<void> {
    const random = this.#random;
    const special = this.#hasTtls ? [rollup, shortTtl, neverTtl] : [rollup];
    const replies: Promise<unknown>[] = [];
    let subject = random.pick(subjects);
    this.#client.inOneWrite(() => {
      for (let left = 1 + random.below(30); left > 0; left--) {
        subject = random.isOne(3) ? random.pick(subjects) : subject;
        const headers = random.isOne(12) ? random.pick(special) : "";
        const body = "x".repeat(1 + random.below(60));
        replies.push(this.#client.request(subject, body, headers));
        this.#model.publish(subject, body, headers);
        this.#history.push(`publish ${subject} ${body.length} ${headers.trim()}`);
      }
    });
    expect(await Promise.all(replies), this.#history.join("\n")).not.toContain(null);
  }

  async #pull(): Promise<void> {
    const [name, consumer] = this.#random.pick([...this.#model.consumers]);
    let left = 1 + this.#random.below(20);
    const request = JSON.stringify({ batch: left, expires: 200e6 });
    await this.#client.pull(`$JS.API.CONSUMER.MSG.NEXT.S.${name}`, request, (message) => {
      if (isStatus(message)) {
        return true;
      }
      const sequence = Number(message.reply.split(".").at(-4));
      this.#history.push(`${name} receives ${sequence}`);
      if (this.#ackPolicies.get(name) === "none") {
        this.#model.finish(consumer, sequence);
      } else {
        this.#delivered.get(name)?.set(sequence, message.reply);
      }
      return --left === 0;
    });
  }

  async #respond(): Promise<void> {
    const [name, consumer] = this.#random.pick([...this.#model.consumers]);
    const delivered = this.#delivered.get(name) ?? new Map<number, string>();
    const isCumulative = this.#ackPolicies.get(name) === "all";
    const replies: Promise<unknown>[] = [];
    for (const [sequence, reply] of [...delivered].filter(() => this.#random.isOne(2))) {
      const response = isCumulative ? "+ACK" : this.#random.pick(["+ACK", "+TERM", "-NAK"]);
      const covered = isCumulative ? [...delivered.keys()].filter((one) => one < sequence) : [];
      this.#history.push(`${name} sends ${response} for ${sequence}`);
      replies.push(this.#client.request(reply, response));
      for (const one of [...covered, sequence]) {
        delivered.delete(one);
        if (response === "-NAK") {
          this.#model.giveUp(consumer, one);
        } else {
          this.#model.finish(consumer, one);
        }
      }
    }
    await Promise.all(replies);
  }

  async #remove(): Promise<void> {
    const model = this.#model;
    if (model.messages.length === 0) {
      return;
    }
    const { sequence, subject } = this.#random.pick(model.messages);
    const [request, body, isRemoved] = this.#random.pick<
      readonly [string, object, Parameters<MissedModel["remove"]>[0]]
    >([
      ["MSG.DELETE", { seq: sequence, no_erase: true }, (one) => one.sequence === sequence],
      ["PURGE", { filter: subject }, (one) => one.subject === subject],
      ["PURGE", { seq: sequence + 1 }, (one) => one.sequence <= sequence],
      ["PURGE", {}, () => true],
    ]);
    this.#history.push(`${request} ${JSON.stringify(body)}`);
    await this.#world.api(`STREAM.${request}.S`, body);
    model.remove(isRemoved);
  }

  async #changeLimits(): Promise<void> {
    const limits = drawnLimits(this.#random);
    this.#history.push(`update ${JSON.stringify(limits)}`);
    await this.#world.update(limits);
    this.#model.config = { ...this.#model.config, ...limits };
    this.#model.enforce();
  }

  /** Sometimes the leader changes first, or a single server is down while the time passes. */
  async #jump(): Promise<void> {
    const { cluster } = this.#world;
    const end = this.#now + jumpMillis;
    const isDisturbed = this.#random.isOne(4) && !this.#hasLastPerSubject;
    const restarts = isDisturbed && this.#replicas === 1 && this.#model.config.storage === "file";
    const stepsDown = isDisturbed && this.#replicas > 1;
    this.#history.push(`jump ${JSON.stringify({ restarts, stepsDown })}`);
    if (restarts) {
      await cluster.stop(0);
      await cluster.pause(end - this.#now - 2000);
      cluster.start(0);
      await this.#world.api("STREAM.INFO.S");
    } else if (stepsDown) {
      await this.#world.api("STREAM.LEADER.STEPDOWN.S");
    }
    await cluster.pause(end - this.#now);
    if (restarts || stepsDown) {
      this.#model.resetCounts();
    }
    this.#model.jump();
    this.#jumpedMillis = this.#now;
  }
}

for (const replicas of [1, 3]) {
  test.each(seeds(40))(`with ${replicas} replicas, seed %i agrees with the model`, (seed) => {
    const world = TierWorld.of(replicas, seed);
    return world.cluster.play(() => new Run(world, replicas, seed).play());
  });
}
