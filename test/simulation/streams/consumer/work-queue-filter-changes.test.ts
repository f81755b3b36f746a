// Tests that a work queue's consumer gets the jobs which it had passed before its filter covered
// them, and that the queue still removes the acknowledged ones.

import { describe, expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { create, next, Queue, syncIntervalMillis, worker } from "../support/work-queue.ts";

describe.each([1, 3])("a work queue with %d replicas", (replicas) => {
  test.each(["kill", "losePower"] as const)(
    "delivers the passed jobs of an added subject, and only those, after %s",
    async (fault) => {
      const queue = new Queue(replicas);
      await queue.play(async () => {
        await queue.ask(create, worker("a"));
        await queue.publish("babab");
        // A power failure then loses the removals, but not the jobs.
        await queue.cluster.pause(syncIntervalMillis + 1000);
        expect(await queue.work(2)).toBe("aa");
        await queue.ask(create, worker("ab"));
        expect(await queue.work(1)).toBe("b");
        await queue.restart(fault);
        await queue.expectStored([3, 5]);
        expect(await queue.work(2)).toBe("bb");
        await queue.publish("a");
        await queue.cluster.pause(1000);
        await queue.expectStored([6]);
      });
    },
  );

  test("keeps passed jobs over further updates and a repeated create request", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask(create, worker("a"));
      await queue.publish("ba");
      await queue.work(1);
      await queue.ask(create, worker("b"));
      await queue.publish("ab");
      await queue.work(2);
      await queue.ask(create, worker("ab"));
      await queue.ask(create, { ...worker("ab"), action: "create" });
      await queue.ask(create, worker("ab", { description: "edited" }));
      await queue.ask("$JS.API.CONSUMER.PAUSE.S.W", {});
      await queue.restart("kill");
      await queue.expectStored([3]);
      expect(await queue.work(1)).toBe("a");
    });
  });

  test.each([
    ["without ordering", {}],
    ["with ordering per key", { metadata: { "midge.order.key": "subject" } }],
  ])("a wider filter repeats no pending or given-up job, %s", async (_, settings) => {
    const queue = new Queue(replicas);
    const limited = { ...settings, max_deliver: 1, ack_wait: 3600e9 };
    await queue.play(async () => {
      await queue.ask(create, worker("ac", limited));
      await queue.publish("bcbadb");
      expect([await queue.work(1, "-NAK"), await queue.work(1, "+WPI")]).toEqual(["c", "a"]);
      await queue.ask(create, worker("d", limited));
      expect(await queue.work(1)).toBe("d");
      const updated = JSON.parse(await queue.ask(create, worker("abc", limited)));
      expect(updated).toMatchObject({ num_pending: 3, num_ack_pending: 1 });
      expect(updated.ack_floor.stream_seq).toBe(0);
      expect(await queue.work(1)).toBe("b");
      await queue.restart("kill");
      expect((await queue.work(1)) + (await queue.work(1))).toBe("bb");
      await queue.cluster.pause(1000);
      await queue.expectStored([2, 4]);
      const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W"));
      expect(info).toMatchObject({ num_pending: 0, num_ack_pending: 1 });
    });
  });

  test("the passed jobs of a subject that is removed again wait for its return", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask(create, worker("a"));
      await queue.publish("bbaa");
      await queue.work(1);
      await queue.ask(create, worker("ab"));
      await queue.ask(create, worker("a"));
      expect(await queue.work(1)).toBe("a");
      await queue.restart("kill");
      await queue.ask(create, worker("ab"));
      expect(await queue.work(2)).toBe("bb");
      const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W"));
      expect(info.ack_floor).toMatchObject({ stream_seq: 4, consumer_seq: 4 });
    });
  });

  test.each([1, 1500])(
    "%i passed jobs of a subject that is removed again do not count as pending",
    async (jobs) => {
      const queue = new Queue(replicas);
      await queue.play(async () => {
        await queue.ask(create, worker("a"));
        await queue.publish(`c${"b".repeat(jobs)}ca`);
        await queue.work(1);
        await queue.ask(create, worker("abc"));
        await queue.ask(create, worker("ac"));
        await queue.cluster.pause(100);
        const pending = async (): Promise<number> =>
          JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W")).num_pending;
        expect(await pending()).toBe(2);
        await queue.restart("kill");
        expect([await pending(), await queue.work(2)]).toEqual([2, "cc"]);
        await queue.ask(create, worker("abc"));
        expect(await pending()).toBe(jobs);
      });
    },
  );

  test("a worker gets thousands of passed jobs in order, within max_ack_pending", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask(create, worker("a", { max_ack_pending: 100 }));
      await queue.publish(`${"bbc".repeat(700)}a`);
      await queue.work(1);
      await queue.ask(create, worker("ab", { max_ack_pending: 100 }));
      const client = queue.cluster.client(0);
      const taken: Received[] = [];
      let acknowledges = false;
      client.subscribe("jobs", (job) => {
        taken.push(job);
        if (acknowledges) {
          client.publish(job.reply, "+ACK");
        }
      });
      client.publish(next, "5000", "jobs");
      await queue.cluster.pause(500);
      expect(taken).toHaveLength(100);
      acknowledges = true;
      for (const { reply } of [...taken]) {
        client.publish(reply, "+ACK");
      }
      await queue.cluster.pause(3000);
      const expected = Array.from({ length: 2100 }, (_, at) => at + 1).filter((at) => at % 3 > 0);
      expect(taken.map(({ reply }) => Number(reply.split(".").at(-4)))).toEqual(expected);
    });
  });

  test("the reply to a reset names the new start although a pull is waiting", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask(create, worker("a"));
      await queue.publish("abab");
      await queue.work(2);
      const client = queue.cluster.client(0);
      const taken: Received[] = [];
      client.subscribe("jobs", (job) => taken.push(job));
      client.publish(next, "5", "jobs");
      await queue.cluster.pause(100);
      expect(JSON.parse(await queue.ask("$JS.API.CONSUMER.RESET.S.W", { seq: 1 }))).toMatchObject({
        reset_seq: 1,
        delivered: { stream_seq: 0, consumer_seq: 0 },
        num_pending: 2,
      });
      await queue.cluster.pause(100);
      expect(taken).toHaveLength(2);
    }, "limits");
  });

  test("loses no job that arrives while the new filter is being stored", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.ask(create, worker("a"));
      await queue.publish("ba");
      await queue.work(1);
      const client = queue.cluster.client(0);
      const taken: Received[] = [];
      client.subscribe("jobs", (message) => taken.push(message));
      client.publish(next, "100", "jobs");
      client.publish(create, JSON.stringify(worker("ab")), "updated");
      await queue.publish("ba".repeat(10));
      await queue.cluster.pause(500);
      await Promise.all(taken.map(({ reply }) => client.request(reply, "+ACK")));
      await queue.restart("kill");
      const { state } = JSON.parse(await queue.ask("$JS.API.STREAM.INFO.S"));
      expect(state.messages + taken.length).toBe(21);
    });
  });

  test("keeps the jobs before the start of a source's consumer", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await queue.publish("aaa");
      const start = { sourcing: true, deliver_policy: "by_start_sequence", opt_start_seq: 3 };
      await queue.ask(create, worker("a", start));
      await queue.work(1);
      await queue.restart("kill");
      await queue.expectStored([1, 2]);
    });
  });
});

