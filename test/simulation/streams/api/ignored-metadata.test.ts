// A misspelt `midge.*` metadata key is accepted, and the log and the doctor command report it.

import { expect, test } from "bun:test";
import { DiagnosedCluster } from "../support/diagnosed-cluster.ts";
import { createStream, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const consumerWith = (metadata: object) => ({
  stream_name: "S",
  config: { durable_name: "c", ack_policy: "explicit", metadata },
});

test.each([1, 3])("with %i replicas, creations and updates log the key", (replicas) => {
  const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
  return cluster.play(async () => {
    const api = (subject: string, body: object) =>
      cluster.ask(0, `$JS.API.${subject}`, body, succeeded);
    const stream = { name: "S", num_replicas: replicas };
    await createStream(cluster, "S", { ...stream, metadata: { "midge.read": "x" } });
    await api("STREAM.UPDATE.S", { ...stream, metadata: { "midge.raeds": "x" } });
    await api("CONSUMER.CREATE.S.c", consumerWith({ "midge.dead_letter.subjct": "x" }));
    await api("CONSUMER.CREATE.S.c", consumerWith({ "midge.oder.key": "x" }));
    const log = cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join("\n");
    expect(log).toMatch(/> S'.*"midge.read" .*"midge.reads"/);
    expect(log).toMatch(/> S'.*"midge.raeds" .*"midge.reads"/);
    expect(log).toMatch(/> c'.*"midge.dead_letter.subjct" .*"midge.dead_letter.subject"/);
    expect(log).toMatch(/> c'.*"midge.oder.key" .*"midge.order.key"/);
  });
});

test("the doctor reports each key once, until it is removed", async () => {
  const world = await DiagnosedCluster.formed();
  const configure = async (metadata: object): Promise<void> => {
    await world.request(1, "$JS.API.STREAM.UPDATE.S", { name: "S", num_replicas: 3, metadata });
    await world.request(1, "$JS.API.CONSUMER.CREATE.S.c", consumerWith(metadata));
    await world.run(2000);
  };
  await configure({ "midge.read": "linearizable" });
  expect(await world.checks(1)).toEqual(["metadata_ignored", "metadata_ignored"]);
  await world.adviceFor(1, /^metadata_ignored stream 'A > S': .*did you mean "midge.reads"/);
  await world.adviceFor(1, /^metadata_ignored consumer 'A > S > c': .*"midge.read"/);
  await configure({});
  expect(await world.checks(1)).toEqual([]);
});
