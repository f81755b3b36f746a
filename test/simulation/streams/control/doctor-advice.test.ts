// Causes faults that leave a server half working. The doctor command must name each cause, and its
// advice must restore the cluster.

import { expect, test } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster, memberConfig, three } from "../support/diagnosed-cluster.ts";

test("a volume that is almost full, and then full", async () => {
  const world = await DiagnosedCluster.formed();
  await world.request(1, "$JS.API.STREAM.CREATE.ONE", { name: "ONE", placement: { tags: ["t0"] } });
  await world.request(1, "ONE");
  const { disk } = world.simulation.machine(ip(0));
  const { free, total } = disk.space();
  disk.space = () => ({ free: total * 0.02, total });
  await world.run(1000);
  expect(await world.adviceFor(1, /^disk_space disk on s0: .* 98% full/)).toContain(
    "free some space",
  );
  disk.space = () => ({ free, total });
  await world.run(1000);
  await world.expectHealthy();
  disk.space = () => ({ free: 0, total });
  disk.fault = (action) => (action === "write" ? "ENOSPC" : null);
  await world.request(1, "ONE");
  await world.run(8000);
  for (const index of three) {
    const advice = await world.adviceFor(
      index,
      /^disk_space disk on s0: .* 100% full.* has stopped/,
    );
    expect(advice).toStartWith("free some space");
    expect(await world.checks(index)).not.toContainAnyValues(["server_down", "missing_link"]);
  }
  disk.space = () => ({ free, total });
  disk.fault = () => null;
  await world.run(10_000);
  await world.expectHealthy();
});

test.each([
  [
    "the disk of the stream and meta leader hangs",
    [0],
    30_000,
    /^disk_slow disk on s0: the disk hangs/,
  ],
  ["the leader's syncs take 400 ms", [0], 400, /^disk_slow disk on s0: .* syncs take [34]\d\d ms/],
  ["all syncs take 2 s", three, 2000, /^disk_slow disk on s0: .* syncs take \d{4} ms/],
])("%s", async (_, servers, millis, finding) => {
  const world = await DiagnosedCluster.formed();
  await world.request(0, "$JS.API.META.LEADER.STEPDOWN", { placement: { preferred: "s0" } }, "s");
  await world.run(1000);
  expect(world.at(1).jetStream.engine?.cluster?.meta()).toMatchObject({ leader: "s0" });
  const client = world.client(1, "a");
  const publishFor = async (seconds: number, extraSyncMillis: number): Promise<void> => {
    for (const index of servers) {
      world.simulation.machine(ip(index)).disk.extraSyncMillis = extraSyncMillis;
    }
    for (let sent = 0; sent < 2 * seconds; sent++) {
      await world.run(500);
      client.publish("S", "", "acks");
    }
  };
  await publishFor(15, millis);
  for (const index of three) {
    expect(await world.adviceFor(index, finding)).toContain("recovers without a restart");
    expect(await world.checks(index)).not.toContainAnyValues(["server_down", "missing_link"]);
  }
  await publishFor(45, 0);
  await world.expectHealthy();
});

test("names that do not resolve while a server is down", async () => {
  const world = await DiagnosedCluster.formed();
  world.simulation.network.names.clear();
  await world.run(6000);
  await world.expectHealthy();
  world.kill(0);
  await world.run(3000);
  expect(await world.adviceFor(1, /^name_lookup .* DNS lookup of n0.test/)).toStartWith(
    "repair the name server",
  );
  expect(await world.adviceFor(1, /^server_down server 's0'/)).toStartWith("restart it");
  world.registerNames();
  world.start(0);
  await world.run(5000);
  await world.expectHealthy();
});

test("a hub whose name does not resolve", async () => {
  const world = await DiagnosedCluster.formed("leafnodes { port: 7422 }");
  world.start(3, `http: 8222\nleafnodes { remotes: [{ url: "nats://a:a@hub.test:7422" }] }`);
  await world.run(15_000);
  expect(await world.adviceFor(3, /^hub_disconnected .*hub\.test/)).toContain(
    "DNS resolves its name",
  );
  world.simulation.network.names.set("hub.test", [ip(0)]);
  await world.run(3000);
  await world.expectHealthy([0, 1, 2, 3]);
});

test.each(["before", "after"])("a server that is removed %s it stops", async (order) => {
  const world = await DiagnosedCluster.formed();
  world.start(3, memberConfig());
  await world.run(5000);
  if (order === "after") {
    world.kill(3);
    await world.run(4000);
    expect(await world.adviceFor(1, /^server_down server 's3'/)).toContain("peer-remove");
  }
  expect(await world.request(0, "$JS.API.SERVER.REMOVE", { peer: "s3" }, "s")).toMatchObject({
    success: true,
  });
  await world.run(4000);
  world.kill(3);
  await world.run(4000);
  await world.expectHealthy();
});

