// Defines stories that use a stream feature step by step and then check the result. Each runs on a
// separate stream, whose leader may change meanwhile.

import { expect } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";

export interface Story {
  readonly name: string;
  readonly config: object;
  /** Called once the stream exists. */
  begin?(world: World): Promise<void>;
  /** Performs part of the story, between two failures. */
  step(world: World): Promise<void>;
  check(world: World): Promise<void>;
}

interface Info {
  readonly state: { readonly messages: number; readonly last_seq: number };
}

/** The cluster and the helpers that all stories share. */
export class World {
  readonly cluster: StreamCluster;

  constructor(cluster: StreamCluster) {
    this.cluster = cluster;
  }

  get at(): number {
    return this.cluster.simulation.random.pick(this.cluster.alive);
  }

  async api<T = unknown>(subject: string, body: object | string = ""): Promise<T> {
    const take = (answer: Received): T | null => {
      const isAnswer = answer.body !== "" && !answer.body.includes('"error"');
      return isAnswer ? (JSON.parse(answer.body) as T) : null;
    };
    return await this.cluster.ask(this.at, `$JS.API.${subject}`, body, take);
  }

  /** Retries the publish until it is acknowledged, and returns the acknowledgement. */
  async publish(subject: string, body: string, headers = ""): Promise<string> {
    for (;;) {
      const answer = await this.cluster.client(this.at).request(subject, body, headers, 1000);
      if (answer?.body.includes('"seq"') && !answer.body.includes('"err_code":10008')) {
        return answer.body;
      }
      if (answer?.body.includes('"error"') && !answer.body.includes("10008")) {
        throw new Error(`${subject}: ${answer.body}`);
      }
      await this.cluster.pause(100);
    }
  }

  /** Fetches up to `batch` messages, and returns those whose acknowledgement was confirmed. */
  async consume(stream: string, consumer: string, batch = 10): Promise<readonly string[]> {
    const client = this.cluster.client(this.at);
    const taken: Received[] = [];
    const request = JSON.stringify({ batch, expires: 500_000_000 });
    await client.pull(`$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`, request, (one) => {
      const isMessage = one.reply.startsWith("$JS.ACK");
      if (isMessage) {
        taken.push(one);
      }
      return !isMessage || taken.length === batch;
    });
    const bodies: string[] = [];
    for (const { reply, body } of taken) {
      const answer = await client.request(reply, "+ACK", "", 500);
      if (answer !== null && !answer.headers.includes("503")) {
        bodies.push(body);
      }
    }
    return bodies;
  }

  /** Consumes until no message arrives for a while. */
  async drain(stream: string, consumer: string, into: Set<string>): Promise<void> {
    for (let quiet = 0; quiet < 8;) {
      const bodies = await this.consume(stream, consumer);
      for (const body of bodies) {
        into.add(body);
      }
      quiet = bodies.length === 0 ? quiet + 1 : 0;
      // The request may fail immediately with no responders.
      await this.cluster.pause(500);
    }
  }

  info(stream: string): Promise<Info> {
    return this.api<Info>(`STREAM.INFO.${stream}`);
  }

  async last(stream: string, subject: string): Promise<string> {
    const found = await this.api<{ message: { data?: string } }>(`STREAM.MSG.GET.${stream}`, {
      last_by_subj: subject,
    });
    return atob(found.message.data ?? "");
  }

  async consumer(stream: string, name: string, config: object): Promise<void> {
    await this.api(`CONSUMER.CREATE.${stream}.${name}`, {
      stream_name: stream,
      config: { ack_policy: "explicit", ack_wait: 2_000_000_000, name, ...config },
    });
  }
}

const id = (name: string): string => `Nats-Msg-Id: ${name}\r\n`;
const durable = (name: string): object => ({ durable_name: name });

/** Republishing a message that was consumed and removed must be reported as a duplicate. */
function workQueue(): Story {
  const sent: string[] = [];
  const done = new Set<string>();
  return {
    name: "WORK",
    config: { subjects: ["work"], retention: "workqueue" },
    begin: (world) => world.consumer("WORK", "D", durable("D")),
    step: async (world) => {
      for (let left = 4; left > 0; left--) {
        const body = `w${sent.length}`;
        sent.push(body);
        await world.publish("work", body, id(body));
      }
      for (const body of await world.consume("WORK", "D", 3)) {
        done.add(body);
      }
      const [first = ""] = sent;
      expect(await world.publish("work", first, id(first))).toContain('"duplicate": true');
    },
    check: async (world) => {
      await world.drain("WORK", "D", done);
      // A message is not redelivered if only the confirmation of its acknowledgement was lost.
      const missing = sent.filter((body) => !done.has(body));
      expect(missing.length).toBeLessThan(5);
      expect((await world.info("WORK")).state).toMatchObject({
        messages: 0,
        last_seq: sent.length,
      });
    },
  };
}

