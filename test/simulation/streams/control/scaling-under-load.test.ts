// Scales a stream between one and three replicas while a client publishes to it without pause.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const publishes = 300;

function outcomeOf(reply: Received | null): number | string {
  return reply === null ? "timeout" : reply.headers || (JSON.parse(reply.body).seq ?? reply.body);
}

test.each([
  ["file", 1, 3, 0],
  ["file", 1, 3, 1],
  ["file", 3, 1, 0],
  ["file", 3, 1, 1],
  ["memory", 1, 3, 0],
  ["memory", 3, 1, 0],
])(
  "a %s stream scaled from %d to %d replicas acknowledges every publish through server %d in order",
  async (storage, from, to, at) => {
    const cluster = new StreamCluster(97);
    await cluster.play(async () => {
      await createStream(cluster, "S", { storage, num_replicas: from });
      await untilHealthy(cluster);
      const config = { name: "S", subjects: ["s"], storage, num_replicas: to };
      const scaled = cluster.ask(0, "$JS.API.STREAM.UPDATE.S", config, succeeded);
      const replies: Promise<Received | null>[] = [];
      for (let count = 1; count <= publishes; count++) {
        replies.push(cluster.client(at).request("s", `${count}`, `Nats-Msg-Id: ${count}\r\n`));
        await cluster.pause(count < 200 ? 1 : 25);
      }
      await scaled;
      const outcomes = (await Promise.all(replies)).map(outcomeOf);
      expect(outcomes).toEqual(replies.map((_, index) => index + 1));
      const info = JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded));
      expect([info.state.messages, info.cluster.replicas?.length ?? 0]).toEqual([
        publishes,
        to - 1,
      ]);
    });
  },
);