test.each([1, 2, 3, 4])(
  "a job of the former filter that is acknowledged before a power failure is removed (seed %d)",
  async (seed) => {
    const queue = new Queue(1, seed);
    await queue.play(async () => {
      await queue.ask(create, worker("a"));
      await queue.publish("ba");
      const client = queue.cluster.client(0);
      const taken: Received[] = [];
      await client.pull(next, "1", (message) => taken.push(message) === 1);
      await queue.ask(create, worker("ab"));
      await queue.cluster.pause(syncIntervalMillis + 1000);
      await Promise.all(taken.map(({ reply }) => client.request(reply, "+ACK")));
      await queue.restart("losePower");
      // The failure may lose the acknowledgement, its removal, both or neither.
      const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W"));
      await queue.expectStored(info.num_ack_pending === 0 ? [1] : [1, 2]);
    });
  },
);

test("a work queue keeps the jobs that a source has passed when its former filters exceed their limit", async () => {
  const queue = new Queue(1);
  await queue.play(async () => {
    const unused = Array.from({ length: 30 }, (_, at) => `k.${"x".repeat(100)}${at}`);
    await queue.ask(create, worker("", { sourcing: true, filter_subjects: ["k.a", ...unused] }));
    await queue.publish("ba");
    await queue.work(1);
    await queue.ask(
      create,
      worker("", { sourcing: true, filter_subjects: ["k.a", "k.b", ...unused] }),
    );
    const { config } = JSON.parse(await queue.ask(create, worker("abc", { sourcing: true })));
    expect(config.metadata["_nats.midge.former_filters"]).toStartWith("2\n2 k.a k.b ");
    await queue.restart("kill");
    await queue.expectStored([1]);
  });
});

