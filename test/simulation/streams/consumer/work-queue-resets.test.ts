// Tests that a work queue keeps the jobs which a reset of their consumer has skipped.

import { describe, expect, test } from "bun:test";
import { backUp, restore } from "../support/stream-backup.ts";
import { create, Queue, syncIntervalMillis, worker } from "../support/work-queue.ts";

const reset = "$JS.API.CONSUMER.RESET.S.W";

/** Leaves job 1, which was given up, and job 3, which was skipped. */
async function skipJobs(queue: Queue): Promise<void> {
  await queue.ask(create, worker("", { max_deliver: 1 }));
  await queue.publish("abcd");
  // A power failure then loses the removals, but not the jobs.
  await queue.cluster.pause(syncIntervalMillis + 1000);
  await queue.work(1, "-NAK");
  await queue.work(1);
  expect(JSON.parse(await queue.ask(reset)).reset_seq).toBe(3);
  await queue.ask(reset, { seq: 4 });
  expect(await queue.work(1)).toBe("d");
}

async function expectSkippedJobs(queue: Queue): Promise<void> {
  await queue.expectStored([1, 3]);
  await queue.ask(reset, { seq: 1 });
  expect(await queue.work(2)).toBe("ac");
}

describe.each([1, 3])("a work queue with %d replicas", (replicas) => {
  test.each(["kill", "losePower"] as const)("keeps only skipped jobs after %s", async (fault) => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await skipJobs(queue);
      await queue.restart(fault);
      await queue.restart(fault);
      await expectSkippedJobs(queue);
    });
  });

  test("keeps skipped jobs in a backup", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      await skipJobs(queue);
      const backup = await backUp(queue.cluster, 0);
      await queue.ask("$JS.API.STREAM.DELETE.S");
      expect(await restore(queue.cluster, 0, backup)).not.toContain('"error"');
      await queue.restart("kill");
      expect(JSON.parse(await queue.ask("$JS.API.CONSUMER.INFO.S.W")).num_redelivered).toBe(0);
      await expectSkippedJobs(queue);
    });
  });

  test("stores a dead letter that was waiting during a reset", async () => {
    const queue = new Queue(replicas);
    await queue.play(async () => {
      const dead = { name: "DEAD", subjects: ["dead"], max_msg_size: 1 };
      await queue.ask("$JS.API.STREAM.CREATE.DEAD", dead);
      await queue.ask(create, worker("", { max_deliver: 1, dead_letter_subject: "dead" }));
      await queue.publish("abc");
      await queue.work(1, "-NAK");
      await queue.work(1);
      await queue.ask(reset);
      await queue.restart("kill");
      await queue.expectStored([1, 3]);
      await queue.ask("$JS.API.STREAM.UPDATE.DEAD", { ...dead, max_msg_size: -1 });
      await queue.cluster.pause(11_000);
      await queue.expectStored([3]);
      expect(JSON.parse(await queue.ask("$JS.API.STREAM.INFO.DEAD")).state.messages).toBe(1);
    });
  });
});

test("skipped jobs survive a change of leader, and scaling down and up", async () => {
  const queue = new Queue(3);
  await queue.play(async () => {
    await skipJobs(queue);
    await queue.ask("$JS.API.STREAM.LEADER.STEPDOWN.S");
    await queue.cluster.pause(3000);
    const { config } = JSON.parse(await queue.ask("$JS.API.STREAM.INFO.S"));
    for (const num_replicas of [1, 3]) {
      await queue.ask("$JS.API.STREAM.UPDATE.S", { ...config, num_replicas });
      await queue.cluster.pause(5000);
    }
    await expectSkippedJobs(queue);
  });
});
