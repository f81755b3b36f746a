// Tests fairness on one consumer: whose turn it is, how updates switch it, and what the status
// reports.

import { describe, expect, test } from "bun:test";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import { consumerRecordJson } from "../../../../../src/jetstream/backup/consumer-record.ts";
import type { ConsumerConfig } from "../../../../../src/jetstream/consumer/config/consumer-config.ts";
import { fairStatusJson } from "../../../../../src/jetstream/consumer/order/fair-status.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import type { StreamConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { seeds } from "../../../../support/seeds.ts";
import { ConsumerRig, type Inbox, type Received, seconds } from "../consumer-rig.ts";

const fair = { "midge.fair.key": "tokens:2" };
const capped = (max: number): Record<string, string> => ({
  ...fair,
  "midge.fair.max_in_flight": String(max),
});

/** Each job is on the subject "s.<tenant>", and a tenant's name is one letter. */
class Queue {
  readonly rig: ConsumerRig;
  readonly held: Received[] = [];
  readonly #inbox: Inbox;

  constructor(config: Partial<ConsumerConfig> = {}, stream: Partial<StreamConfig> = {}) {
    const wanted = { metadata: fair, ackWaitNanos: seconds(3600), ...config };
    this.rig = new ConsumerRig(wanted, stream).start();
    this.#inbox = this.rig.inbox("workers");
  }

  publish(tenants: string): this {
    this.rig.rig.askTogether(
      [...tenants].map((one) => ({ subject: `s.${one}`, body: "", reply: "", headers: {} })),
    );
    this.rig.time.advance(1);
    return this;
  }

