// Tests that a stream stays usable after an edit that its consumers or messages predate: each
// consumer can be sent back as an update, and the backup is restored.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { backUp, restore } from "../support/stream-backup.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

type Json = Record<string, unknown>;

async function api(cluster: StreamCluster, subject: string, body: Json | "" = ""): Promise<Json> {
  return JSON.parse(await cluster.ask(0, `$JS.API.${subject}`, body, success));
}

async function putConsumer(cluster: StreamCluster, name: string, more: Json): Promise<Json> {
  const config = { durable_name: name, ack_policy: "explicit", ...more };
  const created = await api(cluster, `CONSUMER.CREATE.S.${name}`, { stream_name: "S", config });
  return created["config"] as Json;
}

async function configOf(cluster: StreamCluster, asset: string): Promise<Json> {
  return (await api(cluster, asset))["config"] as Json;
}

async function edit(cluster: StreamCluster, changes: Json): Promise<void> {
  const config = await configOf(cluster, "STREAM.INFO.S");
  await api(cluster, "STREAM.UPDATE.S", { ...config, ...changes });
  await cluster.pause(5000);
}

/** Returns the final response. `meanwhile` runs after the stream has been deleted. */
async function roundTrip(cluster: StreamCluster, meanwhile?: () => void): Promise<string> {
  const backup = await backUp(cluster, 0);
  await api(cluster, "STREAM.DELETE.S");
  meanwhile?.();
  return restore(cluster, 0, backup);
}

/** Returns the configuration of the consumer W. */
async function expectUsable(cluster: StreamCluster): Promise<Json> {
  const config = await configOf(cluster, "CONSUMER.INFO.S.W");
  expect(await putConsumer(cluster, "W", config)).toEqual(config);
  const { state } = await api(cluster, "STREAM.INFO.S");
  expect(await roundTrip(cluster)).not.toContain('"error"');
  expect((await api(cluster, "STREAM.INFO.S"))["state"]).toEqual(state);
  expect(await configOf(cluster, "CONSUMER.INFO.S.W")).toEqual(config);
  return config;
}

test.each([
  ["scaled down", { num_replicas: 3 }, 3, { num_replicas: 1 }, 1],
  ["scaled up as a work queue", { retention: "workqueue" }, 1, { num_replicas: 3 }, 3],
  ["scaled up with limits retention", {}, 1, { num_replicas: 3 }, 1],
  ["given interest retention", { num_replicas: 3 }, 1, { retention: "interest" }, 3],
])("a consumer's replicas fit a stream that is %s", async (_, stream, before, changes, after) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createBucket(cluster, stream);
    for (const name of ["V", "W"]) {
      await putConsumer(cluster, name, { num_replicas: before, filter_subject: `k.${name}` });
    }
    await cluster.ask(0, "k.W", "job", success);
    await edit(cluster, changes);
    const stale = { num_replicas: before, filter_subject: "k.V", max_deliver: 5 };
    expect(await putConsumer(cluster, "V", stale)).toMatchObject({ ...stale, num_replicas: after });
    expect(await expectUsable(cluster)).toMatchObject({ num_replicas: after });
  });
});

const push = { deliver_subject: "out", filter_subject: "k.a", ack_policy: "none" };

test.each([
  ["a lower max_consumers", {}, { max_consumers: 1 }],
  ["a lower max_msg_size", {}, { max_msg_size: 1 }],
  ["a limit on the inactive threshold", {}, { consumer_limits: { inactive_threshold: 1e11 } }],
  ["a limit on max_ack_pending", push, { consumer_limits: { max_ack_pending: 10 } }],
  ["a subject on which a consumer delivers", push, { subjects: ["k.*", "out"] }],
])("a stream is restored unchanged after it has got %s", async (_, consumer, changes) => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, {});
    await putConsumer(cluster, "V", { max_ack_pending: 1 });
    await putConsumer(cluster, "W", consumer);
    await cluster.ask(0, "k.b", "message", success);
    await edit(cluster, changes);
    await expectUsable(cluster);
  });
});

test("a work queue is restored after an update has removed one consumer's filter", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, { retention: "workqueue" });
    await putConsumer(cluster, "V", { filter_subject: "k.a" });
    await putConsumer(cluster, "W", { filter_subject: "k.b" });
    await putConsumer(cluster, "V", {});
    await putConsumer(cluster, "W", { filter_subject: "k.b", max_deliver: 5 });
    await cluster.ask(0, "k.b", "job", success);
    await expectUsable(cluster);
  });
});

test("a stream whose consumers overlap is not restored as a work queue", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, {});
    await putConsumer(cluster, "V", {});
    await putConsumer(cluster, "W", {});
    const { chunks } = await backUp(cluster, 0);
    await api(cluster, "STREAM.DELETE.S");
    const request = { config: { name: "S", retention: "workqueue" }, state: {} };
    expect(await restore(cluster, 0, { request, chunks })).toContain("multiple non-filtered");
  });
});

test("a restored consumer stays within a limit that the server has got since", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, {});
    await putConsumer(cluster, "W", { max_ack_pending: 500 });
    const lower = (): void => {
      const { jetStream } = cluster.options(0);
      cluster.kill(0);
      cluster.start(0, {
        jetStream: { ...jetStream, limits: { ...jetStream.limits, maxAckPending: 10 } },
      });
    };
    expect(await roundTrip(cluster, lower)).not.toContain('"error"');
    expect(await configOf(cluster, "CONSUMER.INFO.S.W")).toMatchObject({ max_ack_pending: 10 });
    expect(cluster.complaintsOf(0).join()).toContain("is restored with a lower max_ack_pending");
  });
});

test("a restored consumer keeps a start that its stream has not reached", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, {});
    await putConsumer(cluster, "W", { deliver_policy: "by_start_sequence", opt_start_seq: 4 });
    await cluster.ask(0, "k.a", "1", success);
    await expectUsable(cluster);
    for (const body of "234") {
      await cluster.ask(0, "k.a", body, success);
    }
    const taken: Received[] = [];
    await cluster
      .client(0)
      .pull("$JS.API.CONSUMER.MSG.NEXT.S.W", "1", (one) => taken.push(one) > 0);
    expect(taken.map(({ body }) => body)).toEqual(["4"]);
  });
});
