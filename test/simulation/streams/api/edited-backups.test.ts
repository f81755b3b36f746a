// Tests that a stream stays usable after an edit that its consumers or messages predate: the
// stream and each consumer can be sent back as an update, and the backup is restored.

import { describe, expect, spyOn, test } from "bun:test";
import { WorkQueueFilters } from "../../../../src/jetstream/consumer/work-queue/work-queue-filters.ts";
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
  const { state, config: stream } = await api(cluster, "STREAM.INFO.S");
  expect((await api(cluster, "STREAM.UPDATE.S", stream as Json))["config"]).toEqual(stream);
  expect(await roundTrip(cluster)).not.toContain('"error"');
  expect((await api(cluster, "STREAM.INFO.S"))["state"]).toEqual(state);
  expect(await configOf(cluster, "STREAM.INFO.S")).toEqual(stream as Json);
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

test("a consumer's creation can be repeated while its stream is scaled down, and afterwards", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createBucket(cluster, { num_replicas: 3 });
    const config = { durable_name: "W", ack_policy: "explicit", num_replicas: 3 };
    const request = JSON.stringify({ stream_name: "S", action: "create", config });
    for (const replicas of [3, 1, 1, 3]) {
      await edit(cluster, { num_replicas: replicas });
      const reply = await cluster.client(0).request("$JS.API.CONSUMER.CREATE.S.W", request);
      expect(JSON.parse(reply?.body ?? "")).toMatchObject({ config: { num_replicas: replicas } });
    }
  });
});

test("an update to the reported replicas lasts when the stream is scaled up again", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createBucket(cluster, { num_replicas: 3 });
    const config = await putConsumer(cluster, "W", { num_replicas: 3 });
    await edit(cluster, { num_replicas: 1 });
    await putConsumer(cluster, "W", { ...config, num_replicas: 1 });
    await edit(cluster, { num_replicas: 3 });
    expect(await configOf(cluster, "CONSUMER.INFO.S.W")).toMatchObject({ num_replicas: 1 });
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

describe.each([1, 3])("with %d replicas", (replicas) => {
  const newCluster = (): StreamCluster =>
    replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);

  test.each([
    ["counters", { allow_msg_counter: true }],
    ["schedules", { allow_msg_schedules: true }],
    ["delete markers", { subject_delete_marker_ttl: 1e9 }],
  ])("a sealed stream with %s is restored unchanged", async (_, stream) => {
    const cluster = newCluster();
    await cluster.play(async () => {
      await createBucket(cluster, { ...stream, num_replicas: replicas });
      await putConsumer(cluster, "W", {});
      const headers = "allow_msg_counter" in stream ? "Nats-Incr: +1\r\n" : "";
      expect((await cluster.client(0).request("k.a", "", headers))?.body).toContain('"seq":1');
      await edit(cluster, { sealed: true });
      await expectUsable(cluster);
    });
  });

  test("a restored last_per_subject consumer still skips outdated messages", async () => {
    const cluster = newCluster();
    await cluster.play(async () => {
      await createBucket(cluster, { num_replicas: replicas });
      for (const body of ["a1", "b1", "b2", "b3"]) {
        await cluster.ask(0, `k.${body[0]}`, body, success);
      }
      const lasts = { deliver_policy: "last_per_subject", filter_subject: "k.*" };
      await putConsumer(cluster, "W", lasts);
      for (const body of ["c1", "c2"]) {
        await cluster.ask(0, "k.c", body, success);
      }
      await expectUsable(cluster);
      const taken: string[] = [];
      await cluster
        .client(0)
        .pull("$JS.API.CONSUMER.MSG.NEXT.S.W", "4", ({ body }) => taken.push(body) === 4);
      expect(taken).toEqual(["a1", "b3", "c1", "c2"]);
    });
  });

  test.each([
    ["mirror", { mirror: { name: "O" } }],
    ["source", { sources: [{ name: "O" }] }],
  ])(
    "a stream is restored after the origin of its %s has got a higher max_msg_size",
    async (_, origin) => {
      const cluster = newCluster();
      await cluster.play(async () => {
        const copy = { ...origin, subjects: [], max_msg_size: 1000, num_replicas: replicas };
        await api(cluster, "STREAM.CREATE.O", { name: "O", max_msg_size: 1000 });
        await cluster.ask(0, "O", "message", success);
        await createBucket(cluster, copy);
        await putConsumer(cluster, "W", {});
        await api(cluster, "STREAM.UPDATE.O", { name: "O", max_msg_size: 2000 });
        await expectUsable(cluster);
        for (const [verb, name] of Object.entries({ CREATE: "T", UPDATE: "S" })) {
          const request = JSON.stringify({ ...copy, name, max_msg_size: 500 });
          const reply = await cluster.client(0).request(`$JS.API.STREAM.${verb}.${name}`, request);
          expect(reply?.body).toContain("must have max message size");
        }
      });
    },
  );
});

test("a work queue is restored after an update has removed one consumer's filter", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createBucket(cluster, { retention: "workqueue" });
    await putConsumer(cluster, "V", { filter_subject: "k.a" });
    await putConsumer(cluster, "W", { filter_subject: "k.b" });
    {
      // Releases up to 2.0 accept this update.
      using _ = spyOn(WorkQueueFilters.prototype, "checkChanged").mockReturnValue(null);
      await putConsumer(cluster, "V", {});
    }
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
