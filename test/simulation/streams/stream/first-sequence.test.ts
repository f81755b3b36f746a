// A new replica starts its store at the stream's `first_seq`, so an update must not move that past
// stored messages.

import { expect, test } from "bun:test";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { createStream, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

test.each([
  [0, 10],
  [10, 0],
])("new replicas get all messages after first_seq is updated from %i to %i", async (from, to) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { first_seq: from });
    await publish(cluster, 0, "S", ["one", "two"]);
    for (const replicas of [1, 3]) {
      const config = { name: "S", subjects: ["s"], first_seq: to, num_replicas: replicas };
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", config, succeeded);
    }
    await cluster.pause(3000);
    expect(localReplicas(cluster, "S").size).toBe(3);
    await publish(cluster, 0, "S", ["three"]);
    const messages = await untilReplicasAgree(cluster, "S");
    expect(messages.map(({ body }) => body)).toEqual(["one", "two", "three"]);
  });
});
