// Tests that an interest stream keeps no messages after their only consumer was deleted or changed
// its filter, even if they were in flight or preceded the consumer's start.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

function consumer(name: string, filter: string, more: object = {}): object {
  return {
    stream_name: "S",
    config: { durable_name: name, ack_policy: "explicit", filter_subject: filter, ...more },
  };
}

test.each([
  ["deleting the last consumer", "DELETE", false],
  ["deleting a consumer", "DELETE", true],
  ["changing a filter", "CREATE", true],
])("%s during publishes leaves only the needed messages", async (_name, action, hasOther) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await createBucket(cluster, { num_replicas: 3, retention: "interest" });
    const api = (subject: string, body: object): Promise<string> =>
      cluster.ask(leader, `$JS.API.${subject}`, body, success);
    await api("CONSUMER.CREATE.S.C", consumer("C", "k.old"));
    if (hasOther) {
      await api("CONSUMER.CREATE.S.K", consumer("K", "k.kept"));
    }
    cluster.delayAll(10);
    const client = cluster.client(leader);
    const count = 40;
    for (let sent = 0; sent < count; sent++) {
      client.publishAll(["k.old", "k.kept"], "x");
      if (sent === 10) {
        const body = action === "DELETE" ? "" : JSON.stringify(consumer("C", "k.new"));
        client.publish(`$JS.API.CONSUMER.${action}.S.C`, body, "reply");
      }
      await cluster.pause(5);
    }
    await cluster.pause(1000);
    const { state } = JSON.parse(await api("STREAM.INFO.S", { subjects_filter: ">" }));
    expect(state.last_seq).toBe(2 * count);
    expect(state.subjects ?? {}).toEqual(hasOther ? { "k.kept": count } : {});
  });
});

test.each([1, 3])(
  "deleting the last consumer removes the messages before its start (R%d)",
  async (replicas) => {
    const cluster = new StreamCluster(1);
    await cluster.play(async () => {
      await createBucket(cluster, { num_replicas: replicas, retention: "interest" });
      const api = (subject: string, body: object | "" = ""): Promise<string> =>
        cluster.ask(0, `$JS.API.${subject}`, body, success);
      const start = { deliver_policy: "by_start_sequence", opt_start_seq: 5 };
      await api("CONSUMER.CREATE.S.C", consumer("C", "k.old", start));
      await cluster.ask(0, "k.old", "x", success);
      await api("CONSUMER.CREATE.S.C", consumer("C", "k.new", start));
      await cluster.ask(0, "k.new", "x", success);
      expect(JSON.parse(await api("STREAM.INFO.S")).state.messages).toBe(2);
      await api("CONSUMER.DELETE.S.C");
      expect(JSON.parse(await api("STREAM.INFO.S")).state.messages).toBe(0);
    });
  },
);
