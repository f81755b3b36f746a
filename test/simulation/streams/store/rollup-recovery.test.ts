// A rollup and the removals that it causes are separate records, so a crash can keep only the
// first. Recovery must finish the rest.

import { expect, test } from "bun:test";
import { createStream, filesOf, overwrite, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const lastBody = "the last message of the write";
/**
 * The rest of a message's record after its body is no longer than this, and a tombstone is longer.
 */
const trailerBytes = 16;

type Message = readonly [subject: string, rollup: string];

/**
 * Stores three revisions each of a, b and c, then the messages at once, and crashes before the
 * tombstones of the last write.
 */
async function crashDuring(cluster: StreamCluster, messages: readonly Message[]): Promise<void> {
  await createStream(cluster, "S", { subjects: ["a", "b", "c"], allow_rollup_hdrs: true });
  const consumer = { stream_name: "S", config: { durable_name: "C" } };
  await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", consumer, succeeded);
  for (const subject of "abcabcabc") {
    await cluster.ask(0, subject, "revision", succeeded);
  }
  const requests = messages.map(([subject, rollup], at) => {
    const body = at === messages.length - 1 ? lastBody : "";
    return cluster.client(0).request(subject, body, rollup && `Nats-Rollup: ${rollup}\r\n`);
  });
  await Promise.all(requests);
  cluster.kill(0);
  for (const [path, bytes] of filesOf(cluster, 0, /messages\/.*\.log$/)) {
    const end = Buffer.from(bytes).indexOf(lastBody) + lastBody.length + trailerBytes;
    overwrite(cluster, 0, path, bytes.subarray(0, end));
  }
  cluster.start(0);
}

test.each<[string, readonly Message[], Record<string, number>]>([
  ["one subject", [["a", "sub"]], { a: 1, b: 3, c: 3 }],
  [
    "several subjects",
    [
      ["c", ""],
      ["a", "sub"],
      ["b", "SUB"],
      ["a", ""],
    ],
    { a: 2, b: 1, c: 4 },
  ],
  ["all subjects", [["a", "all"]], { a: 1 }],
])("recovery finishes a rollup of %s", async (_, messages, subjects) => {
  const cluster = StreamCluster.standalone(1);
  const expectRolledUp = async (): Promise<void> => {
    const request = { subjects_filter: ">" };
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", request, succeeded);
    const { state } = JSON.parse(info);
    expect([state.last_seq, state.subjects]).toEqual([9 + messages.length, subjects]);
    const consumer = await cluster.ask(0, "$JS.API.CONSUMER.INFO.S.C", "", succeeded);
    expect(JSON.parse(consumer).num_pending).toBe(state.messages);
  };
  await cluster.play(async () => {
    await crashDuring(cluster, messages);
    await expectRolledUp();
    await cluster.stop(0);
    cluster.start(0);
    await expectRolledUp();
  });
});
