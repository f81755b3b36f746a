// A key file that becomes unreadable while the server runs fails the requests that need it, and
// nothing else.

import { expect, test } from "bun:test";
import { createStream, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const key = { key: "a key" };

test.each([
  ["a standalone server", 1, () => StreamCluster.standalone(1, key)],
  ["a cluster", 1, () => new StreamCluster(1, [0, 1, 2], key)],
  ["a cluster", 3, () => new StreamCluster(1, [0, 1, 2], key)],
])(
  "%s with %d replicas survives updates while its keys are unreadable",
  async (_, replicas, start) => {
    const cluster = start();
    const stream = { name: "S", subjects: ["s"], num_replicas: replicas, max_msgs: 10 };
    const consumer = (max_deliver: number): object => ({
      stream_name: "S",
      config: { durable_name: "C", max_deliver },
    });
    const failReads = (code: string | null): void => {
      for (const at of cluster.alive) {
        cluster.machine(at).disk.fault = (action, path) =>
          action === "read" && /streams\/S.*\/key/.test(path) ? code : null;
      }
    };
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: replicas });
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", consumer(1), succeeded);
      await cluster.pause(1000);
      failReads("EIO");
      const client = cluster.client(0);
      const replies = [
        await client.request("$JS.API.STREAM.UPDATE.S", JSON.stringify(stream)),
        await client.request("$JS.API.CONSUMER.CREATE.S.C", JSON.stringify(consumer(2))),
      ];
      await cluster.pause(3000);
      expect(replies).not.toContain(null);
      // A Raft log makes the configuration of a replicated consumer durable.
      expect(replies[1]?.body.includes('"error"')).toBe(replicas === 1);
      const complaints = cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join();
      expect(complaints).toContain("key: input/output error");
      expect(complaints).not.toContain("internal error");
      failReads(null);
      await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", stream, succeeded);
      await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", consumer(2), succeeded);
      await publish(cluster, 0, "S", ["after"]);
    });
  },
);
