// Tests a step-down in a cluster that has only just formed, whose servers may not have exchanged
// heartbeats yet.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import { consumer, stream } from "../support/maintained-stream.ts";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

test.each(seeds(12))("a pull request outlives the first step-down: seed %d", async (seed) => {
  const cluster = new StreamCluster(seed);
  await cluster.play(async () => {
    const worker = cluster.client(0);
    const jobs: string[] = [];
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, succeeded);
    const request = { stream_name: "S", config: { ...consumer, ack_wait: 60e9 } };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.w", request, succeeded);
    worker.subscribe("jobs", ({ body }) => jobs.push(body));
    worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "128", "jobs");
    await cluster.ask(0, "s.a", "before", succeeded);
    await cluster.pause(cluster.simulation.random.below(150));
    await cluster.ask(0, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", succeeded);
    await cluster.pause(50);
    await cluster.ask(0, "s.a", "after", succeeded);
    await cluster.pause(3000);
    expect(jobs).toEqual(["before", "after"]);
  });
});
