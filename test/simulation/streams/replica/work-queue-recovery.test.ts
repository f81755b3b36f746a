// A replicated work queue after faults: every replica still knows the ids of consumed messages, and
// acknowledged messages leave the stream.

import { expect, test } from "bun:test";
import { sequenceOfId } from "../../../support/jetstream/stream-difference.ts";
import type { Received } from "../../host/simulated-client.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { sequenceOf, success } from "../support/workload.ts";

const count = 12;
/** After this long without new entries, the Raft logs are trimmed. */
const trimMillis = 13_000;

/** Returns the leader and the followers. */
async function createQueue(cluster: StreamCluster, retention = "workqueue"): Promise<number[]> {
  const stream = { name: "Q", subjects: ["q"], num_replicas: 3, retention };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.Q", stream, success);
  const consumer = { stream_name: "Q", config: { durable_name: "W", ack_policy: "explicit" } };
  await cluster.ask(0, "$JS.API.CONSUMER.CREATE.Q.W", consumer, success);
  await cluster.pause(2000);
  const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.Q", "", success));
  const leader = cluster.at(info.cluster.leader);
  return [leader, ...[0, 1, 2].filter((at) => at !== leader)];
}

async function publishAll(cluster: StreamCluster, at: number): Promise<void> {
  for (let sequence = 1; sequence <= count; sequence++) {
    const header = `Nats-Msg-Id: m${sequence}\r\n`;
    const reply = await cluster.client(at).request("q", "x".repeat(3000), header);
    expect(sequenceOf(reply)).toBe(sequence);
  }
}

async function pullAll(cluster: StreamCluster, at: number): Promise<readonly Received[]> {
  const taken: Received[] = [];
  const pull = "$JS.API.CONSUMER.MSG.NEXT.Q.W";
  await cluster.client(at).pull(pull, `${count}`, (message) => taken.push(message) === count);
  return taken;
}

async function consumeAll(cluster: StreamCluster, at: number): Promise<void> {
  const taken = await pullAll(cluster, at);
  await Promise.all(taken.map(({ reply }) => cluster.client(at).request(reply, "+ACK")));
  await cluster.pause(150);
}

async function expectAllIdsEverywhere(cluster: StreamCluster): Promise<void> {
  await cluster.pause(8000);
  const sequences = Array.from({ length: count }, (_, at) => at + 1);
  const replicas = [...localReplicas(cluster, "Q").values()];
  expect(replicas.map(({ store }) => store.state.messages)).toEqual([0, 0, 0]);
  const known = replicas.map(({ view }) =>
    sequences.map((sequence) => sequenceOfId(view, `m${sequence}`)),
  );
  expect(known).toEqual([sequences, sequences, sequences]);
}

test("a replica that is killed just after a snapshot keeps the ids of consumed messages", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const [leader = 0, lagging = 0] = await createQueue(cluster);
    cluster.kill(lagging);
    await publishAll(cluster, leader);
    await consumeAll(cluster, leader);
    await cluster.pause(trimMillis);
    await cluster.ask(leader, "$JS.API.STREAM.LEADER.STEPDOWN.Q", "", success);
    await cluster.pause(2000);
    cluster.start(lagging);
    while (localReplicas(cluster, "Q").get(lagging)?.store.state.lastSequence !== count) {
      await cluster.pause(10);
    }
    await cluster.pause(400);
    cluster.kill(lagging);
    cluster.start(lagging);
    await expectAllIdsEverywhere(cluster);
  });
});

test.each([1, 2, 3])(
  "a power cut just after messages were consumed does not lose their ids (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed, [0, 1, 2], { syncIntervalMillis: 120_000 });
    await cluster.play(async () => {
      const [leader = 0] = await createQueue(cluster);
      await publishAll(cluster, leader);
      await cluster.pause(trimMillis);
      await consumeAll(cluster, leader);
      for (const at of [0, 1, 2]) {
        cluster.losePower(at);
        cluster.start(at);
      }
      await expectAllIdsEverywhere(cluster);
    });
  },
);

test("a replica whose journal of ids is truncated gets the ids from the leader", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const [leader = 0, follower = 0] = await createQueue(cluster);
    await publishAll(cluster, leader);
    await consumeAll(cluster, leader);
    await cluster.pause(trimMillis);
    cluster.kill(follower);
    const { disk } = cluster.machine(follower);
    const paths = [...disk.files().keys()].filter((path) => path.includes("/ids."));
    expect(paths).not.toEqual([]);
    for (const path of paths) {
      disk.openFile(path, "update").truncate(0);
    }
    cluster.start(follower);
    await expectAllIdsEverywhere(cluster);
  });
});

test.each(["workqueue", "interest"])(
  "acknowledged messages leave a %s stream although the leader's disk was full",
  async (retention) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      const [leader = 0] = await createQueue(cluster, retention);
      await publishAll(cluster, leader);
      const taken = await pullAll(cluster, leader);
      cluster.machine(leader).disk.fault = (action, path) =>
        action === "write" && path.includes("/messages/") ? "ENOSPC" : null;
      // The first removal fails on the leader. Later acknowledgements still reach its Raft log.
      for (const { reply } of taken) {
        cluster.client(leader).publish(reply, "+ACK");
        await cluster.pause(7);
      }
      await cluster.pause(4000);
      const log = cluster.complaintsOf(leader).join("\n");
      expect(log).toContain("no space left on device");
      expect(log).not.toContain("entry");
      cluster.kill(leader);
      cluster.start(leader);
      await cluster.pause(4000);
      const info = JSON.parse(await cluster.ask(0, "$JS.API.CONSUMER.INFO.Q.W", "", success));
      expect(await untilReplicasAgree(cluster, "Q")).toHaveLength(info.num_ack_pending);
    });
  },
);

test("a new leader that has lost the first messages does not let its consumer skip them", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const [intact = 0, damaged = 0, lagging = 0] = await createQueue(cluster);
    cluster.kill(lagging);
    await publishAll(cluster, intact);
    await cluster.pause(trimMillis);
    await cluster.stop(damaged);
    cluster.kill(damaged);
    const { disk } = cluster.machine(damaged);
    for (const [path, bytes] of disk.files()) {
      if (path.endsWith(".log")) {
        disk.openFile(path, "update").truncate(Buffer.from(bytes).indexOf("xxxx"));
      }
    }
    cluster.kill(intact);
    cluster.start(damaged);
    cluster.start(lagging);
    await cluster.pause(5000);
    cluster.start(intact);
    await cluster.pause(10_000);
    const sequences = (await pullAll(cluster, damaged)).map(
      ({ headers }) => /m\d+/.exec(headers)?.[0],
    );
    expect(sequences).toEqual(Array.from({ length: count }, (_, at) => `m${at + 1}`));
  });
});

test("a leader that is cut off stops delivering before the others can replace it", async () => {
  const cluster = new StreamCluster(9);
  await cluster.play(async () => {
    const [leader = 0] = await createQueue(cluster);
    await publishAll(cluster, leader);
    const bodies: string[] = [];
    const client = cluster.client(leader);
    client.subscribe("pulled", ({ body }) => bodies.push(body));
    client.publish("$JS.API.CONSUMER.MSG.NEXT.Q.W", "1", "pulled");
    await cluster.pause(5);
    expect(bodies).toHaveLength(1);
    cluster.cutOff(leader);
    await cluster.pause(1010);
    client.publish("$JS.API.CONSUMER.MSG.NEXT.Q.W", "1", "pulled");
    await cluster.pause(3000);
    expect(bodies.filter((body) => body !== "")).toHaveLength(1);
  });
});
