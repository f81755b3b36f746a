// Counts the reads of message files that a stream's limits cause on its replicas.

import { expect, test } from "bun:test";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

/** These messages are more than the cache keeps of a stream without readers. */
const kept = 1000;
const body: string = "x".repeat(3500);

async function create(cluster: StreamCluster, limits: object): Promise<void> {
  const config = { name: "S", subjects: ["s.>"], num_replicas: 3, ...limits };
  await cluster.ask(
    0,
    "$JS.API.STREAM.CREATE.S",
    config,
    (reply) => reply.body.includes('"config"') || null,
  );
  await cluster.pause(2000);
}

test.each([{ max_msgs: kept }, { max_bytes: kept * body.length }, { max_age: 1e9 }])(
  "replicas at the limit %j evict without reading, and count their subjects exactly",
  async (limits) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      await create(cluster, limits);
      const publish = async (total: number): Promise<void> => {
        for (let count = 0; count < total; count++) {
          cluster.client(0).publish(`s.${count % 10}`, body);
          if (count % 20 < 2) {
            await cluster.pause(10);
          }
        }
      };
      await publish(3 * kept);
      let reads = 0;
      for (const at of [0, 1, 2]) {
        cluster.machine(at).disk.fault = (action, path) => {
          reads += action === "read" && path.endsWith(".log") ? 1 : 0;
          return null;
        };
      }
      await publish(kept);
      expect(reads).toBe(0);
      for (const { store } of localReplicas(cluster, "S").values()) {
        const { firstSequence, lastSequence } = store.state;
        expect(firstSequence).toBeGreaterThan(2.5 * kept);
        expect(store.subjectTotals("s.9")?.messages).toBe(
          Math.floor(lastSequence / 10) - Math.floor((firstSequence - 1) / 10),
        );
      }
    });
  },
  120_000,
);

test("max_age spares a message that never expires, although its head has no headers", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await create(cluster, { max_age: 1e9, allow_msg_ttl: true });
    await cluster.client(0).request("s.kept", body.repeat(20), "Nats-TTL: never\r\n");
    await cluster.client(0).request("s.expired", body.repeat(20));
    await cluster.pause(3000);
    expect((await untilReplicasAgree(cluster, "S")).length).toBe(1);
  });
});
