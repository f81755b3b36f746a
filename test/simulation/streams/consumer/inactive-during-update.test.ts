// A consumer whose inactive threshold ends while an update waits for the disk is judged again after
// that update.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { success } from "../support/workload.ts";

function request(name: string, seconds: number, description = ""): object {
  const config = { durable_name: name, deliver_subject: name, description };
  return { stream_name: "S", config: { ...config, inactive_threshold: seconds * 1e9 } };
}

test.each([1, 3])("only a consumer that is still inactive is deleted: %i replicas", (replicas) => {
  const cluster = replicas === 1 ? StreamCluster.standalone(1) : new StreamCluster(1);
  const call = (subject: string, body: object | string): Promise<string> =>
    cluster.ask(0, `$JS.API.${subject}`, body, success);
  return cluster.play(async () => {
    const names = ["raised", "used", "unused"];
    await call("STREAM.CREATE.S", { name: "S", num_replicas: replicas });
    await Promise.all(names.map((name) => call(`CONSUMER.CREATE.S.${name}`, request(name, 2))));
    await cluster.pause(1500);
    const disks = cluster.alive.map((at) => cluster.machine(at).disk);
    for (const disk of disks) {
      disk.hang();
    }
    const updates = [
      ...names.map((name) => call(`CONSUMER.CREATE.S.${name}`, request(name, 2, "edited"))),
      call("CONSUMER.CREATE.S.raised", request("raised", 3600)),
    ];
    await cluster.pause(800);
    using _subscription = cluster.client(0).subscribe("used", () => {});
    await cluster.pause(200);
    for (const disk of disks) {
      disk.resume();
    }
    await Promise.all(updates);
    await cluster.pause(5000);
    expect(JSON.parse(await call("CONSUMER.NAMES.S", "")).consumers).toEqual(["raised", "used"]);
  });
});
