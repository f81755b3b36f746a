// Runs fair consumers on a standalone server and on a cluster: the seeded workload, and dead
// letters, filter changes and resets across changes of leader.

import { expect, test } from "bun:test";
import type { Json } from "../../../support/nats-stores/api-session.ts";
import { pickedSeeds } from "../../../support/seeds.ts";
import { runOf, runWithHistory } from "../runs/stories.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { success } from "../support/workload.ts";

for (const [story, picked] of [
  ["fair-standalone", [4, 5, 3]],
  ["fair", [1, 2]],
] as const) {
  test.each(pickedSeeds(picked))(
    `${story}: each job is delivered by the rule, and none is lost (seed %d)`,
    (seed) => runWithHistory(runOf(seed, story)),
    120_000,
  );
}

const fair = { "midge.fair.key": "tokens:2" };

/** Each job is on the subject "s.<tenant>", and has its tenant's one-letter name as the body. */
class Jobs {
  readonly cluster: StreamCluster;
  readonly #replicas: number;

  constructor(replicas: number) {
    this.#replicas = replicas;
    this.cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
  }

  async api(subject: string, body: object = {}): Promise<Json> {
    return JSON.parse(await this.cluster.ask(0, `$JS.API.${subject}`, body, success));
  }

  async create(tenants: string, stream: object = {}): Promise<void> {
    const config = { name: "S", subjects: ["s.*"], num_replicas: this.#replicas, ...stream };
    await this.api("STREAM.CREATE.S", config);
    for (const tenant of tenants) {
      await this.cluster.ask(0, `s.${tenant}`, tenant, success);
    }
  }

  configure(more: object = {}): Promise<Json> {
    const config = { durable_name: "C", ack_policy: "explicit", metadata: fair, ...more };
    return this.api("CONSUMER.CREATE.S.C", { stream_name: "S", config });
  }

  /**
   * Replies to each of up to `count` jobs before it fetches the next, and returns their tenants.
   */
  async work(count: number, replyTo = (_tenant: string): string => "+ACK"): Promise<string> {
    const client = this.cluster.client(0);
    let tenants = "";
    while (tenants.length < count) {
      const jobs: { body: string; reply: string }[] = [];
      await client.pull(
        "$JS.API.CONSUMER.MSG.NEXT.S.C",
        '{"expires":2000000000}',
        (one) => jobs.push(one) > 0,
      );
      const [job] = jobs;
      if (job === undefined || job.reply === "") {
        break;
      }
      tenants += job.body;
      await client.request(job.reply, replyTo(job.body));
    }
    return tenants;
  }

  /** Cuts the power of a standalone server, or elects another leader. */
  async disturb(): Promise<void> {
    if (this.#replicas === 1) {
      await this.cluster.pause(1000);
      this.cluster.losePower(0);
      this.cluster.start(0);
    } else {
      await this.api("STREAM.LEADER.STEPDOWN.S");
    }
    await this.cluster.pause(2000);
    await this.api("CONSUMER.INFO.S.C");
  }
}

test.each([1, 3])("failed and expired jobs become dead letters (%d replicas)", async (replicas) => {
  const jobs = new Jobs(replicas);
  await jobs.cluster.play(async () => {
    await jobs.api("STREAM.CREATE.DEAD", { name: "DEAD", subjects: ["dead"] });
    await jobs.create("aaaaabb", { retention: "workqueue", max_age: 20e9 });
    const more = { "midge.fair.max_in_flight": "1", "midge.dead_letter.subject": "dead" };
    await jobs.configure({ max_deliver: 2, metadata: { ...fair, ...more } });
    expect(await jobs.work(6, (tenant) => (tenant === "a" ? "-NAK" : "+ACK"))).toBe("abaaba");
    await jobs.disturb();
    expect((await jobs.api("STREAM.INFO.DEAD")).state.messages).toBe(2);
    await jobs.cluster.pause(25_000);
    expect((await jobs.api("STREAM.INFO.DEAD")).state.messages).toBe(5);
    expect((await jobs.api("STREAM.INFO.S")).state.messages).toBe(0);
    expect(await jobs.api("CONSUMER.INFO.S.C")).toMatchObject({
      num_pending: 0,
      fair: { waiting_keys: 0 },
    });
  });
});

test.each([
  ["limits", 1],
  ["limits", 3],
  ["workqueue", 3],
])(
  "a filter that grows and shrinks loses no job (%s, %d replicas)",
  async (retention, replicas) => {
    const jobs = new Jobs(replicas);
    await jobs.cluster.play(async () => {
      await jobs.create("aaaabbccdd", { retention });
      await jobs.configure({ filter_subjects: ["s.a", "s.d"] });
      expect(await jobs.work(2)).toBe("ad");
      await jobs.configure({ filter_subjects: ["s.a", "s.b", "s.d"] });
      await jobs.disturb();
      expect(await jobs.work(2)).toBe("ab");
      await jobs.configure({ filter_subjects: ["s.b", "s.c", "s.d"] });
      await jobs.disturb();
      expect((await jobs.api("CONSUMER.INFO.S.C")).num_pending).toBe(4);
      expect(await jobs.work(9)).toBe("bcdc");
    });
  },
);

test.each([1, 3])(
  "a filter that is narrowed, and widened after a failure, repeats and skips no job (%d replicas)",
  async (replicas) => {
    const jobs = new Jobs(replicas);
    await jobs.cluster.play(async () => {
      await jobs.create("aaabbbcc");
      await jobs.configure();
      expect(await jobs.work(3)).toBe("abc");
      for (const filter of ["s.b", "s.*", "s.a", "s.c", "s.*"]) {
        await jobs.configure({ filter_subject: filter });
        await jobs.disturb();
      }
      expect(await jobs.work(9)).toBe("abcab");
    });
  },
);

test.each([1, 3])(
  "a reset keeps the turns and survives a failure (%d replicas)",
  async (replicas) => {
    const jobs = new Jobs(replicas);
    await jobs.cluster.play(async () => {
      await jobs.create("aaaabb");
      await jobs.configure();
      expect(await jobs.work(4)).toBe("abab");
      await jobs.api("CONSUMER.RESET.S.C", { seq: 2 });
      await jobs.disturb();
      expect(await jobs.work(9)).toBe("ababa");
    });
  },
);

test("the members of a push queue group get the keys in turns, under each leader", async () => {
  const jobs = new Jobs(3);
  const { cluster } = jobs;
  await cluster.play(async () => {
    await jobs.create(`${"a".repeat(12)}bbbb`);
    const received: { body: string; reply: string }[] = [];
    using members = new DisposableStack();
    for (const at of [1, 2]) {
      members.use(cluster.client(at).subscribe("push g", (job) => void received.push(job)));
    }
    await jobs.configure({ deliver_subject: "push", deliver_group: "g", max_ack_pending: 4 });
    for (const tenants of ["aabb", "aabb", "aaaa", "aaaa"]) {
      await jobs.disturb();
      const batch = received.splice(0);
      expect(
        batch
          .map(({ body }) => body)
          .sort()
          .join(""),
      ).toBe(tenants);
      await Promise.all(batch.map(({ reply }) => cluster.client(0).request(reply, "+ACK")));
    }
  });
});
