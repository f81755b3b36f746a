// Tests that a replicated interest stream keeps no messages that were in flight when their only
// consumer was deleted or changed its filter.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

function consumer(name: string, filter: string): object {
  return {
    stream_name: "S",
    config: { durable_name: name, ack_policy: "explicit", filter_subject: filter },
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
