// Tests what depends most on the operating system: the store's lock and directories, recovery after
// a kill, and failover. It uses no signal but the kill, so it runs on every platform.

import { expect, test } from "bun:test";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { ServerCluster, serverNames } from "../support/server-cluster.ts";
import { runProgram } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const timeout = 60_000;

async function clientOf(cluster: ServerCluster) {
  const connection = await connect({ servers: cluster.urls, timeout });
  return {
    js: jetstream(connection, { timeout }),
    manager: await jetstreamManager(connection, { timeout }),
    [Symbol.asyncDispose]: () => connection.close(),
  };
}

test("a second server is refused on a locked store", async () => {
  await using cluster = new ServerCluster({ names: ["n0"] });
  await cluster.startAll();
  await cluster.untilHealthy();
  const flags = ["-a", "127.0.0.1", "-p", "-1", "-js", "-sd", "n0"];
  const { code, stderr } = await runProgram(flags, cluster.directory, timeout);
  expect(stderr).toMatch(/another (?:server|process)/);
  expect(code).toBe(1);
});

test("streams and consumers with similar or reserved names are recovered after a kill", async () => {
  const names = ["orders", "Orders", "CON", "caf\u00e9", "cafe\u0301"];
  await using cluster = new ServerCluster({ names: ["n0"] });
  await cluster.startAll();
  await using before = await clientOf(cluster);
  for (const [at, name] of [...names, "ORDERS"].entries()) {
    await before.manager.streams.add({ name, subjects: [`s.${at}`] });
    await before.js.publish(`s.${at}`, name);
    for (const durable_name of ["nul", "c", "C"]) {
      await before.manager.consumers.add(name, { durable_name, ack_policy: AckPolicy.Explicit });
    }
    const message = await (await before.js.consumers.get(name, "C")).next();
    expect(await message?.ackAck({ timeout })).toBe(true);
    await before.manager.consumers.delete(name, "C");
  }
  await before.manager.streams.delete("ORDERS");
  await cluster.stop(0, "SIGKILL");
  await cluster.startAll();
  await cluster.untilHealthy();
  await using after = await clientOf(cluster);
  expect((await after.manager.streams.names().next()).sort()).toEqual(names.toSorted());
  for (const name of names) {
    expect((await after.manager.streams.getMessage(name, { seq: 1 }))?.string()).toBe(name);
    const consumers = await after.manager.consumers.list(name).next();
    expect(consumers.map((one) => one.name).sort()).toEqual(["c", "nul"]);
  }
});

test("a stream of three replicas continues when its leader is killed, and that server catches up", async () => {
  await using cluster = new ServerCluster();
  await cluster.startAll();
  await cluster.untilHealthy();
  await using before = await clientOf(cluster);
  await before.manager.streams.add({ name: "S", subjects: ["s"], num_replicas: 3 });
  await before.js.publish("s", "first");
  const leader = serverNames.indexOf(
    (await before.manager.streams.info("S")).cluster?.leader ?? "",
  );
  expect(leader).not.toBe(-1);
  await cluster.stop(leader, "SIGKILL");

  await using after = await clientOf(cluster);
  const publish = () =>
    after.js.publish("s", "second", { msgID: "2", timeout: 5000 }).catch(() => null);
  expect((await waitUntil("a new leader", publish, timeout, 100)).seq).toBe(2);
  expect((await after.manager.streams.getMessage("S", { seq: 1 }))?.string()).toBe("first");
  const restarted = await cluster.start(leader);
  const hasBoth = async () => (await restarted.page("/jsz"))["messages"] === 2;
  await waitUntil("the restarted replica", hasBoth, timeout, 100);
});