function interest(): Story {
  const sent: string[] = [];
  const done = { A: new Set<string>(), B: new Set<string>() };
  return {
    name: "INTEREST",
    config: { subjects: ["interest"], retention: "interest", storage: "memory" },
    begin: async (world) => {
      await world.consumer("INTEREST", "A", durable("A"));
      await world.consumer("INTEREST", "B", durable("B"));
    },
    step: async (world) => {
      for (let left = 3; left > 0; left--) {
        const body = `i${sent.length}`;
        sent.push(body);
        await world.publish("interest", body, id(body));
      }
      for (const body of await world.consume("INTEREST", "A", 2)) {
        done.A.add(body);
      }
    },
    check: async (world) => {
      await world.drain("INTEREST", "A", done.A);
      await world.drain("INTEREST", "B", done.B);
      expect(sent.filter((body) => !done.B.has(body)).length).toBeLessThan(3);
      expect((await world.info("INTEREST")).state).toMatchObject({
        messages: 0,
        last_seq: sent.length,
      });
    },
  };
}

function counter(): Story {
  let total = 0;
  return {
    name: "COUNTER",
    config: { subjects: ["count.*"], allow_msg_counter: true, allow_direct: true },
    step: async (world) => {
      for (let step = 1; step < 4; step++) {
        total += step;
        await world.publish("count.a", "", `Nats-Incr: +${step}\r\n${id(`c${total}`)}`);
      }
    },
    check: async (world) => {
      expect(JSON.parse(await world.last("COUNTER", "count.a"))).toEqual({ val: `${total}` });
    },
  };
}

/** One value is kept per key, and an expired key leaves a marker. */
function values(): Story {
  const kept = new Map<string, string>();
  let next = 0;
  return {
    name: "KV_values",
    config: {
      subjects: ["$KV.values.>"],
      max_msgs_per_subject: 1,
      allow_msg_ttl: true,
      allow_rollup_hdrs: true,
      subject_delete_marker_ttl: 3600_000_000_000,
    },
    step: async (world) => {
      for (const key of ["a", "b", "c"]) {
        next++;
        kept.set(key, `v${next}`);
        await world.publish(`$KV.values.${key}`, `v${next}`, id(`v${next}`));
      }
      await world.publish(`$KV.values.t${next}`, "short", `Nats-TTL: 2s\r\n${id(`t${next}`)}`);
    },
    check: async (world) => {
      await world.cluster.pause(5000);
      for (const [key, value] of kept) {
        expect(await world.last("KV_values", `$KV.values.${key}`)).toBe(value);
      }
      const found = await world.api<{ message: { data?: string; hdrs: string } }>(
        "STREAM.MSG.GET.KV_values",
        { last_by_subj: `$KV.values.t${next}` },
      );
      expect(atob(found.message.hdrs)).toContain("Nats-Marker-Reason: MaxAge");
      // Each expired key has one marker.
      expect((await world.info("KV_values")).state.messages).toBe(kept.size + next / 3);
    },
  };
}

/** Each scheduled message must be published once. */
function schedules(): Story {
  let next = 0;
  return {
    name: "LATER",
    config: { subjects: ["later.>"], allow_msg_schedules: true, allow_msg_ttl: true },
    step: async (world) => {
      next++;
      const due = world.cluster.simulation.time.wallMillis() + 6000;
      const at = new Date(due).toISOString();
      const headers = `Nats-Schedule: @at ${at}\r\nNats-Schedule-Target: later.due.${next}\r\n`;
      await world.publish(`later.plan.${next}`, `l${next}`, headers + id(`l${next}`));
    },
    check: async (world) => {
      await world.cluster.pause(10_000);
      for (let one = 1; one <= next; one++) {
        expect(await world.last("LATER", `later.due.${one}`)).toBe(`l${one}`);
      }
      expect((await world.info("LATER")).state.messages).toBe(next);
    },
  };
}

/** A batch must be stored completely or not at all. */
function batches(): Story {
  const whole: string[] = [];
  let next = 0;
  return {
    name: "BATCHES",
    config: { subjects: ["batch"], allow_atomic: true },
    step: async (world) => {
      for (let isDone = false; !isDone;) {
        next++;
        const client = world.cluster.client(world.at);
        const headers = (sequence: number): string =>
          `Nats-Batch-Id: b${next}\r\nNats-Batch-Sequence: ${sequence}\r\n`;
        client.publish("batch", `b${next}.1`, "", headers(1));
        client.publish("batch", `b${next}.2`, "", headers(2));
        const last = `${headers(3)}Nats-Batch-Commit: 1\r\n`;
        const answer = await client.request("batch", `b${next}.3`, last, 1000);
        isDone = /"seq":\s*[1-9]/.test(answer?.body ?? "");
        await world.cluster.pause(isDone ? 0 : 200);
      }
      whole.push(`b${next}`);
    },
    check: async (world) => {
      const { state } = await world.info("BATCHES");
      const found: string[] = [];
      for (let seq = 1; seq <= state.last_seq; seq++) {
        const one = await world.api<{ message: { data: string } }>("STREAM.MSG.GET.BATCHES", {
          seq,
        });
        found.push(atob(one.message.data));
      }
      for (let at = 0; at < found.length; at += 3) {
        const [batch = ""] = (found[at] ?? "").split(".");
        expect(found.slice(at, at + 3)).toEqual([`${batch}.1`, `${batch}.2`, `${batch}.3`]);
      }
      expect(whole.filter((batch) => !found.includes(`${batch}.1`))).toEqual([]);
    },
  };
}

