// Runs the workload of ordering per key on a standalone server and on a cluster.

import { expect, test } from "bun:test";
import { pickedSeeds } from "../../../support/seeds.ts";
import { runOf, runWithHistory } from "../runs/stories.ts";
import { ClusterRun, plots } from "../runs/stream-cluster-run.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

// With these seeds, a server once ignored a confirmed acknowledgement, or delivered after it had
// been replaced as the leader.
for (const [story, picked] of [
  ["keys-standalone", [4, 5, 6]],
  ["keys", [1, 2, 5]],
] as const) {
  test.each(pickedSeeds(picked))(
    `${story}: no message is overtaken, lost or repeated after its acknowledgement (seed %d)`,
    (seed) => runWithHistory(runOf(seed, story)),
    120_000,
  );
}

test("a redelivery may cross a long line while the leader confirms an acknowledgement", () =>
  runWithHistory(
    new ClusterRun(88, "keys", { ...plots.keys, faults: ["partialFailure"], faultCount: 1 }),
  ));

test("an ordered consumer is created while a server has been down since the others started", async () => {
  const cluster = new StreamCluster(1);
  const metadata = { "midge.order.key": "subject" };
  const config = { durable_name: "C", ack_policy: "explicit", metadata };
  const ask = (subject: string, request: object, expected: string): Promise<string> =>
    cluster.ask(0, `$JS.API.${subject}`, request, ({ body }) =>
      body.includes(expected) ? body : null,
    );
  const create = (expected: string): Promise<string> =>
    ask("CONSUMER.DURABLE.CREATE.S.C", { stream_name: "S", config }, expected);
  await cluster.play(async () => {
    await ask("STREAM.CREATE.S", { name: "S", num_replicas: 3 }, "created");
    await Promise.all([0, 1, 2].map((at) => cluster.stop(at)));
    cluster.start(0);
    cluster.start(1);
    expect(await create("created")).toContain('"midge.order.status":"active"');
  });
}, 60_000);
