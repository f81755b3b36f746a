// A last_per_subject consumer that is reset gets the current values above its ack floor.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

test.each([
  [1, false],
  [1, true],
  [3, false],
  [3, true],
])("a reset skips outdated values (%i replicas, crash: %p)", (replicas, crashes) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    const api = (subject: string, body: object | string = "") =>
      cluster.ask(0, `$JS.API.CONSUMER.${subject}.S.c`, body, succeeded);
    const pull = async () => {
      const messages: { body: string; reply: string }[] = [];
      using _ = cluster.client(0).subscribe("inbox", (message) => messages.push(message));
      cluster
        .client(0)
        .publish("$JS.API.CONSUMER.MSG.NEXT.S.c", '{"batch":9,"no_wait":true}', "inbox");
      await cluster.pause(1000);
      return messages.filter(({ body }) => body !== "");
    };
    await createStream(cluster, "S", { subjects: ["s.*"], num_replicas: replicas });
    for (const key of "abcd") {
      await publish(cluster, 0, `s.${key}`, [`${key}1`, `${key}2`]);
    }
    const config = {
      durable_name: "c",
      ack_policy: "explicit",
      deliver_policy: "last_per_subject",
    };
    await api("CREATE", { stream_name: "S", config: { ...config, filter_subject: "s.*" } });
    const [first] = await pull();
    await cluster.client(0).request(first?.reply ?? "", "+ACK");
    await publish(cluster, 0, "s.c", ["c3"]);
    expect(JSON.parse(await api("RESET")).num_pending).toBe(3);
    for (const at of crashes ? cluster.alive : []) {
      cluster.kill(at);
      cluster.start(at);
    }
    await untilHealthy(cluster);
    await publish(cluster, 0, "s.e", ["e1", "e2"]);
    expect((await pull()).map(({ body }) => body)).toEqual(["b2", "d2", "c3", "e1", "e2"]);
  });
});
