// Tests a work queue that has both a worker and a mirror or sourcing stream. Each of them must get
// every job, and the queue must remove a job only when both have finished it.

import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { WorkQueueFilters } from "../../../../src/jetstream/consumer/work-queue/work-queue-filters.ts";
import { presentIn } from "../../../support/sequences/stream-steps.ts";
import { ip } from "../../cluster/configured-servers.ts";
import type { Received } from "../../host/simulated-client.ts";
import { CopySites, edge, range } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

const origin = { name: "S" };
/** An archive with these settings stores one job, and then stalls. */
const full = { max_msgs: 1, discard: "new" };
const hourNanos = 3600e9;

/** The work queue S, its worker W and its archive A. */
class Queue {
  readonly sites: CopySites;

  constructor(sites: CopySites) {
    this.sites = sites;
  }

  static async of(replicas: number, worker: object | null = {}, stream = {}): Promise<Queue> {
    const queue = new Queue(await CopySites.of(replicas));
    await queue.sites.create("S", { subjects: ["s.>"], retention: "workqueue", ...stream });
    if (worker !== null) {
      await queue.putWorker(worker);
    }
    return queue;
  }

  async putWorker(settings: object = {}, name = "W"): Promise<void> {
    const config = { durable_name: name, ack_policy: "explicit", ack_wait: hourNanos, ...settings };
    await this.sites.api(`CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
  }

  async addArchive(settings: object = {}, name = "A"): Promise<void> {
    await this.sites.create(name, { sources: [origin], ...settings });
    await this.sites.run(1000);
  }

  async unstall(): Promise<void> {
    await this.sites.edit("A", { max_msgs: -1 });
    await this.sites.settle();
  }

  /** Fetches jobs, sends `reply` for each unless it is "", and returns their sequences. */
  async work(batch: number, reply = "+ACK", name = "W"): Promise<readonly number[]> {
    const { sites } = this;
    const client = sites.client(0, "a");
    const jobs: Received[] = [];
    await sites.run(20);
    client.subscribe("jobs", (job) => job.reply !== "" && jobs.push(job));
    const request = JSON.stringify({ batch, expires: 1e9 });
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.S.${name}`, request, "jobs");
    await sites.run(1200);
    for (const job of reply === "" ? [] : jobs) {
      expect(await sites.finish(client.request(job.reply, reply, "", 5000))).not.toBeNull();
    }
    client.close();
    await sites.run(500);
    return jobs.map((job) => Number(job.reply.split(".").at(-4)));
  }

  async stored(name = "S"): Promise<readonly number[]> {
    return presentIn(await this.sites.api(`STREAM.INFO.${name}`, { deleted_details: true }));
  }

  /** Expects these jobs now, and again after a restart. */
  async expectToKeep(jobs: readonly number[]): Promise<void> {
    expect(await this.stored()).toEqual(jobs);
    await this.sites.restartHub();
    expect(await this.stored()).toEqual(jobs);
  }

  async copyConsumer(): Promise<string> {
    const { consumers } = await this.sites.api("CONSUMER.NAMES.S");
    return (consumers as string[]).find((name) => name.startsWith("JS_")) ?? "";
  }
}

type Break = (sites: CopySites) => Promise<unknown>;

function breaksOf(replicas: number): [string, Break][] {
  const stepDown: Break = (sites) => sites.api("STREAM.LEADER.STEPDOWN.S");
  const scale: Break = async (sites) => {
    for (const count of [1, 3]) {
      await sites.edit("S", { num_replicas: count });
      await sites.run(5000);
    }
  };
  const clustered: [string, Break][] = [
    ["a change of leader", stepDown],
    ["scaling", scale],
  ];
  return [
    ["a restart", (sites) => sites.restartHub()],
    ["a restore", async (sites) => sites.restore(await sites.backUp())],
    ...(replicas > 1 ? clustered : []),
  ];
}