test("a server without JetStream that is down cannot be removed as a peer", async () => {
  const world = await DiagnosedCluster.formed();
  world.start(3, memberConfig().replace("jetstream { store_dir: /data }", ""));
  await world.run(3000);
  world.kill(3);
  await world.run(4000);
  const advice = await world.adviceFor(1, /^server_down server 's3'/);
  expect(advice).toStartWith("restart it");
  expect(advice).not.toContain("peer-remove");
  world.start(3);
  await world.run(3000);
  await world.expectHealthy();
});

test.each([
  ["are silent", 15_000, /^missing_link .* s0 and s1 are running, but cannot reach each other/],
  ["have closed", 100_000, /^missing_link .* No route to server "s[01]"/],
])("a partial partition whose routes %s", async (_, millis, finding) => {
  const world = await DiagnosedCluster.formed();
  await world.request(1, "$JS.API.STREAM.CREATE.ONE", { name: "ONE", placement: { tags: ["t0"] } });
  world.simulation.network.cut(ip(0), ip(1));
  await world.run(millis);
  expect(await world.request(2, "S")).toMatchObject({ seq: 2 });
  for (const index of three) {
    expect(await world.adviceFor(index, finding)).toContain("firewall");
    expect(await world.checks(index)).not.toContainAnyValues(["server_down", "stream_no_quorum"]);
  }
  world.simulation.network.healAll();
  await world.run(3000);
  await world.expectHealthy();
});

test("a server that is cut off for 30 seconds", async () => {
  const world = await DiagnosedCluster.formed();
  world.simulation.network.cut(ip(0), ip(1));
  world.simulation.network.cut(ip(0), ip(2));
  await world.run(30_000);
  expect(await world.adviceFor(1, /^server_down server 's0'/)).toContain("restore its network");
  expect(await world.checks(1)).not.toContain("stream_no_quorum");
  world.simulation.network.healAll();
  await world.run(3000);
  await world.expectHealthy();
});

test.each([false, true])(
  "two servers that return with empty disks (the third restarts: %p)",
  async (restarts) => {
    const world = await DiagnosedCluster.formed();
    world.wipe(1);
    world.wipe(2);
    if (restarts) {
      world.kill(0);
      world.start(0);
    }
    world.start(1);
    world.start(2);
    await world.run(10_000);
    for (const index of three) {
      expect(await world.checks(index)).toContain("meta_no_quorum");
      expect(await world.checks(index)).not.toContainAnyValues([
        "server_down",
        "jetstream_stopped",
      ]);
    }
    const rescue = await world.adviceFor(0, /^meta_no_quorum .* empty disks: s1, s2/);
    const quorum = Number(/cluster rescue with a quorum of (\d)/.exec(rescue)?.[1]);
    await world.request(0, "$JS.API.META.RESCUE", { quorum_needed: quorum }, "s");
    await world.run(15_000);
    const removal = await world.adviceFor(0, /^stream_no_quorum .* lost with their disks/);
    for (const [, peer] of removal.matchAll(/peer-remove (\w+)/g)) {
      expect(await world.request(0, "$JS.API.SERVER.REMOVE", { peer }, "s")).toMatchObject({
        success: true,
      });
      await world.run(15_000);
    }
    await world.expectHealthy();
  },
);

test("the log names the user who purged or deleted a stream, once", async () => {
  const world = await DiagnosedCluster.formed();
  const lines: string[] = [];
  for (const index of three) {
    world.host(index).log.notice = (text = "") => void lines.push(text);
  }
  await world.request(1, "$JS.API.STREAM.PURGE.S", { filter: "$O.files.C.1" });
  await world.request(1, "$JS.API.STREAM.PURGE.S");
  await world.request(2, "$JS.API.STREAM.DELETE.S");
  await world.request(2, "$JS.API.STREAM.DELETE.S");
  world.start(3, "jetstream { store_dir: /data }\nauthorization { user: a, password: a }");
  world.host(3).log.notice = (text = "") => void lines.push(text);
  await world.run(500);
  await world.request(3, "$JS.API.STREAM.CREATE.T", { name: "T" });
  await world.request(3, "$JS.API.STREAM.DELETE.T");
  expect(
    lines
      .filter((line) => / was /.test(line))
      .map((line) => line.replace(/ cid \d+,|, at .*/g, "")),
  ).toEqual([
    `JetStream stream 'A > S' was purged of 1 message by user "a", account "A", host "10.0.1.1", server "s1"`,
    `JetStream stream 'A > S' was deleted with 0 messages (0 bytes) by user "a", account "A", host "10.0.1.1", server "s2"`,
    `JetStream stream '$G > T' was deleted with 0 messages (0 bytes) by user "a", account "$G", host "10.0.1.1", server "s3"`,
  ]);
});
