// Workers on an ordered consumer, with random keys, naks, timeouts and removals. No key may have
// two different messages out, no message may be overtaken or lost, and none may return after its
// acknowledgement was confirmed.

import { keyOrderStatusOf } from "../../../support/jetstream/order-status.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import type { SimulatedRandom } from "../../host/simulated-random.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";
import { type Load, sequenceOf, type Workload } from "../support/workload.ts";

const workers = 3;
/**
 * A worker repeats an acknowledgement this often until it is confirmed, which outlasts a restart.
 */
const maxAckTries = 40;
const maxDeliver = 3;
const keyKinds = ["subject", "tokens:2", "header:Key"];
const retentions = ["limits", "interest", "workqueue"];
const failurePolicies = ["retry", "block", "dead letter"];

interface Reply {
  readonly error?: unknown;
  readonly config?: { readonly metadata?: Record<string, string> };
  readonly state?: { readonly messages: number };
  readonly message?: { readonly hdrs: string; readonly time: string };
  readonly num_pending?: number;
  readonly num_ack_pending?: number;
  readonly ack_floor?: { readonly stream_seq: number };
  readonly delivered?: { readonly stream_seq: number };
}

interface Progress {
  readonly current: ReadonlyMap<string, number>;
  readonly confirmed: ReadonlySet<number>;
}

function accepted({ body }: Received): Reply | null {
  const reply = JSON.parse(body || '{"error":{}}') as Reply;
  return reply.error === undefined ? reply : null;
}

export class KeyOrderWorkload implements Workload {
  readonly config: Workload["config"];
  protected readonly isFair: boolean = false;
  readonly #load: Load;
  readonly #random: SimulatedRandom;
  readonly #cluster: StreamCluster;
  readonly #keyKind: string;
  readonly #retention: string;
  readonly #failurePolicy: string;
  readonly #keys: number;
  readonly #keyOf: Map<number, string> = new Map();
  /** The highest sequence that each key delivered. */
  readonly #current: Map<string, number> = new Map();
  /** The messages whose acknowledgement was confirmed, with the first confirmation. */
  readonly #confirmed: Map<number, { client: SimulatedClient; millis: number }> = new Map();
  /**
   * The messages that may have freed their key: a worker or operator ended them, or their removal
   * was requested.
   */
  readonly #ended: Set<number> = new Set();
  readonly #removed: Set<number> = new Set();
  readonly #received: Set<number> = new Set();
  /**
   * The deliveries that came while an earlier message had not ended. They are correct only if its
   * dead letter was stored by then.
   */
  readonly #overtakings: { sequence: number; earlier: number; wallMillis: number }[] = [];
  readonly #violations: string[] = [];
  #isDraining = false;
  #isOver = false;

  constructor(load: Load) {
    this.#load = load;
    this.#cluster = load.cluster;
    this.#random = load.cluster.simulation.random.fork();
    this.#keyKind = this.#random.pick(keyKinds);
    this.#retention = this.#random.pick(retentions);
    this.#failurePolicy = this.#random.pick(failurePolicies);
    this.#keys = 2 + this.#random.below(8);
    const config = {
      name: "S",
      subjects: ["s.>"],
      retention: this.#retention,
      num_replicas: Math.min(load.size, 3),
      duplicate_window: 3600e9,
    };
    this.config = config;
  }

  async run(): Promise<void> {
    await Promise.all([this.#produce(), this.#runWorkers(() => this.#load.next(20))]);
    this.#throwViolations();
  }

  async check(): Promise<void> {
    this.#isDraining = true;
    const working = this.#runWorkers(async () => {
      await this.#cluster.pause(1);
      return !this.#isOver;
    });
    await this.#drain();
    this.#isOver = true;
    await working;
    this.#throwViolations();
  }