describe.each([1, 3])("a work queue with a copy (R%d)", (replicas) => {
  test.each([
    ["mirror", { sources: undefined, mirror: origin }],
    ["source", {}],
  ])("the worker gets the jobs that a %s has copied", async (_, settings) => {
    const queue = await Queue.of(replicas);
    await queue.addArchive(settings);
    await queue.sites.write(5, "a", 0, 3000);
    expect(await queue.stored("A")).toEqual(range(1, 5));
    expect(await queue.sites.api("CONSUMER.INFO.S.W")).toMatchObject({ num_pending: 5 });
    expect(await queue.work(9)).toEqual(range(1, 5));
    expect(await queue.stored()).toEqual([]);
  });

  test("the direct consumer of an older server's mirror takes no job from the worker", async () => {
    const queue = await Queue.of(replicas);
    const client = queue.sites.client(0, "a");
    const copied: string[] = [];
    await queue.sites.run(20);
    client.subscribe("old", ({ body }) => copied.push(body));
    const config = { direct: true, deliver_subject: "old", ack_policy: "none" };
    await queue.sites.api("CONSUMER.CREATE.S", { stream_name: "S", config });
    await queue.sites.write(3);
    expect(copied).toEqual(["1", "2", "3"]);
    expect(await queue.work(9)).toEqual(range(1, 3));
    expect(await queue.stored()).toEqual([]);
  });

  test("copies drain the jobs that no worker's filter matches, once each has them", async () => {
    const queue = await Queue.of(replicas, { filter_subject: "s.a" });
    await queue.addArchive(full);
    await queue.addArchive({}, "B");
    await queue.sites.write(6, "ab", 0, 3000);
    await queue.expectToKeep(range(1, 6));
    await queue.unstall();
    expect([await queue.stored("A"), await queue.stored("B")]).toEqual([range(1, 6), range(1, 6)]);
    expect(await queue.stored()).toEqual([1, 3, 5]);
  });

  test("a queue without a worker is drained by its copy", async () => {
    const queue = await Queue.of(replicas, null);
    await queue.addArchive();
    await queue.sites.write(3, "a", 0, 3000);
    expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 3)]);
  });

  describe.each(breaksOf(replicas))("with %s between the acknowledgements", (_, disturb) => {
    test("the worker gets the copied jobs", async () => {
      const queue = await Queue.of(replicas);
      await queue.addArchive();
      await queue.sites.write(5, "a", 0, 3000);
      await disturb(queue.sites);
      await queue.sites.settle();
      expect(await queue.work(9)).toEqual(range(1, 5));
      expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 5)]);
    });

    test("the copy gets the finished jobs, and the worker does not repeat them", async () => {
      const queue = await Queue.of(replicas);
      await queue.addArchive(full);
      await queue.sites.write(5);
      expect(await queue.work(4)).toEqual(range(1, 4));
      await disturb(queue.sites);
      await queue.sites.settle();
      expect(await queue.stored()).toEqual(expect.arrayContaining(range(2, 5)));
      expect(await queue.sites.api("CONSUMER.INFO.S.W")).toMatchObject({ num_pending: 1 });
      await queue.unstall();
      expect([await queue.stored(), await queue.stored("A")]).toEqual([[5], range(1, 5)]);
      expect(await queue.work(9)).toEqual([5]);
    });
  });

  /**
   * A reset has skipped job 1, job 3 is given up, jobs 5 and 7 are finished, job 9 is pending and
   * job 11 is undelivered. No worker's filter matches the even jobs. The archive has none of them.
   */
  async function withEveryKindOfJob(): Promise<Queue> {
    const queue = await Queue.of(replicas, { filter_subject: "s.a", max_deliver: 1 });
    await queue.addArchive({ ...full, subjects: ["filler"] });
    await queue.sites.request(0, "filler");
    await queue.sites.write(11, "ab");
    await queue.sites.api("CONSUMER.RESET.S.W", { seq: 2 });
    expect(await queue.work(1, "-NAK")).toEqual([3]);
    expect([await queue.work(1), await queue.work(1, "+TERM")]).toEqual([[5], [7]]);
    expect(await queue.work(1, "")).toEqual([9]);
    expect(await queue.stored()).toEqual(range(1, 11));
    return queue;
  }

  const unfinished = [1, 2, 3, 4, 6, 8, 9, 10, 11];

  test("deleting the copy releases only the finished jobs", async () => {
    const queue = await withEveryKindOfJob();
    await queue.sites.api("STREAM.DELETE.A");
    await queue.sites.run(1000);
    await queue.expectToKeep(unfinished);
  });

  test("a copy that catches up releases no job that was skipped or given up", async () => {
    const queue = await withEveryKindOfJob();
    await queue.unstall();
    await queue.expectToKeep([1, 3, 9, 11]);
  });

  test("the expiry of a copy's consumer releases only the finished jobs", async () => {
    const queue = await withEveryKindOfJob();
    const copy = { sourcing: true, deliver_subject: "absent", inactive_threshold: 5e9 };
    await queue.putWorker({ ...copy, ack_policy: "flow_control", ack_wait: 0 }, "C");
    await queue.sites.api("STREAM.DELETE.A");
    await queue.sites.run(1000);
    expect(await queue.stored()).toEqual(range(1, 11));
    await queue.sites.run(6000);
    await queue.expectToKeep(unfinished);
  });

  test("deleting the copy of a queue without a worker removes no job", async () => {
    const queue = await Queue.of(replicas, null);
    await queue.addArchive({ ...full, subjects: ["filler"] });
    await queue.sites.request(0, "filler");
    await queue.sites.write(3);
    await queue.sites.api("STREAM.DELETE.A");
    await queue.sites.run(1000);
    await queue.expectToKeep(range(1, 3));
  });

  test("a reset of the copy's consumer releases the finished jobs that it skips", async () => {
    const queue = await withEveryKindOfJob();
    await queue.sites.api(`CONSUMER.RESET.S.${await queue.copyConsumer()}`, { seq: 12 });
    await queue.sites.run(500);
    expect(await queue.stored()).toEqual(unfinished);
  });

  test.each<[string, (queue: Queue) => Promise<unknown>]>([
    ["is deleted", (queue) => queue.sites.api("CONSUMER.DELETE.S.W")],
    ["gets another filter", (queue) => queue.putWorker({ filter_subject: "s.b" })],
  ])("the copied backlog of a worker that %s waits for the next one", async (_, leave) => {
    const queue = await Queue.of(replicas, { filter_subject: "s.a" });
    await queue.addArchive();
    await queue.sites.write(3, "a", 0, 3000);
    await leave(queue);
    await queue.expectToKeep(range(1, 3));
    await queue.putWorker({ filter_subject: "s.a" }, "NEXT");
    expect(await queue.work(9, "+ACK", "NEXT")).toEqual(range(1, 3));
    expect(await queue.stored()).toEqual([]);
  });

  test.each(breaksOf(replicas))(
    "a recreated worker gets the jobs that arrived without it, after %s",
    async (_, disturb) => {
      const queue = await Queue.of(replicas, { filter_subject: "s.ü" });
      await queue.addArchive();
      await queue.sites.api("CONSUMER.DELETE.S.W");
      await queue.sites.write(4, "üb", 0, 3000);
      await disturb(queue.sites);
      await queue.sites.settle();
      await queue.addArchive({}, "LATE");
      await queue.sites.write(2, "üb", 0, 3000);
      expect([await queue.stored(), await queue.stored("A")]).toEqual([[1, 3, 5], range(1, 6)]);
      await queue.putWorker({ filter_subject: "s.ü" });
      expect(await queue.work(9)).toEqual([1, 3, 5]);
      expect(await queue.stored()).toEqual([]);
    },
  );

  describe.each([
    ["publishers", { subjects: ["s.>"] }],
    ["a source", { subjects: [], sources: [{ name: "IN" }] }],
    ["a mirror", { subjects: [], mirror: { name: "IN" } }],
  ])("that is fed by %s", (feed, stream) => {
    test.each(breaksOf(replicas))(
      "the first copy drains no job of a worker that left before %s",
      async (_, disturb) => {
        const queue = new Queue(await CopySites.of(replicas));
        const { sites } = queue;
        if (feed !== "publishers") {
          await sites.create("IN", { subjects: ["s.>"] });
        }
        await sites.create("S", { retention: "workqueue", ...stream });
        await queue.putWorker({ filter_subject: "s.ü" });
        await sites.write(2, "üb", 0, 3000);
        await sites.api("CONSUMER.DELETE.S.W");
        await sites.write(2, "üb", 0, 3000);
        await disturb(sites);
        await sites.settle();
        await queue.addArchive();
        await sites.write(2, "üb", 0, 3000);
        expect([await queue.stored(), await queue.stored("A")]).toEqual([[1, 3, 5], range(1, 6)]);
      },
    );
  });

  test("a subject that passes from one worker to another loses no job to a new copy", async () => {
    const queue = await Queue.of(replicas, { filter_subjects: ["s.a", "s.b"] });
    await queue.putWorker({ filter_subject: "s.c" }, "NEXT");
    await queue.putWorker({ filter_subject: "s.a" });
    await queue.addArchive();
    await queue.sites.write(2, "bc", 0, 3000);
    expect(await queue.work(9, "+ACK", "NEXT")).toEqual([2]);
    await queue.expectToKeep([1]);
    await queue.putWorker({ filter_subjects: ["s.b", "s.c"] }, "NEXT");
    expect(await queue.work(9, "+ACK", "NEXT")).toEqual([1]);
    expect(await queue.stored()).toEqual([]);
  });

  test("a restore keeps the passed jobs that a wider filter has yet to deliver", async () => {
    const queue = await Queue.of(replicas, { filter_subject: "s.a" });
    await queue.sites.write(8, "ba");
    await queue.sites.api("CONSUMER.RESET.S.W", { seq: 5 });
    expect(await queue.work(9)).toEqual([6, 8]);
    await queue.putWorker({ filter_subject: "s.*" });
    expect(await queue.work(1)).toEqual([1]);
    await queue.sites.restore(await queue.sites.backUp());
    expect(await queue.work(9)).toEqual([3, 5, 7]);
    await queue.expectToKeep([2, 4]);
  });

  test("an edit of a stalled source releases none of the jobs that it waits for", async () => {
    const queue = await Queue.of(replicas);
    await queue.addArchive(full);
    await queue.sites.write(4, "ab");
    expect(await queue.work(9)).toEqual(range(1, 4));
    await queue.sites.edit("A", { sources: [{ ...origin, filter_subject: "s.b" }] });
    await queue.sites.settle();
    expect(await queue.stored()).toEqual([2, 4]);
    await queue.sites.edit("A", { sources: [{ ...origin, filter_subject: "s.b" }], max_msgs: -1 });
    await queue.sites.settle();
    expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 3)]);
  });

  test("one acknowledgement still finishes a job that two workers match", async () => {
    const queue = await Queue.of(replicas, { filter_subject: "s.a" });
    await queue.putWorker({ filter_subject: "s.b" }, "ALL");
    {
      // Releases up to 2.0 accept this update, so a store may contain its result.
      using _ = spyOn(WorkQueueFilters.prototype, "checkChanged").mockReturnValue(null);
      await queue.putWorker({}, "ALL");
    }
    await queue.addArchive(full);
    await queue.sites.write(3);
    expect(await queue.work(9)).toEqual(range(1, 3));
    await queue.unstall();
    expect(await queue.stored()).toEqual([]);
    expect(await queue.sites.api("CONSUMER.INFO.S.ALL")).toMatchObject({ num_pending: 0 });
  });

  test("a terminated or failed job makes one dead letter, and still reaches the copy", async () => {
    const metadata = { "midge.dead_letter.subject": "dead" };
    const queue = await Queue.of(replicas, null);
    await queue.sites.create("DEAD", { subjects: ["dead"] });
    await queue.putWorker({ metadata, max_deliver: 1 });
    await queue.addArchive(full);
    await queue.sites.write(4);
    expect([await queue.work(2, "+TERM"), await queue.work(2, "-NAK")].flat()).toEqual(range(1, 4));
    await queue.sites.restartHub();
    expect(await queue.work(9)).toEqual([]);
    await queue.unstall();
    expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 4)]);
    expect(await queue.stored("DEAD")).toEqual(range(1, 4));
  });

  test("a copied job stays until its dead letter is stored", async () => {
    const queue = await Queue.of(replicas, null);
    await queue.sites.create("DEAD", { subjects: ["dead"], ...full });
    await queue.sites.request(0, "dead");
    await queue.putWorker({ metadata: { "midge.dead_letter.subject": "dead" } });
    await queue.addArchive();
    await queue.sites.write(1);
    await queue.work(1, "+TERM");
    await queue.expectToKeep([1]);
    await queue.sites.edit("DEAD", { max_msgs: -1 });
    await queue.sites.run(60_000);
    expect([await queue.stored(), await queue.stored("DEAD")]).toEqual([[], [1, 2]]);
  });

  test("a key is freed by the worker's acknowledgement, and not by the copy's", async () => {
    const queue = await Queue.of(replicas, { metadata: { "midge.order.key": "subject" } });
    await queue.addArchive(full);
    await queue.sites.write(6, "ab", 0, 3000);
    expect(await queue.work(9)).toEqual([1, 2]);
    await queue.sites.restartHub();
    expect(await queue.work(9, "")).toEqual([3, 4]);
    await queue.unstall();
    expect(await queue.work(9)).toEqual([]);
    expect(await queue.stored()).toEqual(range(3, 6));
    const counts = { num_ack_pending: 2, num_pending: 2 };
    expect(await queue.sites.api("CONSUMER.INFO.S.W")).toMatchObject(counts);
  });

  test("doctor names a copy that is full, and not one that keeps up", async () => {
    const queue = await Queue.of(replicas);
    const { sites } = queue;
    const stalled = (): Promise<readonly string[]> => sites.diagnosed(/acknowledged nothing/);
    await queue.addArchive(full);
    await queue.addArchive({}, "B");
    await sites.run(70_000);
    await sites.write(5, "a", 0, 0);
    expect(await stalled()).toEqual([]);
    await sites.run(70_000);
    expect(await stalled()).toEqual(["S"]);
    await sites.adviceFor(
      0,
      /^consumer_stalled consumer 'A > S > JS_SRC_\w+': the sourcing stream 'A > A' in domain hub has acknowledged nothing for 1m10s, so the stream keeps [45] messages for it$/,
    );
    await queue.unstall();
    await sites.run(70_000);
    // The worker's backlog is old, but the copies wait only for the new job.
    await sites.write(1, "a", 0, 0);
    expect(await stalled()).toEqual([]);
  });

  test("finished jobs leave the queue while its copies get a steady trickle", async () => {
    const queue = await Queue.of(replicas, null, { max_msgs: 15, discard: "new" });
    const { sites } = queue;
    await sites.startEdge();
    const client = sites.client(0, "a");
    await sites.run(20);
    client.subscribe("push", ({ reply }) => client.publish(reply, "+ACK"));
    await queue.putWorker({ deliver_subject: "push" });
    await queue.addArchive();
    await sites.create("M", { mirror: { ...origin, external: { api: "$JS.hub.API" } } }, edge);
    await sites.run(2000);
    for (let count = 0; count < 30; count++) {
      await sites.write(1, "a", 0, 200);
    }
    expect((await queue.stored()).length).toBeLessThan(10);
    expect(await queue.stored("A")).toEqual(range(1, 30));
  });

  test("doctor names a mirror whose site is down", async () => {
    const { sites } = await Queue.of(replicas);
    await sites.startEdge();
    await sites.create("M", { mirror: { ...origin, external: { api: "$JS.hub.API" } } }, edge);
    await sites.run(2000);
    sites.kill(edge);
    await sites.write(3, "a", 0, 70_000);
    await sites.adviceFor(0, /the mirror 'A > M' in domain edge .* keeps 3 messages for it$/);
  });

  test("more finished jobs than one step removes are released with the copy", async () => {
    const queue = await Queue.of(replicas, null);
    const client = queue.sites.client(0, "a");
    await queue.sites.run(20);
    client.subscribe("push", ({ reply }) => client.publish(reply, "+ACK"));
    await queue.putWorker({ deliver_subject: "push", filter_subject: "s.a" });
    await queue.addArchive({ ...full, subjects: ["filler"] });
    await queue.sites.request(0, "filler");
    await queue.sites.write(3000, "ab");
    expect(await queue.stored()).toHaveLength(3000);
    await queue.sites.api("STREAM.DELETE.A");
    await queue.sites.run(2000);
    expect(await queue.stored()).toEqual(range(1, 1500).map((half) => 2 * half));
  });

  test("a worker that is served during a restore takes no job from the copy", async () => {
    const queue = await Queue.of(replicas, null);
    const { sites } = queue;
    await queue.putWorker({ deliver_subject: "push", filter_subject: "s.a" }, "A");
    // These consumers are restored after the worker and before the copy.
    for (const at of range(1, 40)) {
      await queue.putWorker({ filter_subject: `s.${at}` }, `B${at}`);
    }
    await queue.addArchive(full);
    await sites.write(5);
    const backup = await sites.backUp();
    await sites.api("STREAM.PURGE.S");
    for (const at of range(0, replicas - 1)) {
      const client = sites.client(at, "a");
      await sites.run(20);
      client.subscribe("push", ({ reply }) => client.publish(reply, "+ACK"));
    }
    await sites.restore(backup);
    await queue.unstall();
    expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 5)]);
  });
});

