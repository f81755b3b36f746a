// Tests what the clients of a standalone server receive between the stop of JetStream and the end
// of their connections.

import { expect, test } from "bun:test";
import { succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

test.each(["$JS.API", "$JS.hub.API"])(
  "a stopping server sends its last PubAck, and no status 503 for %s",
  async (api) => {
    const cluster = StreamCluster.standalone(1, { domain: "hub" });
    await cluster.play(async () => {
      const client = cluster.client(0);
      const consumer = { stream_name: "S", config: { durable_name: "w", filter_subject: "s.job" } };
      await cluster.ask(
        client,
        `${api}.STREAM.CREATE.S`,
        { name: "S", subjects: ["s.*"] },
        succeeded,
      );
      await cluster.ask(client, `${api}.CONSUMER.CREATE.S.w`, consumer, succeeded);
      const received: string[] = [];
      const pull = (): void => client.publish(`${api}.CONSUMER.MSG.NEXT.S.w`, "5", "inbox");
      client.subscribe("inbox", ({ headers, body }) => {
        received.push(body || headers.slice(9, 12));
        if (headers.includes("409")) {
          pull();
          client.publish(`${api}.CONSUMER.INFO.S.w`, "", "inbox");
          client.publish("inbox", "still connected");
        }
      });
      pull();
      cluster.machine(0).disk.extraSyncMillis = 500;
      client.publish("s.other", "x", "inbox");
      await cluster.pause(100);
      await cluster.stop(0);
      await cluster.pause(5000);
      expect(received.toSorted()).toEqual([
        "409",
        "still connected",
        expect.stringContaining('"seq":'),
      ]);
    });
  },
);
