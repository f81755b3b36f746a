// Sends each request that destroys stored data, and reads the log of all servers.

import { expect, test } from "bun:test";
import { DiagnosedCluster, memberConfig, three } from "../support/diagnosed-cluster.ts";

const standalone = memberConfig().replace(/cluster \{.*\}\n/, "\n");

test.each([
  ["a standalone server", 3, 1],
  ["the leader of a replicated stream", 0, 3],
  ["a follower", 2, 3],
  ["a server without a replica", 1, 1],
])("each destructive request through %s leaves one line", async (_, index, replicas) => {
  const world = await DiagnosedCluster.formed();
  world.start(3, standalone);
  await world.run(500);
  const api = (subject: string, body: object = {}): Promise<unknown> =>
    world.request(index, `$JS.API.${subject}`, body);
  const placement = index === 1 ? { tags: ["t2"] } : undefined;
  const config = {
    name: "T",
    subjects: ["T", "$KV.T.>"],
    num_replicas: replicas,
    allow_rollup_hdrs: true,
    allow_atomic: true,
    placement,
  };
  await api("STREAM.CREATE.T", config);
  await api("STREAM.LEADER.STEPDOWN.T", { placement: { preferred: "s0" } });
  await world.run(1000);
  const lines: string[] = [];
  for (const server of [...three, 3]) {
    world.host(server).log.notice = (text = "") => void lines.push(text);
  }
  for (const subject of [...Array(10).fill("T"), "$KV.T.key"]) {
    await world.request(index, subject);
  }
  const consumers = [
    { name: "watcher", ack_policy: "none", inactive_threshold: 300e9 },
    { name: "c", durable_name: "c", ack_policy: "explicit" },
    { name: "c", durable_name: "c", ack_policy: "explicit", filter_subjects: ["T", "U"] },
    { name: "c", durable_name: "c", ack_policy: "explicit", filter_subjects: ["*"] },
  ];
  await api("STREAM.PURGE.T", { filter: "$KV.T.key" });
  for (const consumer of consumers) {
    await api(`CONSUMER.CREATE.T.${consumer.name}`, { stream_name: "T", config: consumer });
  }
  await api("CONSUMER.RESET.T.c", { seq: 4 });
  await api("CONSUMER.DELETE.T.watcher");
  await api("CONSUMER.DELETE.T.c");
  await api("CONSUMER.DELETE.T.c");
  await api("STREAM.MSG.DELETE.T", { seq: 2 });
  await api("STREAM.UPDATE.T", { ...config, max_msgs: 5 });
  await api("STREAM.UPDATE.T", { ...config, max_msgs: 50 });
  const client = world.client(index, "a");
  await world.run(20);
  for (const headers of [
    'Nats-Rollup: all\r\nNats-Request-Info: {"acc":"A","user":"bob"}',
    "Nats-Rollup: ALL\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1",
    "Nats-Rollup: sub",
  ]) {
    await world.finish(client.request("T", "x", `${headers}\r\n`, 5000));
    const { message } = await world.request(index, "$JS.API.STREAM.MSG.GET.T", {
      last_by_subj: "T",
    });
    expect(atob((message as { hdrs: string }).hdrs)).not.toContain("Nats-Request-Info");
  }
  const smaller = { ...config, subjects: ["T"], num_replicas: 1 };
  await api("STREAM.UPDATE.T", { ...smaller, metadata: { "midge.protected": "true" } });
  await api("STREAM.DELETE.T");
  await api("STREAM.UPDATE.T", { ...smaller, metadata: { "midge.protected": "" } });
  await world.run(2000);
  const before = world.host(index).clock.wallMillis();
  await api("STREAM.DELETE.T");
  const instant = lines.findLast((line) => line.includes("was deleted"))?.match(/, at (\S+Z)$/);
  expect(Date.parse(instant?.[1] ?? "")).toBeWithin(before, world.host(index).clock.wallMillis());
  const by = ' by user "a", account "A", host "10.0.1.1"';
  // The leader names only the connection, and the sender's server names its user.
  const sent = lines.filter((line) => line.includes("was sent a rollup"));
  expect(sent.length).toBe(index === 1 || index === 2 ? 2 : 0);
  const userOf = (cid: string): string =>
    sent.find((line) => line.includes(cid))?.replace(/.* by /, " by ") ?? "";
  expect(
    lines
      .filter((line) => / was /.test(line) && !sent.includes(line))
      .map((line) => line.replace(/ by account "A"(, cid \d+,).*/, (_match, cid) => userOf(cid)))
      .map((line) => line.replace(/, cid .*/, "").replace(/\(\d+ bytes\)/, "(n bytes)")),
  ).toEqual(
    [
      `filter ">" of consumer 'A > T > c' was narrowed or removed with 0 unacknowledged and 10 undelivered messages (ack floor 0, delivered up to 0)`,
      "consumer 'A > T > c' was reset to sequence 4 (before: ack floor 0, delivered up to 0, 0 unacknowledged)",
      "consumer 'A > T > c' was deleted with 0 unacknowledged and 7 undelivered messages (ack floor 3, delivered up to 3)",
      "message 2 of stream 'A > T' was deleted",
      "stream 'A > T' was limited (max_msgs from unlimited to 5), which has so far removed 4 of 9 messages,",
      "stream 'A > T' was rolled up, which removed 5 messages,",
      "stream 'A > T' was rolled up, which removed 1 message,",
      `stream 'A > T' was limited (${replicas > 1 ? "num_replicas from 3 to 1, " : ""}subjects without "$KV.T.>")`,
      "protection of stream 'A > T' was removed",
      "stream 'A > T' was deleted with 1 message (n bytes)",
    ].map((text) => `JetStream ${text}${by}`),
  );
});

test("a subscriber on another server learns neither the user nor the address of a rollup", async () => {
  const world = await DiagnosedCluster.formed();
  const config = { name: "T", allow_rollup_hdrs: true, placement: { tags: ["t2"] } };
  await world.request(0, "$JS.API.STREAM.CREATE.T", config);
  const seen: string[] = [];
  world.client(1, "a").subscribe("T", ({ headers }) => void seen.push(headers));
  const client = world.client(0, "a");
  await world.run(1000);
  await world.finish(client.request("T", "x", "Nats-Rollup: all\r\n", 5000));
  await world.run(20);
  expect(seen).toEqual([expect.stringMatching(/Info: \{"id":\d+,"server":"s0"\}\r/)]);
});

test("the removal of a peer leaves a line", async () => {
  const world = await DiagnosedCluster.formed();
  const lines: string[] = [];
  world.start(3, memberConfig());
  await world.run(4000);
  for (const server of [...three, 3]) {
    world.host(server).log.notice = (text = "") => void lines.push(text);
  }
  await world.request(1, "$JS.API.STREAM.PEER.REMOVE.S", { peer: "s2" });
  expect(lines).toContainEqual(
    expect.stringContaining(`replica of stream 'A > S' on "s2" was removed by user "a"`),
  );
});
