// Tests that the filters which a work queue treats as taken follow the changes of its consumers.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

test.each([1, 3])(
  "a filter is taken exactly while a consumer has it, with %d replicas",
  async (replicas) => {
    const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
    await cluster.play(async () => {
      const leader = await createBucket(cluster, {
        num_replicas: replicas,
        retention: "workqueue",
      });
      const put = async (name: string, filter: string): Promise<number> => {
        const config = { durable_name: name, ack_policy: "explicit", filter_subject: filter };
        const reply = await cluster.ask(
          leader,
          `$JS.API.CONSUMER.CREATE.S.${name}`,
          { stream_name: "S", config },
          ({ body }) => (/"config"|10100/.test(body) ? body : null),
        );
        return JSON.parse(reply).error?.err_code ?? 0;
      };
      expect([await put("A", "k.a"), await put("B", "k.*")]).toEqual([0, 10100]);
      expect([await put("A", "k.b"), await put("B", "k.b"), await put("B", "k.a")]).toEqual([
        0, 10100, 0,
      ]);
      expect([await put("A", "k.a"), await put("C", "k.b")]).toEqual([10100, 10100]);
      await cluster.ask(leader, "$JS.API.CONSUMER.DELETE.S.A", "", success);
      expect(await put("C", "k.b")).toBe(0);
      cluster.losePower(leader);
      cluster.start(leader);
      await cluster.pause(5000);
      expect([await put("D", "k.b"), await put("D", "k.d")]).toEqual([10100, 0]);
    });
  },
);
