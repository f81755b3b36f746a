// Compares a fair consumer with a model, while jobs are published, retried and purged, and updates
// switch fairness on and off. Each first delivery must follow the rule, no job may be lost, and
// none may return after its acknowledgement was confirmed.
//
// One client does one thing at a time, so the model knows the jobs in flight unless a fault has
// lost a delivery. The rule is therefore checked in rounds, which count only if the consumer's
// numbers agree with the model before and after them.

import type { Received } from "../../host/simulated-client.ts";
import type { SimulatedRandom } from "../../host/simulated-random.ts";
import { type Load, sequenceOf, type Workload } from "../support/workload.ts";

const retentions = ["limits", "interest", "workqueue"];
const fairKeys = ["tokens:2", "tokens:2", "header:Region", "subject", ""];
const maxPublishTries = 400;
const maxAckTries = 3;
const headroomFactor = 8;

interface Info {
  readonly error?: unknown;
  readonly config?: {
    readonly metadata?: Record<string, string>;
    readonly max_ack_pending: number;
  };
  readonly state?: { readonly messages: number };
  readonly num_pending?: number;
  readonly num_ack_pending?: number;
  readonly delivered?: { readonly consumer_seq: number; readonly stream_seq: number };
  readonly ack_floor?: { readonly stream_seq: number };
}

interface Job {
  readonly tenant: string;
  readonly region: string;
}

interface Settings {
  /** "" for a plain consumer. */
  readonly key: string;
  readonly maxInFlight: number;
  readonly maxAckPending: number;
}

interface Round {
  isTrusted: boolean;
  consumerSequence: number;
  checked: number;
  readonly violations: string[];
}

function accepted({ body }: Received): Info | null {
  const reply = JSON.parse(body || '{"error":{}}') as Info;
  return reply.error === undefined ? reply : null;
}

export class FairWorkload implements Workload {
  readonly config: Workload["config"] & { readonly retention: string };
  readonly #load: Load;
  readonly #random: SimulatedRandom;
  #settings: Settings;
  #published = 0;
  /** The unfinished jobs by sequence, in ascending order. */
  readonly #jobs: Map<number, Job> = new Map();
  /** The acknowledgement subjects of the jobs in flight. */
  readonly #held: Map<number, string> = new Map();
  readonly #confirmed: Set<number> = new Set();
  /** The jobs whose acknowledgement may or may not have taken effect. */
  readonly #doubtful: Set<number> = new Set();
  #round: Round = { isTrusted: false, consumerSequence: 0, checked: 0, violations: [] };
  /** The number of deliveries that were checked in rounds that count. */
  #checked = 0;

  constructor(load: Load) {
    this.#load = load;
    this.#random = load.cluster.simulation.random.fork();
    this.#settings = { ...this.#drawSettings(), key: "tokens:2" };
    const config = {
      name: "S",
      subjects: ["s.>"],
      retention: this.#random.pick(retentions),
      num_replicas: Math.min(load.size, 3),
      duplicate_window: 3600e9,
    };
    this.config = config;
  }

  async create(): Promise<void> {
    await this.#api("STREAM.CREATE.S", this.config);
    await this.#configure(this.#settings);
  }

  async run(): Promise<void> {
    while (await this.#load.next(30)) {
      await this.#playRound();
    }
  }

  async check(): Promise<void> {
    await this.#drain();
    const before = this.#checked;
    await this.#configure({ ...this.#settings, key: "tokens:2" });
    for (let rounds = 0; rounds < 10 && this.#checked === before; rounds++) {
      await this.#publish(8);
      await this.#playRound();
      await this.#drain();
    }
    this.#expect(this.#checked > before, "the consumer's numbers never agree with the model");
    let stored = -1;
    for (let tries = 0; tries < 20 && stored !== 0 && this.config.retention !== "limits"; tries++) {
      await this.#load.cluster.pause(tries * 100);
      stored = (await this.#api("STREAM.INFO.S")).state?.messages ?? -1;
    }
    this.#expect(stored <= 0, `the stream keeps ${stored} finished jobs`);
  }

  async #playRound(): Promise<void> {
    const before = await this.#api("CONSUMER.INFO.S.C");
    const round: Round = {
      isTrusted: this.#agreesWith(before),
      consumerSequence: before.delivered?.consumer_seq ?? 0,
      checked: 0,
      violations: [],
    };
    this.#round = round;
    for (let steps = 2 + this.#random.below(10); steps > 0; steps--) {
      await this.#act();
      await this.#fetch(1 + this.#random.below(6));
    }
    const after = await this.#api("CONSUMER.INFO.S.C");
    if (round.isTrusted && this.#agreesWith(after)) {
      this.#expect(round.violations.length === 0, round.violations.join("; "));
      this.#checked += round.checked;
    } else {
      // A repeated request may have arrived late, and have undone a later update.
      await this.#configure(this.#settings);
    }
    await this.#acknowledge([...this.#held.keys()]);
    if (this.#doubtful.size > 0) {
      await this.#drain();
    }
  }