test("a worker with memory storage gets the copied jobs after a restart has lost it", async () => {
  const queue = await Queue.of(1, { mem_storage: true });
  await queue.addArchive();
  await queue.sites.write(3, "a", 0, 3000);
  await queue.expectToKeep(range(1, 3));
  await queue.sites.write(1, "a", 0, 3000);
  await queue.expectToKeep(range(1, 4));
  await queue.putWorker({ mem_storage: true });
  expect(await queue.work(9)).toEqual(range(1, 4));
});

test("a copy drains the jobs an hour after their worker has gone, even across a restart", async () => {
  const queue = await Queue.of(1);
  const { sites } = queue;
  await queue.addArchive();
  await sites.api("CONSUMER.DELETE.S.W");
  await sites.write(2, "a", 0, 30 * 60_000);
  await queue.expectToKeep([1, 2]);
  await sites.run(29 * 60_000);
  expect(await queue.stored()).toEqual([1, 2]);
  await sites.run(90_000);
  await sites.write(1, "a", 0, 3000);
  expect([await queue.stored(), await queue.stored("A")]).toEqual([[], range(1, 3)]);
});

test("the hour begins again when an old backup is restored, and then ends", async () => {
  const queue = await Queue.of(1);
  const { sites } = queue;
  await sites.api("CONSUMER.DELETE.S.W");
  await sites.write(2, "a");
  const backup = await sites.backUp();
  await sites.run(61 * 60_000);
  await sites.restore(backup);
  await queue.addArchive();
  await sites.run(30 * 60_000);
  await queue.expectToKeep([1, 2]);
  await sites.run(31 * 60_000);
  expect(await queue.stored()).toEqual([]);
});