/**
 * Messages must keep arriving at the delivery subject, which differs from the subjects that they
 * were published on.
 */
function pushed(): Story {
  const received = new Set<string>();
  let next = 0;
  return {
    name: "PUSHED",
    config: {
      subjects: ["push.*"],
      subject_transform: { src: "push.*", dest: "kept.{{wildcard(1)}}" },
    },
    begin: async (world) => {
      for (const at of [0, 1, 2]) {
        const client = world.cluster.client(at);
        client.subscribe(`deliver`, ({ body, reply, subject, headers }) => {
          if (headers.startsWith("NATS/1.0 100") && reply !== "") {
            client.publish(reply, "");
          } else if (reply.startsWith("$JS.ACK")) {
            expect(subject).toBe("kept.a");
            received.add(body);
            client.publish(reply, "+ACK");
          }
        });
      }
      await world.consumer("PUSHED", "P", {
        ...durable("P"),
        deliver_subject: "deliver",
        flow_control: true,
        idle_heartbeat: 1_000_000_000,
      });
    },
    step: async (world) => {
      for (let left = 3; left > 0; left--) {
        next++;
        await world.publish("push.a", `p${next}`, id(`p${next}`));
      }
    },
    check: async (world) => {
      for (let left = 40; left > 0 && received.size < next; left--) {
        await world.cluster.pause(500);
      }
      expect(received.size).toBe(next);
    },
  };
}

/**
 * An ephemeral consumer must exist exactly as long as it is used, and a paused consumer must stay
 * paused.
 */
function consumers(): Story {
  const done = new Set<string>();
  let next = 0;
  return {
    name: "USED",
    config: { subjects: ["used"] },
    begin: async (world) => {
      await world.consumer("USED", "E", { inactive_threshold: 30_000_000_000, num_replicas: 1 });
      const until = new Date(world.cluster.simulation.time.wallMillis() + 3600_000).toISOString();
      await world.consumer("USED", "Q", { ...durable("Q"), pause_until: until });
    },
    step: async (world) => {
      next++;
      await world.publish("used", `u${next}`, id(`u${next}`));
      for (const body of await world.consume("USED", "E", 1)) {
        done.add(body);
      }
    },
    check: async (world) => {
      await world.drain("USED", "E", done);
      expect(next - done.size).toBeLessThan(3);
      expect(await world.consume("USED", "Q")).toEqual([]);
      expect(await world.api("CONSUMER.INFO.USED.Q")).toMatchObject({
        paused: true,
        num_pending: next,
      });
      await world.cluster.pause(40_000);
      const names = await world.api("CONSUMER.NAMES.USED");
      expect(names).toMatchObject({ consumers: ["Q"] });
    },
  };
}

/** Only the pinned client receives messages, and another client must be able to take over. */
function pinned(): Story {
  const received = new Set<string>();
  let next = 0;
  return {
    name: "PINNED",
    config: { subjects: ["pinned"] },
    begin: (world) =>
      world.consumer("PINNED", "G", {
        ...durable("G"),
        priority_groups: ["one"],
        priority_policy: "pinned_client",
        priority_timeout: 2_000_000_000,
      }),
    step: async (world) => {
      next++;
      await world.publish("pinned", `g${next}`, id(`g${next}`));
      for (let pin = "", tries = 0; !received.has(`g${next}`) && tries < 40; tries++) {
        const client = world.cluster.client(world.at);
        const request = { batch: 1, expires: 1_000_000_000, group: "one" };
        const body = JSON.stringify(pin === "" ? request : { ...request, id: pin });
        const taken: Received[] = [];
        await client.pull("$JS.API.CONSUMER.MSG.NEXT.PINNED.G", body, (one) => taken.push(one) > 0);
        const [first] = taken;
        pin = /Nats-Pin-Id: (\S+)/.exec(first?.headers ?? "")?.[1] ?? "";
        if (first?.reply.startsWith("$JS.ACK")) {
          await client.request(first.reply, "+ACK", "", 500);
          received.add(first.body);
        }
        await world.cluster.pause(100);
      }
    },
    check: async () => {
      await Promise.resolve();
      expect(received.size).toBe(next);
    },
  };
}

export function allStories(): readonly Story[] {
  return [
    workQueue(),
    interest(),
    counter(),
    values(),
    schedules(),
    batches(),
    pushed(),
    consumers(),
    pinned(),
  ];
}
