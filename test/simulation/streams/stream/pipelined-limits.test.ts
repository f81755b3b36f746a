// Tests the limits of a replicated stream with pipelined publishes, which are stored in batches.

import { expect, test } from "bun:test";
import { agreedReplica } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const count = 600;
const inTurn = (at: number): number => at % 10;
const oneIsOld = (at: number): number => (at === 0 ? 10 : at % 10);
const inRows = (at: number): number => Math.floor(at / 60);

test.each([
  [{ max_msgs_per_subject: 1 }, inTurn, "10 messages, 591 to 600"],
  [{ max_msgs_per_subject: 1, discard: "new" }, oneIsOld, "11 messages, 1 to 600"],
  [{ max_msgs_per_subject: 3 }, inRows, "30 messages, 58 to 600"],
  [{ max_msgs_per_subject: 1, max_msgs: 11 }, oneIsOld, "11 messages, 1 to 600"],
  [{ max_msgs_per_subject: 3, max_msgs: 7 }, inRows, "7 messages, 480 to 600"],
  [{ max_msgs: 25 }, inTurn, "25 messages, 576 to 600"],
])(
  "a replicated stream enforces the limits %j on pipelined publishes",
  async (limits, keyOf, left) => {
    const cluster = new StreamCluster(51);
    await cluster.play(async () => {
      const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, ...limits };
      await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, ({ body }) =>
        body.includes('"error"') ? null : true,
      );
      await cluster.pause(1000);
      for (let first = 0; first < count; first += 100) {
        const subjects = Array.from({ length: 100 }, (_, at) => `s.${keyOf(first + at)}`);
        cluster.client(0).publishAll(subjects, "value");
        await cluster.pause(20);
      }
      await cluster.pause(2000);
      expect(await agreedReplica(cluster, "S")).toBe(left);
    });
  },
);