test("workers can be deleted although their reservations cannot be written", async () => {
  const queue = await Queue.of(1, { filter_subject: "s.a" });
  const { sites } = queue;
  await queue.putWorker({ filter_subject: "s.b" }, "NEXT");
  sites.simulation.machine(ip(0)).disk.fault = (action, path): string | null =>
    action === "write" && path.includes("/S/origins.") ? "EIO" : null;
  for (const name of ["W", "NEXT"]) {
    expect(await sites.api(`CONSUMER.DELETE.S.${name}`)).toMatchObject({ success: true });
  }
});

describe.each([1, 3])("a queue that has had many workers (R%d)", (replicas) => {
  /** Publishes a job for a departed worker and a message for the copy alone. */
  async function expectOnlyTheJobToWait(queue: Queue, waiting: number): Promise<void> {
    await queue.sites.request(0, `s.task.${waiting}`);
    await queue.sites.write(1, "a", 0, 3000);
    expect(await queue.stored()).toEqual(range(1, waiting).map((job) => 2 * job - 1));
  }

  test("reserves what their filters have in common, and lets a copy drain the rest", async () => {
    const queue = await Queue.of(replicas, null);
    await queue.addArchive();
    let waiting = 0;
    for (const [round, [, disturb]] of breaksOf(replicas).entries()) {
      for (const worker of range(1, 4)) {
        const filters = range(0, 9).map((at) => `s.task.${round}${worker}${at}`);
        await queue.putWorker({ filter_subjects: filters });
        await queue.sites.api("CONSUMER.DELETE.S.W");
      }
      await disturb(queue.sites);
      await queue.sites.settle();
      await expectOnlyTheJobToWait(queue, ++waiting);
    }
  });
});