  #api(subject: string, body: object = {}): Promise<Reply> {
    return this.#cluster.ask(this.#load.anyClient(), `$JS.API.${subject}`, body, accepted);
  }

  async create(): Promise<void> {
    const policy = this.#failurePolicy;
    await this.#api("STREAM.CREATE.S", this.config);
    await this.#api("STREAM.CREATE.DEAD", { ...this.config, ...deadLetterStream });
    const config = {
      durable_name: "C",
      ack_policy: "explicit",
      ack_wait: this.#random.pick([200e6, 200e6, 3e9]),
      max_deliver: policy === "retry" ? -1 : maxDeliver,
      max_ack_pending: this.#random.pick([3, 1000]),
      metadata: {
        "midge.order.key": this.#keyKind,
        ...(this.isFair ? { "midge.fair.key": this.#keyKind } : {}),
        ...(policy === "block" ? { "midge.order.on_failure": "block" } : {}),
        ...(policy === "dead letter" ? { "midge.dead_letter.subject": "dead" } : {}),
      },
    };
    await this.#api("CONSUMER.DURABLE.CREATE.S.C", { stream_name: "S", config });
  }

  #subjectOf(key: string): string {
    if (this.#keyKind === "subject") {
      return `s.${key}`;
    }
    return `s.${this.#keyKind === "tokens:2" ? key : "any"}.${this.#random.below(2)}`;
  }

  async #produce(): Promise<void> {
    while (await this.#load.next(100)) {
      await this.#publish(1 + this.#random.below(6));
      if (this.#random.isOne(6)) {
        await this.#remove();
        await this.#operate();
      }
    }
  }

  /** Publishes in sequence, repeating each message until it is stored. */
  async #publish(count: number): Promise<void> {
    for (let left = count; left > 0; left--) {
      const key = `k${this.#random.below(1 + this.#random.below(this.#keys))}`;
      const sequence = this.#keyOf.size + 1;
      const subject = this.#subjectOf(key);
      const headers = `Key: ${key}\r\nNats-Msg-Id: ${sequence}\r\n`;
      this.#keyOf.set(sequence, key);
      let stored = 0;
      while (stored === 0) {
        stored = sequenceOf(await this.#load.anyClient().request(subject, "m", headers, 300));
        await this.#cluster.pause(stored === 0 ? 100 : 0);
      }
      this.#expect(stored === sequence, `message ${sequence} was stored as ${stored}`);
    }
  }

  async #runWorkers(next: () => Promise<boolean>): Promise<void> {
    await Promise.all(Array.from({ length: workers }, (_, at) => this.#work(at, next)));
  }

  async #work(worker: number, next: () => Promise<boolean>): Promise<void> {
    const client = this.#cluster.client(worker % this.#load.size);
    while (await next()) {
      let left = 1 + this.#random.below(4);
      const request = JSON.stringify({ batch: left, expires: 300_000_000 });
      const atRequest = {
        current: new Map(this.#current),
        confirmed: new Set(this.#confirmed.keys()),
      };
      const pulled = client.pull("$JS.API.CONSUMER.MSG.NEXT.S.C", request, ({ reply }) => {
        if (reply !== "") {
          const sequence = Number(reply.split(".")[5]);
          this.#check(client, sequence, atRequest);
          void this.#handle(client, reply, sequence);
        }
        return reply === "" || --left === 0;
      });
      // A request to a leader that is gone never ends, so the worker does not wait much longer than
      // it asked for.
      await Promise.race([pulled, this.#cluster.pause(350)]);
      // A worker that stays away for a while leaves messages for a leader that is being replaced.
      const isAway = !this.#isDraining && this.#random.isOne(worker === this.#load.unaware ? 1 : 6);
      await this.#cluster.pause(isAway ? this.#random.below(900) : 0);
    }
  }

  async #handle(client: SimulatedClient, ackSubject: string, sequence: number): Promise<void> {
    const verbs = ["+ACK", "+ACK", "+ACK", "+TERM", "-NAK", "-NAK", "none"];
    const verb = this.#isDraining ? "+ACK" : this.#random.pick(verbs);
    await this.#cluster.pause(this.#random.below(this.#random.isOne(20) ? 300 : 20));
    if (verb.startsWith("+")) {
      this.#ended.add(sequence);
    }
    if (verb === "+ACK" && !this.#random.isOne(3)) {
      await this.#acknowledge(client, ackSubject, sequence);
    } else if (verb !== "none") {
      client.publish(ackSubject, verb);
    }
  }

  async #acknowledge(client: SimulatedClient, subject: string, sequence: number): Promise<void> {
    for (let tries = 0; tries < maxAckTries && !this.#isOver; tries++) {
      if ((await client.request(subject, "+ACK", "", 300))?.headers === "") {
        const millis = this.#cluster.simulation.time.monotonicMillis();
        this.#confirmed.set(sequence, this.#confirmed.get(sequence) ?? { client, millis });
        return;
      }
      await this.#cluster.pause(50);
    }
  }

  /**
   * A frozen server, a cut link or a long line can delay a delivery that was correct when it was
   * sent. A delivery is then judged by what had happened before its pull request. The same applies
   * if it arrives in the instant of the confirmation on another connection: a leader that commits a
   * redelivery and then its acknowledgement sends both at once, on paths of different lengths.
   */
  #check(client: SimulatedClient, sequence: number, atRequest: Progress): void {
    const key = this.#keyOf.get(sequence) ?? "";
    const current = this.#current.get(key) ?? 0;
    const isDelayed = this.#load.mayDelayMessages || this.#load.hasLine;
    const floor = isDelayed ? (atRequest.current.get(key) ?? 0) : current;
    this.#expect(sequence >= floor, `${sequence} was delivered after ${floor}`);
    const confirmation = this.#confirmed.get(sequence);
    const isConcurrent =
      confirmation?.millis === this.#cluster.simulation.time.monotonicMillis() &&
      confirmation.client.name !== client.name;
    this.#expect(
      !(isDelayed || isConcurrent ? atRequest.confirmed : this.#confirmed).has(sequence),
      `${sequence} was delivered after its acknowledgement was confirmed`,
    );
    for (let earlier = current; earlier < sequence; earlier++) {
      if (this.#keyOf.get(earlier) === key && !this.#ended.has(earlier)) {
        const wallMillis = this.#cluster.simulation.time.wallMillis();
        this.#overtakings.push({ sequence, earlier, wallMillis });
      }
    }
    this.#current.set(key, Math.max(current, sequence));
    this.#received.add(sequence);
  }

  /**
   * Each request names its last sequence, so that it removes nothing else if it takes effect late.
   */
  async #remove(): Promise<void> {
    const last = this.#keyOf.size;
    const sequence = Math.max(1, last - this.#random.below(50));
    const key = this.#keyOf.get(sequence);
    const way = this.#random.below(5);
    const isKeyPurge = way === 0 && this.#keyKind !== "header:Key";
    for (const [one, ofOne] of this.#keyOf) {
      const isPurged = (isKeyPurge && ofOne === key) || (way === 1 && one < sequence);
      if (isPurged || (way === 2 && one === sequence)) {
        this.#ended.add(one);
        this.#removed.add(one);
      }
    }
    if (isKeyPurge) {
      const filter = this.#keyKind === "subject" ? `s.${key}` : `s.${key}.*`;
      await this.#try("STREAM.PURGE.S", { filter, seq: last + 1 });
    } else if (way === 1 && sequence > 1) {
      await this.#try("STREAM.PURGE.S", { seq: sequence });
    } else if (way === 2) {
      await this.#try("STREAM.MSG.DELETE.S", { seq: sequence, no_erase: true });
    }
  }

  async #try(subject: string, body: object = {}): Promise<Reply | null> {
    const client = this.#load.anyClient();
    const reply = await client.request(`$JS.API.${subject}`, JSON.stringify(body), "", 300);
    return reply && accepted(reply);
  }

  /**
   * Retries or skips the blocked messages, as an operator would. Returns the consumer info, if
   * there is a response.
   */
  async #operate(): Promise<Reply> {
    const info = await this.#try("CONSUMER.INFO.S.C");
    if (info === null) {
      return {};
    }
    const status = keyOrderStatusOf(info.config?.metadata ?? {});
    this.#expect(status !== null, "ordering is not in force");
    for (const { state, sequence, ackSubject } of status?.longestBlocked ?? []) {
      const skips = this.#received.has(sequence) && this.#random.isOne(2);
      if (state === "blocked") {
        if (skips) {
          this.#ended.add(sequence);
        }
        this.#load.anyClient().publish(ackSubject, skips ? "+TERM" : "-NAK");
      }
    }
    return info;
  }

  async #drain(): Promise<void> {
    const isDrained = (reply: Reply): boolean =>
      reply.num_pending === 0 &&
      reply.num_ack_pending === 0 &&
      reply.ack_floor?.stream_seq === reply.delivered?.stream_seq &&
      reply.config?.metadata?.["midge.dead_letter.waiting"] === undefined;
    let info = await this.#operate();
    for (let tries = 0; tries < 100 && !isDrained(info); tries++) {
      await this.#cluster.pause(300);
      info = await this.#operate();
    }
    this.#expect(isDrained(info), `the consumer is stuck: ${JSON.stringify(info)}`);
    const deadSince = await this.#deadLetterTimes();
    for (const { sequence, earlier, wallMillis } of this.#overtakings) {
      const hadEnded = (deadSince.get(earlier) ?? Number.POSITIVE_INFINITY) <= wallMillis;
      this.#expect(hadEnded, `${sequence} was delivered before ${earlier} had ended`);
    }
    for (const sequence of this.#keyOf.keys()) {
      const isKnown = [this.#received, this.#removed, deadSince].some((all) => all.has(sequence));
      this.#expect(isKnown, `${sequence} was lost`);
    }
  }

  /**
   * Returns when each message's dead letter was stored. A subscriber would miss those that are sent
   * while it reconnects.
   */
  async #deadLetterTimes(): Promise<ReadonlyMap<number, number>> {
    const times = new Map<number, number>();
    const { state } = await this.#api("STREAM.INFO.DEAD");
    for (let seq = state?.messages ?? 0; seq > 0; seq--) {
      const { message } = await this.#api("STREAM.MSG.GET.DEAD", { seq });
      const sequence = /Letter-Sequence: (\d+)/.exec(atob(message?.hdrs ?? ""))?.[1];
      times.set(Number(sequence), Date.parse(message?.time ?? ""));
    }
    return times;
  }

  #throwViolations(): void {
    if (this.#violations.length > 0) {
      const settings = `${this.#keyKind}, ${this.#retention}, ${this.#failurePolicy}`;
      throw new Error(`${this.#violations.slice(0, 5).join("; ")} (${settings})`);
    }
  }

  #expect(isTrue: boolean, violation: string): void {
    if (!isTrue) {
      const millis = Math.round(this.#cluster.simulation.time.monotonicMillis());
      this.#violations.push(`at ${millis}, ${violation}`);
    }
  }
}

/** The ordered keys take turns. */
export class FairOrderWorkload extends KeyOrderWorkload {
  protected override readonly isFair: boolean = true;
}

const deadLetterStream = { name: "DEAD", subjects: ["dead"], retention: "limits" };
