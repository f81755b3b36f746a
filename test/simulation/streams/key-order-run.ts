// Runs workers on an ordered consumer of simulated servers, with random keys, naks, timeouts, removals, restarts, leader changes
// and scaling. From what the workers receive, it checks that no key has two different messages out, and that no message is
// overtaken or lost.

import { keyOrderStatusOf } from "../../../src/jetstream/consumer/order/order-status.ts";
import type { Received, SimulatedClient } from "../host/simulated-client.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { StreamCluster } from "./stream-cluster.ts";

const rounds = 8;
const workers = 3;
const maxDeliver = 3;
const keyKinds = ["subject", "tokens:2", "header:Key"];
const retentions = ["limits", "interest", "workqueue"];
const failurePolicies = ["retry", "block", "dead letter"];

interface Reply {
  readonly error?: unknown;
  readonly seq?: number;
  readonly cluster?: { readonly leader?: string };
  readonly config?: { readonly metadata?: Record<string, string> };
  readonly state?: { readonly messages: number };
  readonly message?: { readonly hdrs: string; readonly time: string };
  readonly num_pending?: number;
  readonly num_ack_pending?: number;
  readonly ack_floor?: { readonly stream_seq: number };
  readonly delivered?: { readonly stream_seq: number };
}

function accepted({ body }: Received): Reply | null {
  const reply = JSON.parse(body || '{"error":{}}') as Reply;
  return reply.error === undefined ? reply : null;
}

export class KeyOrderRun {
  readonly #random: SimulatedRandom;
  readonly #cluster: StreamCluster;
  readonly #isStandalone: boolean;
  readonly #keyKind: string;
  readonly #retention: string;
  readonly #failurePolicy: string;
  readonly #keys: number;
  readonly #keyOf: Map<number, string> = new Map();
  /** The last sequence that each key delivered. */
  readonly #current: Map<string, number> = new Map();
  /** The messages that may have freed their key: a worker or operator ended them, or their removal was requested. */
  readonly #ended: Set<number> = new Set();
  readonly #removed: Set<number> = new Set();
  readonly #received: Set<number> = new Set();
  /** The deliveries that came while an earlier message had not ended. They are correct only if its dead letter was stored by then. */
  readonly #overtakings: { sequence: number; earlier: number; wallMillis: number }[] = [];
  readonly #violations: string[] = [];
  #replicas = 3;
  #isDraining = false;
  #isOver = false;

  constructor(seed: number, isStandalone: boolean) {
    this.#random = new SimulatedRandom(seed);
    this.#isStandalone = isStandalone;
    this.#cluster = new StreamCluster(seed, isStandalone ? [] : [0, 1, 2]);
    this.#keyKind = keyKinds[seed % 3] ?? "";
    this.#retention = retentions[(seed + Math.floor(seed / 3)) % 3] ?? "";
    this.#failurePolicy = this.#random.pick(failurePolicies);
    this.#keys = 2 + this.#random.below(8);
  }

  /** Returns the violations. */
  async run(): Promise<readonly string[]> {
    await this.#cluster.play(() => this.#play());
    return this.#violations;
  }

  async #play(): Promise<void> {
    await this.#create();
    const working = Array.from({ length: workers }, (_, at) => this.#work(at));
    for (let round = 0; round < rounds; round++) {
      await this.#publish(10 + this.#random.below(60));
      await this.#cluster.pause(this.#random.below(100));
      await this.#remove();
      await this.#disturb();
      await this.#operate();
    }
    this.#isDraining = true;
    await this.#drain();
    this.#isOver = true;
    await Promise.all(working);
  }