  /** Fetches up to `count` jobs without waiting, and returns their tenants. */
  fetch(count: number): string {
    this.rig.pull(this.#inbox, { batch: count, no_wait: true });
    this.rig.time.advance(1);
    const jobs = this.#inbox.take().filter(({ status }) => status === "");
    this.held.push(...jobs);
    return jobs.map(({ stream }) => this.#tenantOf(stream)).join("");
  }

  #tenantOf(sequence: number): string {
    const job = new MessageView();
    this.rig.rig.store.describe(sequence, job);
    return job.subject.slice(2);
  }

  /** Replies to all jobs in flight, and returns their sequences. */
  reply(body = "+ACK"): readonly number[] {
    const jobs = this.held.splice(0);
    for (const { reply } of jobs) {
      this.rig.say(reply, body);
    }
    this.rig.time.advance(1);
    return jobs.map(({ stream }) => stream);
  }

  /** Finishes `count` jobs one after another, and returns their tenants. */
  work(count: number): string {
    const tenants = Array.from({ length: count }, () => {
      const tenant = this.fetch(1);
      this.rig.ack(this.held.pop());
      return tenant;
    });
    return tenants.join("");
  }

  /** Finishes all jobs, and returns their sequences in ascending order. */
  drain(): readonly number[] {
    const done = [...this.reply()];
    while (this.fetch(500) !== "") {
      done.push(...this.reply());
    }
    return done.sort((one, other) => one - other);
  }

  /** Updates the consumer as the API does. */
  update(config: Partial<ConsumerConfig>): this {
    const { rig } = this;
    const wanted = { ackWaitNanos: seconds(3600), ...config };
    rig.consumer.prepareUpdate(rig.settled(wanted), () => rig.update(wanted));
    rig.time.advance(1);
    return this;
  }

  get status(): ReturnType<ConsumerRig["consumer"]["status"]> {
    return this.rig.consumer.status();
  }

  get shown(): unknown {
    const status = this.status.fair;
    return status && fairStatusJson(status);
  }
}

const upTo = (last: number): number[] => Array.from({ length: last }, (_, at) => at + 1);

describe("turns", () => {
  test("keys with equally many jobs in flight rotate, and each keeps its order", () => {
    const queue = new Queue().publish("aaaabbbc");
    expect(queue.fetch(8)).toBe("abcababa");
    expect(queue.reply()).toEqual([1, 5, 8, 2, 6, 3, 7, 4]);
  });

  test("the key with the fewest jobs in flight is next", () => {
    const queue = new Queue().publish("aaaaaa");
    expect(queue.fetch(3)).toBe("aaa");
    expect(queue.publish("bbbbb").fetch(6)).toBe("bbbaba");
  });

  test("a job behind a flood is next, even if no client was waiting when it arrived", () => {
    const queue = new Queue().publish("a".repeat(10_000)).publish("b");
    expect(queue.work(3)).toBe("aba");
    expect(queue.status.pending).toBe(9998);
  });

  test("a key that is alone leaves a ninth of max_ack_pending for others", () => {
    const queue = new Queue({ maxAckPending: 1000 }).publish("a".repeat(2000));
    expect(queue.fetch(1000).length).toBe(889);
    queue.reply(`-NAK {"delay": ${seconds(600)}}`);
    expect([queue.fetch(1), queue.publish("bb").fetch(5)]).toEqual(["", "bb"]);
  });

  test("max_in_flight caps a key, and a job that is given up stops counting", () => {
    const queue = new Queue({ metadata: capped(2), maxDeliver: 1 }).publish("aaaaab");
    expect(queue.fetch(9)).toBe("aba");
    queue.reply("-NAK");
    expect(queue.fetch(9)).toBe("aa");
  });

  test("one first delivery of a key with fewer jobs in flight precedes each redelivery", () => {
    const queue = new Queue().publish("a".repeat(20));
    queue.fetch(10);
    queue.reply("-NAK");
    queue.publish("bbb");
    expect(Array.from({ length: 8 }, () => queue.fetch(1)).join("")).toBe("bababaaa");
    expect(queue.held.filter(({ deliveries }) => deliveries === 2).length).toBe(5);
  });

  test("ordered keys take turns too, with one job each", () => {
    const queue = new Queue({ metadata: { ...fair, "midge.order.key": "tokens:2" } });
    expect(queue.publish("aaaabbc").work(5)).toBe("abcab");
    expect(queue.fetch(5)).toBe("a");
  });

  test("after a crash, the jobs in flight still count", () => {
    const queue = new Queue({ metadata: capped(3) }).publish("aaaaa");
    queue.fetch(2);
    queue.publish("bbbbb").rig.time.advance(1000);
    queue.rig.crash();
    expect(queue.fetch(9)).toBe("bbab");
    expect(queue.drain()).toEqual(upTo(10));
  });

  test("a push consumer serves the keys in turns", () => {
    const queue = new Queue({ deliverSubject: "to", deliverGroup: "g", maxAckPending: 4 });
    queue.publish("aaaaaabb");
    const member = queue.rig.inbox("to");
    member.close();
    member.open("g");
    queue.rig.rig.interests.turnEnded();
    queue.rig.time.advance(1);
    expect(member.brief()).toEqual([1, 7, 2, 8]);
  });
});

describe("updates", () => {
  test.each(["limits", "interest", "workqueue"] as const)(
    "switching on and off three times, with crashes, delivers each job once (%s)",
    (retention) => {
      const queue = new Queue({ metadata: null }, { retention });
      const done: number[] = [];
      for (let round = 0; round < 3; round++) {
        queue.publish(`${"a".repeat(99)}b`);
        queue.update({ metadata: null }).fetch(3);
        expect(queue.update({ metadata: fair }).fetch(1)).toBe("b");
        queue.rig.time.advance(1000);
        queue.rig.crash();
        expect(queue.update({ metadata: capped(5) }).fetch(9)).toBe("aa");
        expect(queue.update({ metadata: null }).fetch(4)).toBe("aaaa");
        queue.rig.time.advance(1000);
        queue.rig.crash();
        expect([queue.status.fair, queue.status.passed]).toEqual([null, 90 * (round + 1)]);
        done.push(...queue.reply());
      }
      expect([...done, ...queue.drain()].sort((one, other) => one - other)).toEqual(upTo(300));
      expect([queue.status.pending, queue.status.ackFloor.streamSequence]).toEqual([0, 300]);
    },
  );

  test("a new key regroups the waiting jobs and those in flight", () => {
    const queue = new Queue({ metadata: { "midge.fair.key": "tokens:1" } }).publish("aaaabb");
    expect(queue.fetch(2)).toBe("aa");
    expect(queue.update({ metadata: fair }).fetch(4)).toBe("bbaa");
  });

  test.each([fair, null])("a wider filter gets the jobs that were only read ahead (%o)", (next) => {
    const queue = new Queue({ filterSubject: "s.a" }).publish("babababb");
    expect(queue.work(1)).toBe("a");
    queue.update({ metadata: next, filterSubjects: ["s.a", "s.b"] });
    expect(queue.status.pending).toBe(6);
    expect(queue.drain()).toEqual([3, 4, 5, 6, 7, 8]);
  });

  test("a narrower filter drops the waiting jobs that it excludes", () => {
    const queue = new Queue().publish("aaabbb").update({ metadata: fair, filterSubject: "s.b" });
    expect([queue.status.pending, queue.fetch(9)]).toEqual([3, "bbb"]);
  });

  test.each([
    ["aaabbb", [2, 3, 5, 6]],
    ["bbbaaa", [2, 3, 5, 6]],
    ["aabbcc", [2, 4, 5, 6]],
  ])("a filter that is narrowed and widened repeats and skips no job (%s)", (tenants, rest) => {
    const queue = new Queue().publish(tenants);
    queue.work(2);
    for (const filterSubject of ["s.a", "", "s.none", "s.b", "s.a", ""]) {
      queue.update({ metadata: fair, filterSubject });
    }
    expect([queue.status.pending, queue.drain()]).toEqual([4, rest]);
  });

  test("a job that is acknowledged while the filter excludes it is not repeated", () => {
    const queue = new Queue().publish("aaaabb");
    expect(queue.fetch(2)).toBe("ab");
    queue.update({ metadata: fair, filterSubject: "s.a" }).reply();
    expect(queue.work(1)).toBe("a");
    expect(queue.update({ metadata: fair }).drain()).toEqual([3, 4, 6]);
  });

  test("after a reset, a wider filter gets the jobs that were acknowledged before it", () => {
    const queue = new Queue().publish("aaab");
    queue.work(2);
    queue.update({ metadata: fair, filterSubject: "s.a" }).publish("a");
    queue.rig.consumer.reset(1n, () => undefined);
    queue.rig.time.advance(1);
    expect(queue.update({ metadata: fair }).drain()).toEqual(upTo(5));
  });

  test("after a crash, a wider filter gets the jobs after the last delivered one", () => {
    const queue = new Queue().publish("bbbaaa").update({ metadata: fair, filterSubject: "s.a" });
    queue.rig.time.advance(1000);
    queue.rig.crash();
    expect(queue.update({ metadata: fair }).drain()).toEqual(upTo(6));
  });

  test.each([
    [fair, fair],
    [fair, null],
    [null, null],
  ])("turning fairness off keeps the jobs that a filter excludes (%o, %o)", (before, after) => {
    const queue = new Queue().publish("aaabbb");
    queue.work(2);
    queue.update({ metadata: before, filterSubject: "s.c" });
    queue.update({ metadata: null, filterSubject: "s.c" }).rig.time.advance(1000);
    queue.rig.crash();
    expect(queue.update({ metadata: after }).drain()).toEqual([2, 3, 5, 6]);
    expect(queue.update({ metadata: null }).status.passed).toBeFalsy();
  });

  test("a job that becomes blocked does not make a wider filter repeat earlier ones", () => {
    const config = {
      metadata: { ...fair, "midge.order.key": "tokens:2", "midge.order.on_failure": "block" },
      maxDeliver: 1,
    };
    const queue = new Queue(config).publish("ab");
    queue.fetch(2);
    queue.rig.ack(queue.held.pop());
    queue.update({ ...config, filterSubjects: ["s.a", "s.c"] }).reply("-NAK");
    expect(queue.publish("c").work(1)).toBe("c");
    expect(queue.update(config).drain()).toEqual([]);
  });

  test.each(seeds(40))("crashes do not affect what changes of filter deliver (seed %d)", (seed) => {
    const deliveries = (crashes: boolean): readonly number[] => {
      const random = new SimulatedRandom(seed);
      const pick = (): string => "abcd"[random.below(4)] ?? "";
      const queue = new Queue();
      const done: number[] = [];
      for (let step = 0; step < 12; step++) {
        queue.publish(Array.from({ length: random.below(8) }, pick).join(""));
        const filterSubjects = [...new Set([pick(), pick(), pick()])].map((one) => `s.${one}`);
        // An update derives the turns anew, as a recovery does.
        queue.update({ metadata: { "midge.fair.key": "tokens:1" }, filterSubjects });
        queue.update({ metadata: fair, filterSubjects });
        if (random.below(2) === 0) {
          queue.fetch(1 + random.below(4));
          done.push(...queue.reply());
        }
        queue.rig.time.advance(1000);
        if (crashes) {
          queue.rig.crash();
        }
      }
      return [...done, ...queue.update({ metadata: fair }).drain()];
    };
    const undisturbed = deliveries(false);
    expect(new Set(undisturbed).size).toBe(undisturbed.length);
    expect(deliveries(true)).toEqual(undisturbed);
  });

  test("a reset delivers the jobs from its sequence in turns", () => {
    const queue = new Queue().publish("aaaabb");
    queue.fetch(6);
    queue.rig.consumer.reset(2n, () => undefined);
    expect(queue.fetch(9)).toBe("ababa");
  });
});

describe("status", () => {
  test("it lists the ten keys with the most waiting jobs", () => {
    const queue = new Queue().publish(`abcdefghijkl${"l".repeat(300)}cc`);
    queue.fetch(1);
    const single = [..."bdefghij"].map((key) => ({ key, waiting: 1, in_flight: 0 }));
    expect(queue.shown).toEqual({
      status: "active",
      waiting_keys: 11,
      top_keys: [
        { key: "l", waiting: 301, in_flight: 0 },
        { key: "c", waiting: 3, in_flight: 0 },
        ...single,
      ],
    });
    expect(queue.status.keyOrder).toBeNull();
  });

  test("a long purge drops the waiting jobs as it proceeds", () => {
    const queue = new Queue().publish("ab".repeat(10_000));
    const { stream } = queue.rig.rig;
    const passed = new Set<number | undefined>();
    using _listening = stream.listen({
      filter: SubjectFilter.all,
      onStored: () => undefined,
      onRemoved: () => undefined,
      onPurged: () => undefined,
      onPurging: () => passed.add(queue.status.passed),
      needs: () => false,
    });
    stream.purge({ filter: "s.a", sequence: 0, keep: 0 }, () => undefined);
    queue.rig.time.advance(1);
    expect(passed.size).toBeGreaterThan(2);
    expect([queue.status.pending, queue.work(1)]).toEqual([10_000, "b"]);
  });

  test("a purged flood leaves it, even if that key is at its cap", () => {
    const queue = new Queue({ metadata: capped(1) }).publish(`${"a".repeat(40_000)}bbb`);
    expect(queue.fetch(2)).toBe("ab");
    queue.rig.rig.stream.purge({ filter: "s.a", sequence: 0, keep: 1 }, () => undefined);
    queue.rig.time.advance(1);
    expect(queue.shown).toMatchObject({
      top_keys: [
        { key: "b", waiting: 2 },
        { key: "a", waiting: 1 },
      ],
    });
    expect(queue.drain()).toEqual([1, 40_000, 40_001, 40_002, 40_003]);
  });
});

describe("a backup, as a server without fairness reads it", () => {
  function recordOf(queue: Queue, isOfQueue = false): unknown {
    const { consumer } = queue.rig;
    const record = { config: consumer.config, state: consumer.backup(4) };
    return JSON.parse(utf8Text(consumerRecordJson(record, isOfQueue)));
  }

  test.each([fair, null])("lists the passed jobs as pending, without midge_state (%o)", (next) => {
    const queue = new Queue().publish("aaab");
    queue.work(2);
    const record = recordOf(queue.update({ metadata: next }));
    expect(record).toMatchObject({ state: { pending: { 2: {}, 3: {} } }, midge_fair_state: {} });
    expect(record).not.toHaveProperty("midge_state");
    expect(recordOf(queue, true)).toHaveProperty("midge_state");
  });

  test("restarts at the ack floor if a pending job would never be delivered", () => {
    const queue = new Queue({ maxDeliver: 1 }).publish("aaab");
    queue.work(2);
    expect(recordOf(queue)).toMatchObject({ state: { delivered: { stream_seq: 1 } } });
  });
});
