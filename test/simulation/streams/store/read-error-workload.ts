// A workload that uses every feature that reads from a message store. Any request may fail, but a
// reply that succeeds or reports "not found" must agree with the acknowledged publishes.

import { expect } from "bun:test";
import { isStatus, type Received } from "../../host/simulated-client.ts";
import { succeeded } from "../support/stored-files.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";

/** A few messages fill a block, so that most reads need another block than the previous one. */
const padding = ` ${"x".repeat(1500)}`;
const keys = ["a", "b", "c", "d", "e"];
const second = 1_000_000_000;

/**
 * LOG, COUNT and DEAD never remove a message. KV keeps the last value of each key. MIX may remove
 * any message.
 */
export const streams: Readonly<Record<string, object>> = {
  LOG: {
    subjects: ["log.*"],
    allow_direct: true,
    allow_atomic: true,
    republish: { src: "log.>", dest: "copy.>" },
  },
  KV: { subjects: ["kv.*"], max_msgs_per_subject: 3, allow_rollup_hdrs: true, allow_direct: true },
  MIX: {
    subjects: ["mix.>"],
    max_msgs: 40,
    max_msgs_per_subject: 9,
    max_age: 40 * second,
    duplicate_window: 10 * second,
    allow_rollup_hdrs: true,
    allow_msg_ttl: true,
    allow_msg_schedules: true,
    subject_delete_marker_ttl: second,
  },
  COUNT: { subjects: ["count.*"], allow_msg_counter: true },
  WORK: { subjects: ["work.*"], retention: "workqueue" },
  INTEREST: { subjects: ["interest.*"], retention: "interest" },
  DEAD: { subjects: ["dead"] },
  SOURCE: { sources: [{ name: "LOG" }], max_msgs_per_subject: 1000 },
  // A mirror of LOG would serve its direct gets, and may lag.
  MIRROR: { mirror: { name: "SOURCE" } },
};

const retried = { ack_policy: "explicit", ack_wait: second, max_deliver: -1 };
const durables: readonly (readonly [stream: string, name: string, config: object])[] = [
  ["LOG", "PULL", { ...retried, filter_subjects: ["log.a", "log.b", "log.c"] }],
  ["LOG", "PUSH", { ...retried, deliver_subject: "pushed", max_ack_pending: 5 }],
  ["MIX", "PULL", { ...retried, filter_subject: "mix.*" }],
  ["WORK", "PULL", { ...retried, max_deliver: 2, dead_letter_subject: "dead" }],
  ["INTEREST", "PULL", { ...retried, filter_subjects: ["interest.a", "interest.b"] }],
  ["INTEREST", "OTHER", retried],
];

export interface Published {
  readonly sequence: number;
  readonly subject: string;
  /** The body without its padding. */
  readonly id: string;
}

export function idOf(body: string): string {
  return body.split(" ", 1)[0] ?? "";
}

export class ReadErrorWorkload {
  /** The acknowledged publishes of each stream. */
  readonly acknowledged: Map<string, Published[]> = new Map();
  /** The IDs that each consumer has delivered, by "STREAM.CONSUMER". */
  readonly delivered: Map<string, Set<string>> = new Map();
  /** The IDs of work queue messages that the client has acknowledged. */
  readonly finished: Set<string> = new Set();
  /** The sequences of MIX whose deletion was confirmed. */
  readonly deleted: number[] = [];
  readonly #cluster: StreamCluster;
  readonly #replicas: number;
  /** For each counter, the acknowledged increments and those without a reply. */
  readonly #counts: Map<string, { min: number; unknown: number }> = new Map();
  #next = 0;

  constructor(cluster: StreamCluster, replicas: number) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    cluster.client(0).subscribe("pushed", (message) => this.#receive("LOG.PUSH", message, 0.8));
  }

