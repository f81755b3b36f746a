// A cluster that restarts while one server stays down accepts every setting, because it needs to
// know nothing about that server's release.

import { expect, test } from "bun:test";
import { createStream } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

test("key order, linearizable reads and write caching are accepted while a server stays down", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await createStream(cluster, "S", { subjects: ["s.*"], num_replicas: 3 });
    await Promise.all([0, 1, 2].map((at) => cluster.stop(at)));
    cluster.start(0);
    cluster.start(1);
    await cluster.pause(10_000);
    const request = async (subject: string, body: object): Promise<unknown> => {
      const reply = await cluster.client(0).request(`$JS.API.${subject}`, JSON.stringify(body));
      return JSON.parse(reply?.body ?? "null");
    };
    const ordered = { "midge.order.key": "subject" };
    const config = { durable_name: "C", ack_policy: "explicit", metadata: ordered };
    expect(await request("CONSUMER.CREATE.S.C", { stream_name: "S", config })).toMatchObject({
      config: { metadata: ordered },
    });
    for (const [name, metadata] of Object.entries({
      L: { "midge.reads": "linearizable" },
      W: { "midge.write_caching": "true" },
    })) {
      const stream = { name, num_replicas: 2, allow_direct: true, metadata };
      expect(await request(`STREAM.CREATE.${name}`, stream)).toMatchObject({
        config: { metadata },
      });
    }
  });
});
