// Brings about states in which every health check passes although something is wrong. The doctor
// command must name each, and its advice must end it.

import { expect, test } from "bun:test";
import { DiagnosedCluster, memberConfig, three } from "../support/diagnosed-cluster.ts";

test("delayed retries that fill max_ack_pending are reported, and jobs in progress are not", async () => {
  const world = await DiagnosedCluster.formed();
  const config = { durable_name: "w", ack_policy: "explicit", max_ack_pending: 2, ack_wait: 600e9 };
  const configure = (more: object): Promise<unknown> =>
    world.request(0, "$JS.API.CONSUMER.CREATE.S.w", {
      stream_name: "S",
      config: { ...config, ...more },
    });
  await configure({});
  await world.request(0, "S");
  await world.request(0, "S");
  const worker = world.client(1, "a");
  await world.run(20);
  const replies: string[] = [];
  worker.subscribe("jobs", ({ reply }) => replies.push(reply));
  worker.publish("$JS.API.CONSUMER.MSG.NEXT.S.w", "2", "jobs");
  await world.run(5000);
  expect(await world.checks(2)).toEqual([]);
  expect(replies).toHaveLength(2);
  for (const reply of replies) {
    worker.publish(reply, '-NAK {"delay": 3600000000000}');
  }
  await world.run(2000);
  const finding =
    /^retries_block_consumer consumer 'A > S > w': .*\(2\), so 1 other message waits; the next retry is due in 59m/;
  expect(await world.adviceFor(2, finding)).toStartWith("raise max_ack_pending");
  await configure({ max_ack_pending: 10 });
  await world.run(2000);
  expect(await world.checks(2)).toEqual([]);
});

/** Starts one server on each of these hosts. */
async function clusterOn(hosts: readonly string[]): Promise<DiagnosedCluster> {
  const world = new DiagnosedCluster(1);
  world.registerNames();
  for (const [index, hostName] of hosts.entries()) {
    world.start(index, memberConfig(`server_tags: [${three.includes(index) ? "old" : "new"}]`));
    Object.assign(world.host(index).process, { hostName });
  }
  await world.run(15_000);
  return world;
}

async function serversOf(world: DiagnosedCluster, stream: string): Promise<readonly string[]> {
  const info = await world.request(0, `$JS.API.STREAM.INFO.${stream}`);
  const { leader, replicas } = info["cluster"] as { leader: string; replicas: { name: string }[] };
  return [leader, ...replicas.map(({ name }) => name)].sort();
}

test("replicas on one host are reported while another has room, and placement avoids that", async () => {
  const world = await clusterOn(["x", "x", "y", "z"]);
  const config = { name: "S", num_replicas: 3 };
  await world.request(0, "$JS.API.STREAM.CREATE.S", { ...config, placement: { tags: ["old"] } });
  await world.run(2000);
  expect(await world.checks(0)).toEqual([]);
  await world.request(0, "$JS.API.STREAM.UPDATE.S", config);
  await world.run(2000);
  const advice = await world.adviceFor(
    2,
    /^replicas_share_host stream 'A > S': 2 of its 3 replicas .* although s3 /,
  );
  await world.request(0, "$JS.API.STREAM.PEER.REMOVE.S", { peer: advice.split(" ").at(-1) });
  await world.run(10_000);
  expect(await world.checks(0)).toEqual([]);
  for (const name of ["T", "U", "V"]) {
    await world.request(0, `$JS.API.STREAM.CREATE.${name}`, { name, num_replicas: 3 });
    expect(await serversOf(world, name)).toContainValues(["s2", "s3"]);
  }
  expect(await world.request(0, "$JS.API.SERVER.REBALANCE.PLAN", {}, "s")).toMatchObject({
    moves: [],
  });
});

test("a cluster on one machine stays quiet", async () => {
  const world = await clusterOn(["x", "x", "x", "x"]);
  await world.request(0, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 });
  await world.run(2000);
  expect(await serversOf(world, "S")).toHaveLength(3);
  expect(await world.checks(0)).toEqual([]);
});

test("a rejected reload is reported until one succeeds", async () => {
  const world = await DiagnosedCluster.formed();
  expect(() => world.reload(1, memberConfig("max_payload: hunter2"))).toThrow();
  await world.run(2000);
  expect(await world.adviceFor(0, /^reload_failed configuration on s1: /)).toContain(
    "correct the file",
  );
  expect(JSON.stringify(await world.doctor(0))).not.toContain("hunter2");
  world.reload(1, memberConfig("server_tags: [t1]"));
  await world.run(2000);
  await world.expectHealthy();
});