  async create(): Promise<void> {
    for (const name of Object.keys(streams)) {
      await this.#cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, this.#config(name), succeeded);
    }
    for (const [stream, name, config] of durables) {
      const request = { stream_name: stream, config: { ...config, durable_name: name } };
      await this.#cluster.ask(0, `$JS.API.CONSUMER.CREATE.${stream}.${name}`, request, succeeded);
    }
    for (let round = 0; round < 30; round++) {
      const plain = ["LOG", "KV", "MIX", "WORK", "INTEREST"].map((name) => this.#publish(name));
      await Promise.all([...plain, this.#increment()]);
    }
  }

  /** Runs one of each kind of operation concurrently. */
  async round(): Promise<void> {
    await Promise.all([
      this.#publish("LOG", `Nats-Msg-Id: ${this.#next}\r\n`),
      this.#publish("WORK"),
      this.#publish("INTEREST"),
      this.#publishBatch(),
      this.#put(),
      this.#increment(),
      this.#publishMixed(),
      this.#publishMixed(),
      this.#remove(),
      this.#get("LOG"),
      this.#get("KV"),
      this.#getBatch(),
      this.#createConsumer(),
      this.#administer(),
      this.pullAll(0.6),
    ]);
  }

  /** Pulls from every pull consumer, and acknowledges this share of the messages. */
  async pullAll(share: number, batch = 3): Promise<void> {
    const pulls = durables.filter(([, name]) => name !== "PUSH");
    await Promise.all(pulls.map(([stream, name]) => this.#pull(`${stream}.${name}`, share, batch)));
  }

  async scale(name: string, replicas: number): Promise<void> {
    await this.#api(`STREAM.UPDATE.${name}`, { ...this.#config(name), num_replicas: replicas });
  }

  of(stream: string): readonly Published[] {
    return this.acknowledged.get(stream) ?? [];
  }

  #config(name: string): object {
    return { name, num_replicas: this.#replicas, ...streams[name] };
  }

  #pick<T>(choices: readonly T[]): T {
    return this.#cluster.simulation.random.pick(choices);
  }

  #request(subject: string, body: string, headers = ""): Promise<Received | null> {
    return this.#cluster.client(0).request(subject, body, headers, 500);
  }

  async #api(subject: string, body: object): Promise<string> {
    return (await this.#request(`$JS.API.${subject}`, JSON.stringify(body)))?.body ?? "";
  }

  #someTime(): string {
    const nanos = this.#cluster.simulation.time.wallNanos();
    return new Date(Number(nanos / 1_000_000n) - this.#pick([500, 5000, 60_000])).toISOString();
  }

  async #publish(stream: string, headers = "", key = this.#pick(keys)): Promise<string> {
    const [subject, id] = [`${stream.toLowerCase()}.${key}`, `m${this.#next++}`];
    const reply = (await this.#request(subject, id + padding, headers))?.body ?? "";
    const { seq: sequence = 0, duplicate = false } = JSON.parse(reply || "{}");
    if (sequence > 0 && !duplicate) {
      this.acknowledged.set(stream, [...this.of(stream), { sequence, subject, id }]);
    }
    return reply;
  }

  async #publishBatch(): Promise<void> {
    const batch = `Nats-Batch-Id: b${this.#next++}\r\nNats-Batch-Sequence:`;
    const last = this.#last("LOG", "log.e")?.sequence ?? 0;
    const expected = `Nats-Expected-Last-Subject-Sequence: ${last}\r\n`;
    this.#cluster.client(0).publish("log.e", "first", "", `${batch} 1\r\n${expected}`);
    await this.#publish("LOG", `${batch} 2\r\nNats-Batch-Commit: 1\r\n`, "e");
  }

  #last(stream: string, subject: string): Published | undefined {
    return this.of(stream).findLast((message) => message.subject === subject);
  }

  async #put(): Promise<void> {
    const key = this.#pick(keys);
    const last = this.#last("KV", `kv.${key}`)?.sequence ?? 0;
    const expected = this.#pick([last, last, 0]);
    const rollup = this.#pick(["", "", "Nats-Rollup: sub\r\n"]);
    const headers = `Nats-Expected-Last-Subject-Sequence: ${expected}\r\n${rollup}`;
    const reply = await this.#publish("KV", headers, key);
    const actual = /wrong last sequence: (\d+)/.exec(reply)?.[1];
    expect(Number(actual ?? last), reply).toBeGreaterThanOrEqual(last);
    if (expected < last) {
      expect(reply).not.toMatch(/"seq":[1-9]/);
    }
  }

