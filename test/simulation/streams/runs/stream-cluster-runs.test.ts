// Runs a few seeds of each story of stream-cluster-run.ts.

import { expect, spyOn, test } from "bun:test";
import { ChangesWriter } from "../../../../src/jetstream/replica/log/changes-writer.ts";
import { Linger } from "../../../../src/replication/linger.ts";
import { allSeeds, seeds } from "../../../support/seeds.ts";
import { runOf, runWithHistory } from "./stories.ts";
import { ClusterRun } from "./stream-cluster-run.ts";

test.each([
  ["crashes and partitions", "faults", 3],
  ["damaged files while a replica lags", "damage", 6],
  ["wiped disks", "wipes", 3],
  ["faults of a work queue's servers", "queues", 4],
  ["faults of a bucket's servers", "buckets", 2],
  ["resets, frozen servers and restarts", "stalls", 3],
  ["slow disks, hung disks and partial partitions", "partial", 3],
  ["faults during an automatic leadership transfer", "balancing", 1],
  ["stream churn and meta leader changes", "churn", 2],
  ["membership changes", "orders", 2],
  ["faults and a busy catch-up over a long or thin line", "distance", 2],
  ["faults between two clusters", "regions", 1],
  ["faults between a hub and its leaf nodes", "leafnodes", 1],
] as const)(
  "acknowledged messages survive %s, and all replicas agree",
  async (_what, story, count) => {
    for (const seed of seeds(count)) {
      await runWithHistory(new ClusterRun(seed, story));
    }
  },
  600_000,
);

test("acknowledged messages survive faults of a busy leader that batches and delays changes", async () => {
  using taken = spyOn(ChangesWriter.prototype, "take");
  using expired = spyOn(Linger.prototype, "expire");
  for (const seed of allSeeds(4)) {
    await new ClusterRun(seed, "busy").run();
  }
  expect(taken.mock.calls.length).toBeGreaterThan(100);
  expect(expired.mock.results.some(({ value }) => value === true)).toBe(true);
}, 600_000);

test.each([
  ["a new leader's gets see the messages that it has just applied as a follower", "reads", 670],
  ["a source that was removed just before a crash keeps its position", "restarts", 1048],
  ["a server that has replaced one of its replicas does not take itself for down", "damage", 11],
  ["no client notices a step-down in favour of a server that is stopping", "planned", 12],
  ["a linearizable get that waits while its stream is scaled up is served", "planned", 19],
  ["an election follows soon if a transferee lacks the last entry", "planned", 20],
  ["a server that is elected as it begins to stop hands over unnoticed", "planned", 32],
  ["the voters of a new stream do not interrupt its first election over a line", "planned", 10],
] as const)("%s", (_what, story, seed) => runWithHistory(runOf(seed, story)));