test("a restart that loses many workers reserves what their filters have in common", async () => {
  const queue = await Queue.of(1, null);
  await queue.addArchive();
  for (const at of range(1, 40)) {
    await queue.putWorker({ mem_storage: true, filter_subject: `s.task.${at}` }, `W${at}`);
  }
  await queue.putWorker({ mem_storage: true, filter_subject: "s.b" }, "LAST");
  await queue.sites.run(1000);
  await queue.sites.restartHub();
  await queue.sites.request(0, "s.task.40");
  await queue.sites.write(2, "ab", 0, 3000);
  await queue.expectToKeep([1, 3]);
});

test("a queue reserves the subjects of a worker that had more filters than it can list", async () => {
  const queue = await Queue.of(1, null);
  await queue.addArchive();
  await queue.putWorker({ filter_subjects: ["s.a", ...range(1, 300).map((at) => `s.${at}`)] });
  await queue.sites.api("CONSUMER.DELETE.S.W");
  await queue.sites.write(2, "a", 0, 3000);
  await queue.expectToKeep([1, 2]);
});

test("the copied backlog of a damaged worker outlasts its deletion and a restart", async () => {
  const queue = await Queue.of(1);
  const { sites } = queue;
  await queue.addArchive();
  await sites.write(3, "a", 0, 3000);
  await sites.finish(sites.at(0).stop());
  const files = new Map(sites.detach(0));
  for (const path of files.keys().filter((one) => one.includes("/S/consumers/W/"))) {
    files.set(path, new Uint8Array(0));
  }
  sites.attach(0, files);
  sites.start(0);
  await sites.run(2000);
  expect(await sites.request(0, "$JS.API.STREAM.INFO.S")).toMatchObject({
    error: { description: expect.stringContaining("offline") },
  });
  await sites.api("CONSUMER.DELETE.S.W");
  await sites.settle();
  await queue.expectToKeep(range(1, 3));
  await queue.putWorker();
  expect(await queue.work(9)).toEqual(range(1, 3));
});

describe.each([1, 3])("a stream at its consumer limit (R%d)", (replicas) => {
  test("a new mirror connects, and a source continues after a restart", async () => {
    const sites = await CopySites.of(replicas);
    await sites.create("S", { subjects: ["s.>"], max_consumers: 1 });
    await sites.createWorked("EARLY", { sources: [origin] });
    await sites.write(3);
    await sites.api("CONSUMER.CREATE.S.APP", { stream_name: "S", config: { durable_name: "APP" } });
    await sites.createWorked("LATE", { mirror: origin });
    await sites.restartHub();
    await sites.write(3);
    await sites.expectJobs();
  });

  test("a work queue's only permitted worker can be created after its copy", async () => {
    const queue = await Queue.of(replicas, null, { max_consumers: 1 });
    await queue.addArchive();
    await queue.putWorker();
    await queue.addArchive({}, "B");
    await queue.sites.write(2, "a", 0, 3000);
    expect([await queue.stored("A"), await queue.stored("B")]).toEqual([range(1, 2), range(1, 2)]);
  });
});