  async #increment(): Promise<void> {
    const subject = `count.${this.#pick(keys)}`;
    const count = this.#counts.get(subject) ?? { min: 0, unknown: 0 };
    this.#counts.set(subject, count);
    const reply = await this.#request(subject, "", `Nats-Incr: +1\r\nPadding:${padding}\r\n`);
    const { val } = JSON.parse(reply?.body || "{}");
    count.unknown += reply === null ? 1 : 0;
    if (val !== undefined) {
      count.min++;
      expect(Number(val), subject).toBeGreaterThanOrEqual(count.min);
      expect(Number(val), subject).toBeLessThanOrEqual(count.min + count.unknown);
    }
  }

  async #publishMixed(): Promise<void> {
    const target = "Nats-Schedule-Target: mix.a\r\nNats-Schedule-Source: mix.b\r\n";
    const [headers, key] = this.#pick<readonly [string, string?]>([
      [""],
      ["Nats-TTL: 1s\r\n"],
      ["Nats-TTL: 1s\r\n", `once.${this.#next}`],
      ["Nats-Rollup: sub\r\n"],
      [`Nats-Schedule: @every 1s\r\n${target}`, "schedule.one"],
      [
        "Nats-Expected-Last-Subject-Sequence: 1\r\nNats-Expected-Last-Subject-Sequence-Subject: mix.*\r\n",
      ],
    ]);
    await this.#publish("MIX", headers, key);
  }

  async #remove(): Promise<void> {
    const { random } = this.#cluster.simulation;
    const seq = this.#pick(this.of("MIX").slice(-30)).sequence;
    if (random.below(4) > 0) {
      const reply = await this.#api("STREAM.MSG.DELETE.MIX", { seq, no_erase: seq % 2 === 0 });
      this.deleted.push(...(reply.includes('"success":true') ? [seq] : []));
    } else if (random.below(10) > 0) {
      const filter = this.#pick(["mix.c", "mix.*", ""]);
      const range = this.#pick([{ keep: 20 }, { keep: 3 }, { seq }]);
      await this.#api("STREAM.PURGE.MIX", { filter, ...range });
    } else {
      await this.#publish("MIX", "Nats-Rollup: all\r\n");
    }
  }

  /** Requests a message that is known to exist. */
  async #get(stream: string): Promise<void> {
    const { sequence, subject } = this.#pick(this.of(stream));
    const [request, min] = this.#pick<readonly [object, number]>([
      [{ last_by_subj: subject }, this.#last(stream, subject)?.sequence ?? 0],
      [{ seq: sequence, next_by_subj: subject }, sequence],
      ...(stream === "LOG" ? [[{ seq: sequence }, sequence] as const] : []),
      [{ start_time: "2000-01-01T00:00:00Z", next_by_subj: subject }, 1],
    ]);
    const route = this.#pick(["STREAM.MSG.GET", "DIRECT.GET"]);
    const reply = await this.#request(`$JS.API.${route}.${stream}`, JSON.stringify(request));
    const text = `${reply?.headers}${reply?.body.slice(0, 200)}`;
    const description = `${route}.${stream} ${JSON.stringify(request)}: ${text}`;
    expect(text, description).not.toMatch(/NATS\/1\.0 404|no message found/);
    const found = /(?:Nats-Sequence: |"seq":)(\d+)/.exec(text)?.[1];
    expect(Number(found ?? min), description).toBeGreaterThanOrEqual(min);
  }

  async #getBatch(): Promise<void> {
    const { sequence, subject } = this.#pick(this.of("LOG"));
    const request = JSON.stringify(
      this.#pick([
        { seq: sequence, batch: 4, next_by_subj: subject },
        { multi_last: ["log.*"], up_to_seq: sequence },
      ]),
    );
    const replies = await this.#cluster
      .client(0)
      .requestMany("$JS.API.DIRECT.GET.LOG", request, isStatus, { timeoutMillis: 500 });
    const text = replies?.map(({ headers }) => headers).join("") ?? "";
    expect(text, request).not.toContain("NATS/1.0 404");
    if (text.includes("204 EOB")) {
      expect(text, request).toContain(`Nats-Sequence: ${sequence}\r\n`);
    }
  }

  /** Creates a consumer that has messages to deliver, and deletes it again. */
  async #createConsumer(): Promise<void> {
    const stream = this.#pick(["LOG", "KV", "MIX", "INTEREST"]);
    const policy = this.#pick([
      { deliver_policy: "last" },
      { deliver_policy: "last_per_subject" },
      { deliver_policy: "by_start_time", opt_start_time: this.#someTime() },
      { deliver_policy: "by_start_sequence", opt_start_seq: 7 },
    ]);
    const name = `T${this.#next++}`;
    const filter = this.#pick(this.of(stream)).subject;
    const config = { ...policy, name, ack_policy: "explicit", filter_subject: filter };
    const request = { stream_name: stream, config: { ...config, inactive_threshold: second } };
    const reply = await this.#api(`CONSUMER.CREATE.${stream}.${name}`, request);
    if (policy.deliver_policy.startsWith("last") && (stream === "LOG" || stream === "KV")) {
      expect(reply).not.toContain('"num_pending":0');
    }
    await this.#pull(`${stream}.${name}`, 1, 2);
    await this.#api(`CONSUMER.DELETE.${stream}.${name}`, {});
  }

  async #administer(): Promise<void> {
    const stream = this.#pick(Object.keys(streams));
    const [owner, consumer] = this.#pick(durables);
    const limits = { max_msgs: this.#pick([25, 40]), max_msgs_per_subject: this.#pick([4, 9]) };
    const [subject, body] = this.#pick<readonly [string, object]>([
      [`STREAM.INFO.${stream}`, { subjects_filter: ">", deleted_details: true }],
      [`CONSUMER.INFO.${owner}.${consumer}`, {}],
      [`CONSUMER.LIST.${owner}`, {}],
      ["CONSUMER.RESET.MIX.PULL", { seq: this.#pick(this.of("MIX")).sequence }],
      ["STREAM.UPDATE.MIX", { ...this.#config("MIX"), ...limits }],
      [`STREAM.LEADER.STEPDOWN.${stream}`, {}],
      [`STREAM.SNAPSHOT.${stream}`, { deliver_subject: "backup", jsck: this.#pick([true, false]) }],
    ]);
    const client = this.#cluster.client(0);
    using _backup = client.subscribe("backup", ({ reply }) => reply && client.publish(reply, ""));
    await this.#api(subject, body);
    await this.#cluster.pause(100);
  }

  async #pull(consumer: string, share: number, batch: number): Promise<void> {
    let left = batch;
    const request = JSON.stringify({ batch, expires: second / 10 });
    await this.#cluster
      .client(0)
      .pull(`$JS.API.CONSUMER.MSG.NEXT.${consumer}`, request, (message) => {
        this.#receive(consumer, message, share);
        return isStatus(message) || --left === 0;
      });
  }

  #receive(consumer: string, message: Received, share: number): void {
    if (isStatus(message)) {
      return;
    }
    const id = idOf(message.body);
    this.delivered.set(consumer, (this.delivered.get(consumer) ?? new Set<string>()).add(id));
    const isDone = this.#cluster.simulation.random.below(100) < share * 100;
    this.#cluster.client(0).publish(message.reply, isDone ? "+ACK" : "-NAK");
    if (isDone && consumer === "WORK.PULL") {
      this.finished.add(id);
    }
  }
}