  #api(subject: string, body: object = {}): Promise<Reply> {
    this.#cluster.client(0).ping();
    return this.#cluster.ask(0, `$JS.API.${subject}`, body, accepted);
  }

  get #streamConfig(): object {
    const replicas = this.#isStandalone ? 1 : this.#replicas;
    return { name: "S", subjects: ["s.>"], retention: this.#retention, num_replicas: replicas };
  }

  #start(at: number): void {
    this.#cluster.start(at, this.#isStandalone ? { cluster: null } : {});
  }

  async #create(): Promise<void> {
    if (this.#isStandalone) {
      this.#start(0);
    }
    const policy = this.#failurePolicy;
    await this.#api("STREAM.CREATE.S", this.#streamConfig);
    await this.#api("STREAM.CREATE.DEAD", { ...this.#streamConfig, ...deadLetterStream });
    const config = {
      durable_name: "C",
      ack_policy: "explicit",
      ack_wait: 200_000_000,
      max_deliver: policy === "retry" ? -1 : maxDeliver,
      max_ack_pending: this.#random.pick([3, 1000]),
      metadata: {
        "midge.order.key": this.#keyKind,
        ...(policy === "block" ? { "midge.order.on_failure": "block" } : {}),
        ...(policy === "dead letter" ? { "midge.dead_letter.subject": "dead" } : {}),
      },
    };
    await this.#api("CONSUMER.DURABLE.CREATE.S.C", { stream_name: "S", config });
  }

  get #servers(): readonly number[] {
    return this.#isStandalone ? [0] : [0, 1, 2];
  }

  #subjectOf(key: string): string {
    if (this.#keyKind === "subject") {
      return `s.${key}`;
    }
    return `s.${this.#keyKind === "tokens:2" ? key : "any"}.${this.#random.below(2)}`;
  }

  /** Publishes in sequence, repeating each message until it is stored. */
  async #publish(count: number): Promise<void> {
    const client = this.#cluster.client(0);
    for (let left = count; left > 0; left--) {
      const key = `k${this.#random.below(1 + this.#random.below(this.#keys))}`;
      const sequence = this.#keyOf.size + 1;
      const [subject, headers] = [
        this.#subjectOf(key),
        `Key: ${key}\r\nNats-Msg-Id: ${sequence}\r\n`,
      ];
      this.#keyOf.set(sequence, key);
      let stored: number | undefined;
      while (stored === undefined) {
        const reply = await client.request(subject, "m", headers);
        stored = (reply && accepted(reply))?.seq;
        await this.#cluster.pause(stored === undefined ? 100 : 0);
      }
      this.#expect(stored === sequence, `message ${sequence} was stored as ${stored}`);
    }
  }

  async #work(worker: number): Promise<void> {
    const client = this.#cluster.client(worker % this.#servers.length);
    while (!this.#isOver) {
      let left = 1 + this.#random.below(4);
      const request = JSON.stringify({ batch: left, expires: 300_000_000 });
      await client.pull("$JS.API.CONSUMER.MSG.NEXT.S.C", request, ({ reply }) => {
        if (reply !== "") {
          void this.#handle(client, reply);
        }
        return reply === "" || --left === 0;
      });
      await this.#cluster.pause(left > 0 ? 20 : 0);
    }
  }

  async #handle(client: SimulatedClient, ackSubject: string): Promise<void> {
    const sequence = Number(ackSubject.split(".")[5]);
    this.#check(sequence);
    const verbs = ["+ACK", "+ACK", "+ACK", "+TERM", "-NAK", "-NAK", "none"];
    const verb = this.#isDraining ? "+ACK" : this.#random.pick(verbs);
    await this.#cluster.pause(this.#random.below(this.#random.isOne(20) ? 300 : 20));
    if (verb.startsWith("+")) {
      this.#ended.add(sequence);
    }
    if (verb !== "none") {
      client.publish(ackSubject, verb);
    }
  }

  #check(sequence: number): void {
    const key = this.#keyOf.get(sequence) ?? "";
    const current = this.#current.get(key) ?? 0;
    this.#expect(sequence >= current, `${sequence} was delivered after ${current}`);
    for (let earlier = current; earlier < sequence; earlier++) {
      if (this.#keyOf.get(earlier) === key && !this.#ended.has(earlier)) {
        const wallMillis = this.#cluster.simulation.time.wallMillis();
        this.#overtakings.push({ sequence, earlier, wallMillis });
      }
    }
    this.#current.set(key, sequence);
    this.#received.add(sequence);
  }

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
      await this.#api("STREAM.PURGE.S", { filter });
    } else if (way === 1 && sequence > 1) {
      await this.#api("STREAM.PURGE.S", { seq: sequence });
    } else if (way === 2) {
      const body = JSON.stringify({ seq: sequence, no_erase: true });
      await this.#cluster.client(0).request("$JS.API.STREAM.MSG.DELETE.S", body);
    }
  }

  async #disturb(): Promise<void> {
    const cluster = this.#cluster;
    const ways = ["kill", "power", "stop", ...(this.#isStandalone ? [] : ["stepdown", "scale"])];
    const way = this.#random.pick(ways);
    if (way === "stepdown") {
      await cluster.client(0).request("$JS.API.STREAM.LEADER.STEPDOWN.S");
    } else if (way === "scale") {
      this.#replicas = 4 - this.#replicas;
      await this.#api("STREAM.UPDATE.S", this.#streamConfig);
    } else {
      const leader = (await this.#api("STREAM.INFO.S")).cluster?.leader;
      const at = Math.max(0, cluster.at(leader ?? ""));
      if (way === "stop") {
        await cluster.stop(at);
      } else if (way === "kill") {
        cluster.kill(at);
      } else {
        cluster.losePower(at);
      }
      await cluster.pause(this.#random.pick([10, 2500]));
      this.#start(at);
      cluster.client(at).ping();
    }
  }

  /** Retries or skips the blocked messages, as an operator would. Returns the consumer info. */
  async #operate(): Promise<Reply> {
    const info = await this.#api("CONSUMER.INFO.S.C");
    const status = keyOrderStatusOf(info.config?.metadata ?? {});
    this.#expect(status !== null, "ordering is not in force");
    for (const { state, sequence, ackSubject } of status?.longestBlocked ?? []) {
      const skips = this.#received.has(sequence) && this.#random.isOne(2);
      if (state === "blocked") {
        if (skips) {
          this.#ended.add(sequence);
        }
        this.#cluster.client(0).publish(ackSubject, skips ? "+TERM" : "-NAK");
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

  /** Returns when each message's dead letter was stored. A subscriber would miss those that are sent while it reconnects. */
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

  #expect(isTrue: boolean, violation: string): void {
    if (!isTrue) {
      this.#violations.push(
        `${violation} (${this.#keyKind}, ${this.#retention}, ${this.#failurePolicy})`,
      );
    }
  }
}

const deadLetterStream = { name: "DEAD", subjects: ["dead"], retention: "limits" };
