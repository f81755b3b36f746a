// Backs up an account whose jobs move between streams, and tests the retention pauses that keep
// every job in at least one of them.

import { expect, spyOn, test } from "bun:test";
import { BackupApi } from "../../../src/backup/backup-api.ts";
import { StreamBudget } from "../../../src/jetstream/resources.ts";
import type { Received } from "../host/simulated-client.ts";
import { BackupWorld, type ListedPoint, spare } from "./backup-world.ts";

const jobCount = 100;
/** Jobs move against the order of the names. Every third one passes through Z twice. */
const route = ["Z", "M", "B", "A"] as const;

/** Passes one job, if there is any, to the next stream. */
async function work(world: BackupWorld, stream: string, next?: string): Promise<void> {
  const client = world.cluster.client(0);
  const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.W`;
  const jobs: Received[] = [];
  await client.pull(subject, '{"batch":1,"no_wait":true}', (one) => jobs.push(one) > 0);
  const [job] = jobs;
  if (job === undefined || job.body === "") {
    return;
  }
  const isRetried = stream === "Z" && Number(job.body) % 3 === 0;
  if (next !== undefined) {
    await world.put(
      isRetried ? "z.a" : `${next.toLowerCase()}.a`,
      isRetried ? `${job.body}r` : job.body,
    );
  }
  await client.request(job.reply, "+ACK");
}

async function countOf(world: BackupWorld, stream: string): Promise<number> {
  return (await world.api(`STREAM.INFO.${stream}`)).state.messages;
}

test.each([
  [1, "workqueue", false],
  [1, "interest", false],
  [3, "workqueue", true],
])(
  "no point lacks a job (R%d, %s, with changes of leader: %p)",
  (replicas, retention, stepsDown) =>
    BackupWorld.play(replicas, 1, async (world) => {
      const { cluster, machine } = world;
      const queues = route.slice(0, -1);
      await world.addStream("A");
      for (const name of queues) {
        await world.addStream(name, { retention });
        await world.addWorker(name);
      }
      for (let job = 0; job < jobCount; job++) {
        await world.put("z.a", `${job}`);
      }
      cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis =
        100;
      // The later stages are read first, so a job that moves meanwhile is in neither snapshot.
      const { request } = BackupApi.prototype;
      using _order = spyOn(BackupApi.prototype, "request").mockImplementation(async function (
        this: BackupApi,
        subject,
        body,
        headers,
      ) {
        await cluster.pause(
          60 * route.toReversed().findIndex((name) => subject.endsWith(`.${name}`)) + 60,
        );
        return await request.call(this, subject, body, headers);
      });
      let isRunning = true;
      const workers = queues.map(async (name, at) => {
        while (isRunning) {
          await work(world, name, route[at + 1]);
          await cluster.pause(30);
        }
      });
      const points: ListedPoint[] = [];
      for (let round = 0; round < 4; round++) {
        const stepDown = cluster
          .pause(700 + 150 * round)
          .then(() => stepsDown && world.api("STREAM.LEADER.STEPDOWN.M"));
        points.push(await world.create());
        await stepDown;
      }
      while ((await Promise.all(queues.map((name) => countOf(world, name)))).some(Boolean)) {
        await cluster.pause(500);
      }
      isRunning = false;
      await Promise.all(workers);
      expect(points[0]?.streams.find(({ name }) => name === "A")?.messages).toBeLessThan(jobCount);
      for (const { time, consistent } of points) {
        // A restore removes the jobs that the saved consumers have acknowledged.
        await world.restore(time);
        await cluster.pause(100);
        const stored = await Promise.all(route.map((name) => world.messages(name, spare)));
        const jobs = new Set(
          stored.flat().map(({ data }) => Number.parseInt(atob(data ?? ""), 10)),
        );
        expect([consistent, jobs.size]).toEqual([true, jobCount]);
      }
    }),
  300_000,
);

/** Fills the queue Q with five jobs, and pauses its retention until the result is disposed. */
async function pausedQueue(world: BackupWorld, config: object): Promise<Disposable> {
  await world.addStream("Q", { retention: "workqueue", ...config });
  await world.addWorker("Q");
  for (let job = 0; job < 5; job++) {
    await world.put("q.a", `${job}`);
  }
  const client = world.cluster.client(0);
  const subscription = client.subscribe("pause", () => undefined);
  const headers = "NATS/1.0\r\nMidge-Snapshot-Pause: true\r\n\r\n";
  await client.request("$JS.API.STREAM.SNAPSHOT.Q", '{"deliver_subject":"pause"}', headers);
  return subscription;
}

test.each([
  [1, "its client leaves"],
  [3, "its client leaves"],
  [1, "its time is up"],
  [1, "the server crashes"],
  [3, "the leader changes"],
])(
  "a pause ends, and the finished jobs are removed, when (R%d) %s",
  (replicas, ending) =>
    BackupWorld.play(replicas, 1, async (world) => {
      const { cluster } = world;
      const pause = await pausedQueue(world, {});
      await work(world, "Q");
      await work(world, "Q");
      await cluster.pause(2000);
      expect((await world.api("STREAM.INFO.Q")).state).toMatchObject({
        messages: 5,
        consumer_count: 1,
      });
      if (ending === "its client leaves") {
        pause[Symbol.dispose]();
      } else if (ending === "the server crashes") {
        cluster.kill(0);
        cluster.start(0);
      } else if (ending === "the leader changes") {
        await world.api("STREAM.LEADER.STEPDOWN.Q");
      }
      await cluster.pause(ending === "its time is up" ? 29_000 : 2000);
      expect((await world.messages("Q")).map(({ seq }) => seq)).toEqual([3, 4, 5]);
    }),
  60_000,
);

test.each([
  { max_msgs: 12 },
  { max_msgs: 12, discard: "new" },
  { max_bytes: 500, discard: "new" },
  { max_msgs_per_subject: 12 },
  { max_msgs_per_subject: 5, discard: "new", discard_new_per_subject: true },
])(
  "a pause does not make a limit discard an unfinished job or reject a new one (%j)",
  (limits) =>
    BackupWorld.play(1, 1, async (world) => {
      using _pause = await pausedQueue(world, limits);
      await world.cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.Q.W", "1", () => true);
      for (let job = 0; job < 30; job++) {
        await work(world, "Q");
        await world.put("q.a", "more");
      }
      expect((await world.messages("Q")).map(({ seq }) => seq)).toEqual([1, 32, 33, 34, 35]);
    }),
  60_000,
);

test.each(
  [
    { max_msgs: 20 },
    { max_msgs: 20, discard: "new" },
    { max_bytes: 740 },
    { max_msgs_per_subject: 20 },
  ].flatMap((limits) => [1, 3].map((replicas) => [replicas, limits] as const)),
)(
  "publishes after the last acknowledgement get the space of the kept jobs (R%d, %j)",
  (replicas, limits) =>
    BackupWorld.play(replicas, 1, async (world) => {
      using _pause = await pausedQueue(world, limits);
      await world.cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.Q.W", "1", () => true);
      for (let job = 0; job < 4; job++) {
        await work(world, "Q");
      }
      expect(await countOf(world, "Q")).toBe(5);
      const client = world.cluster.client(0);
      await Promise.all(Array.from({ length: 19 }, () => client.request("q.a", "more")));
      const { state } = await world.api("STREAM.INFO.Q");
      expect(state).toMatchObject({ messages: 20, first_seq: 1, last_seq: 24 });
    }),
  60_000,
);

test("a pause does not fill the storage that a queue shares with other streams", () =>
  BackupWorld.play(1, 1, async (world) => {
    using _pause = await pausedQueue(world, {});
    using _room = spyOn(StreamBudget.prototype, "room").mockReturnValue(80);
    for (let job = 0; job < 4; job++) {
      await work(world, "Q");
    }
    await world.cluster.pause(10);
    expect(await countOf(world, "Q")).toBe(1);
  }));

test(
  "a pause continues while each subject is far below its limit",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      using _pause = await pausedQueue(world, { max_msgs_per_subject: 12 });
      for (let job = 0; job < 30; job++) {
        await work(world, "Q");
        await world.put(`q.${job}`, "more");
      }
      expect(await countOf(world, "Q")).toBe(35);
    }),
  60_000,
);

test(
  "a paused interest stream stores no message that no consumer wants",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      using _pause = await pausedQueue(world, { retention: "interest" });
      await world.api("CONSUMER.DELETE.Q.W");
      await world.put("q.a", "unwanted");
      expect(await countOf(world, "Q")).toBe(0);
    }),
  60_000,
);

test(
  "a mirror is never ahead of its origin in a point",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      const { cluster, machine } = world;
      await world.addStream("A");
      await world.addStream("B", { mirror: { name: "A" } });
      await world.addStream("C", { mirror: { name: "B" } });
      await cluster.pause(1000);
      cluster.simulation.network.link(machine.address, cluster.machine(0).address).delayMillis =
        100;
      let isRunning = true;
      const publisher = (async (): Promise<void> => {
        while (isRunning) {
          await world.put("a.a", "x");
        }
      })();
      const [a = 0, b = 0, c = 0] = (await world.create()).streams.map(({ messages }) => messages);
      isRunning = false;
      await publisher;
      expect([a > b, b > c, c > 0]).toEqual([true, true, true]);
    }),
  60_000,
);