  #agreesWith({ num_pending, num_ack_pending, config }: Info): boolean {
    const wanted = this.#metadata;
    return (
      num_ack_pending === this.#held.size &&
      num_pending === this.#jobs.size - this.#held.size &&
      config?.max_ack_pending === this.#settings.maxAckPending &&
      Object.entries(wanted).every(([name, value]) => config.metadata?.[name] === value)
    );
  }

  async #act(): Promise<void> {
    const random = this.#random;
    const some = [...this.#held].filter(() => random.isOne(3));
    const action = random.below(12);
    if (action < 4) {
      await this.#publish(1 + random.below(this.#jobs.size > 60 ? 2 : 14));
    } else if (action < 8) {
      await this.#acknowledge(some.map(([sequence]) => sequence));
    } else if (action === 8) {
      for (const [, subject] of some) {
        this.#load.anyClient().publish(subject, "-NAK");
      }
    } else if (action === 9) {
      await this.#purge();
    } else if (action === 10) {
      await this.#configure(this.#drawSettings());
    }
  }

  #api(subject: string, body: object = {}): Promise<Info> {
    return this.#load.cluster.ask(this.#load.anyClient(), `$JS.API.${subject}`, body, accepted);
  }

  #drawSettings(): Settings {
    const key = this.#random.pick(fairKeys);
    const caps = [2, 5, Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
    const maxInFlight = key === "" ? Number.POSITIVE_INFINITY : this.#random.pick(caps);
    return { key, maxInFlight, maxAckPending: this.#random.pick([12, 1000]) };
  }

  get #metadata(): Record<string, string> {
    const { key, maxInFlight } = this.#settings;
    const cap = Number.isFinite(maxInFlight) ? String(maxInFlight) : "";
    return { "midge.fair.key": key, "midge.fair.max_in_flight": cap };
  }

  async #configure(settings: Settings): Promise<void> {
    this.#settings = settings;
    const config = {
      durable_name: "C",
      ack_policy: "explicit",
      ack_wait: 500e6,
      max_ack_pending: settings.maxAckPending,
      metadata: this.#metadata,
    };
    await this.#api("CONSUMER.DURABLE.CREATE.S.C", { stream_name: "S", config });
  }

  /** Repeats a request until `isDone` accepts the reply. Returns false if it never does. */
  async #repeat(
    maxTries: number,
    [subject, body, headers]: readonly [string, string, string],
    isDone: (reply: Received | null) => boolean,
  ): Promise<boolean> {
    const millis = this.#load.hasLine ? 1500 : 300;
    for (let tries = 0; tries < maxTries; tries++) {
      if (isDone(await this.#load.anyClient().request(subject, body, headers, millis))) {
        return true;
      }
      await this.#load.cluster.pause(100);
    }
    return false;
  }

  /** Most jobs belong to one tenant. */
  async #publish(count: number): Promise<void> {
    const random = this.#random;
    const flooding = random.below(2);
    for (let left = count; left > 0; left--) {
      const tenant = `t${random.isOne(4) ? random.below(6) : flooding}`;
      const region = `r${random.below(3)}`;
      const sequence = ++this.#published;
      const headers = `Region: ${region}\r\nNats-Msg-Id: ${sequence}\r\n`;
      const isStored = await this.#repeat(
        maxPublishTries,
        [`s.${tenant}.${region}`, "m", headers],
        (reply) => sequenceOf(reply) === sequence,
      );
      this.#expect(isStored, `job ${sequence} is never stored`);
      this.#jobs.set(sequence, { tenant, region });
    }
  }

  /**
   * The request names its last sequence, so that it removes nothing else if it takes effect late.
   */
  async #purge(): Promise<void> {
    const tenant = this.#random.isOne(3) ? "*" : `t${this.#random.below(3)}`;
    const below = this.#published + 1 - this.#random.below(tenant === "*" ? 40 : 5);
    if (below < 2) {
      return;
    }
    await this.#api("STREAM.PURGE.S", {
      seq: below,
      ...(tenant !== "*" && { filter: `s.${tenant}.*` }),
    });
    for (const [sequence, job] of this.#jobs) {
      if (sequence < below && (tenant === "*" || tenant === job.tenant)) {
        this.#jobs.delete(sequence);
        this.#held.delete(sequence);
      }
    }
  }

  /**
   * A new leader that has no record of a delivery does not confirm its acknowledgement. The job
   * then stays unfinished, and is delivered again.
   */
  async #acknowledge(sequences: readonly number[]): Promise<void> {
    for (const sequence of sequences) {
      const subject = this.#held.get(sequence) ?? "";
      this.#held.delete(sequence);
      if (
        await this.#repeat(maxAckTries, [subject, "+ACK", ""], (reply) => reply?.headers === "")
      ) {
        this.#jobs.delete(sequence);
        this.#confirmed.add(sequence);
      } else {
        this.#round.isTrusted = false;
        this.#doubtful.add(sequence);
      }
    }
  }

  async #fetch(batch: number): Promise<void> {
    const received: string[] = [];
    const pulled = this.#load
      .anyClient()
      .pull(
        "$JS.API.CONSUMER.MSG.NEXT.S.C",
        JSON.stringify({ batch, expires: 50e6 }),
        ({ reply }) => reply === "" || received.push(reply) === batch,
      );
    // A request to a leader that is down never ends.
    await Promise.race([pulled, this.#load.cluster.pause(this.#load.hasLine ? 1500 : 300)]);
    for (const subject of received) {
      this.#onDelivery(subject);
    }
  }

  #onDelivery(subject: string): void {
    const round = this.#round;
    const [deliveries = 0, sequence = 0, consumerSequence = 0] = subject
      .split(".")
      .slice(4)
      .map(Number);
    this.#expect(
      !this.#confirmed.has(sequence),
      `${sequence} was delivered after its acknowledgement was confirmed`,
    );
    round.isTrusted &&=
      consumerSequence === ++round.consumerSequence && this.#held.has(sequence) === deliveries > 1;
    if (round.isTrusted && deliveries === 1) {
      round.checked++;
      const allowed = this.#allowedNext();
      if (!allowed.includes(sequence)) {
        const state = JSON.stringify({ ...this.#settings, held: [...this.#held.keys()] });
        round.violations.push(`${sequence} was delivered instead of one of [${allowed}]: ${state}`);
      }
    }
    if (this.#jobs.has(sequence)) {
      this.#held.set(sequence, subject);
    }
  }

  /** The oldest jobs of the waiting keys with the fewest jobs in flight. */
  #allowedNext(): readonly number[] {
    const { key, maxInFlight, maxAckPending } = this.#settings;
    const keyOf = ([, { tenant, region }]: [number, Job]): string =>
      ({ "tokens:2": tenant, "header:Region": region, subject: `${tenant}.${region}` })[key] ?? "";
    const waiting = [...Map.groupBy(this.#jobs, keyOf).values()].flatMap((jobs) => {
      const first = jobs.find(([sequence]) => !this.#held.has(sequence));
      const inFlight = jobs.filter(([sequence]) => this.#held.has(sequence)).length;
      return first === undefined ? [] : [{ sequence: first[0], inFlight }];
    });
    const free = maxAckPending - this.#held.size;
    const limit = key === "" ? maxAckPending : Math.min(maxInFlight, free * headroomFactor);
    const fewest = Math.min(limit - 1, ...waiting.map(({ inFlight }) => inFlight));
    return waiting.filter(({ inFlight }) => inFlight === fewest).map(({ sequence }) => sequence);
  }

  /** Finishes every job. Only one whose acknowledgement was sent may fail to arrive again. */
  async #drain(): Promise<void> {
    let info = await this.#api("CONSUMER.INFO.S.C");
    const isDrained = (): boolean =>
      info.num_pending === 0 &&
      info.num_ack_pending === 0 &&
      info.ack_floor?.stream_seq === info.delivered?.stream_seq;
    this.#round.isTrusted = false;
    for (let tries = 0; tries < 300 && !isDrained(); tries++) {
      await this.#fetch(50);
      await this.#acknowledge([...this.#held.keys()]);
      info = await this.#api("CONSUMER.INFO.S.C");
    }
    this.#expect(isDrained(), `the consumer is stuck: ${JSON.stringify(info)}`);
    const lost = [...this.#jobs.keys()].filter((sequence) => !this.#doubtful.has(sequence));
    this.#expect(lost.length === 0, `the jobs [${lost}] were never delivered`);
    this.#jobs.clear();
    this.#doubtful.clear();
  }

  #expect(isTrue: boolean, violation: string): void {
    if (!isTrue) {
      const millis = Math.round(this.#load.cluster.simulation.time.monotonicMillis());
      throw new Error(`at ${millis}, ${violation} (${this.config.retention})`);
    }
  }
}