test("one acknowledgement removes thousands of passed jobs that a reset has delivered", async () => {
  const queue = new Queue(1);
  await queue.play(async () => {
    const count = 2100;
    const push = {
      ack_policy: "flow_control",
      deliver_subject: "jobs",
      flow_control: true,
      idle_heartbeat: 1e9,
      max_ack_pending: count,
    };
    const client = queue.cluster.client(0);
    const taken: Received[] = [];
    client.subscribe("jobs", (message) => taken.push(message));
    await queue.ask(create, worker("a", push));
    await queue.publish(`${"b".repeat(count)}a`);
    await queue.ask(create, worker("b", push));
    await queue.ask("$JS.API.CONSUMER.RESET.S.W", { seq: 1 });
    await queue.cluster.pause(500);
    const flowControl = taken.findLast(({ reply }) => reply.startsWith("$JS.FC."));
    const position = `Nats-Last-Stream: ${count}\r\nNats-Last-Consumer: ${count}\r\n`;
    client.publish(flowControl?.reply ?? "", "", "", position);
    await queue.cluster.pause(500);
    await queue.expectStored([count + 1]);
  });
});

test("a new leader delivers the passed jobs of an added subject", async () => {
  const queue = new Queue(3);
  await queue.play(async () => {
    await queue.ask(create, worker("a"));
    await queue.publish("baba");
    await queue.work(2);
    await queue.ask(create, worker(""));
    await queue.ask("$JS.API.STREAM.LEADER.STEPDOWN.S");
    await queue.cluster.pause(3000);
    await queue.expectStored([1, 3]);
    expect(await queue.work(2)).toBe("bb");
  });
});

test.each([
  [1, false],
  [1, true],
  [3, false],
  [3, true],
])(
  "a consumer that takes over a subject counts no job that its former worker finishes (R%d, restart: %p)",
  async (replicas, restarts) => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      const patient = { ack_wait: 3600e9 };
      await queue.ask(create, worker("ab", patient));
      await queue.publish("bbb");
      const taken: Received[] = [];
      await queue.cluster.client(0).pull(next, "2", (message) => taken.push(message) === 2);
      await queue.ask(create, worker("a", patient));
      await queue.ask(
        "$JS.API.CONSUMER.CREATE.S.V",
        worker("b", { ...patient, durable_name: "V" }),
      );
      await queue.cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.S.V", "1", () => true);
      if (restarts) {
        await queue.restart("kill");
      }
      for (const { reply } of taken) {
        await queue.cluster.client(0).request(reply, "+ACK");
      }
      const info = JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.V"));
      expect([info.num_ack_pending, info.num_pending]).toEqual([0, 1]);
    });
  },
);
