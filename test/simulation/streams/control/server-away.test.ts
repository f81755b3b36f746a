// Tests what can be created while a server is away, and which consumers exist again after its
// restart.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

test.each([0, 1, 2])("a stream with three replicas is created while server %d is down", (away) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    await createBucket(cluster, { num_replicas: 3 });
    cluster.kill(away);
    await cluster.pause(4000);
    const [at, other] = cluster.alive as [number, number];
    const client = cluster.client(at);
    const config = JSON.stringify({ name: "N", subjects: ["n"], num_replicas: 3 });
    const created = await client.request("$JS.API.STREAM.CREATE.N", config, "", 500);
    expect(created && success(created)).not.toBeNull();
    expect((await client.request("n", "first"))?.body).toContain('"seq":1');
    cluster.start(away);
    await cluster.pause(5000);
    cluster.kill(other);
    expect(await cluster.ask(away, "n", "second", success)).toContain('"seq":2');
  });
});

const inMemory: [string, object, object][] = [
  ["of a memory stream", { storage: "memory" }, {}],
  ["with mem_storage", { storage: "file" }, { mem_storage: true }],
];

test.each(inMemory)("a consumer %s exists again after restarts", (_name, stream, consumer) => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    const host = await createBucket(cluster, stream);
    const at = (host + 1) % 3;
    const api = async (subject: string, body: object | string = ""): Promise<unknown> =>
      JSON.parse(await cluster.ask(at, `$JS.API.${subject}`, body, success));
    const create = (name: string, more: object): Promise<unknown> =>
      api(`CONSUMER.CREATE.S.${name}`, {
        stream_name: "S",
        config: { name, ack_policy: "explicit", inactive_threshold: 600e9, ...consumer, ...more },
      });
    await create("kept", { durable_name: "kept" });
    await create("kept", { durable_name: "kept", description: "changed" });
    await create("deleted", { durable_name: "deleted" });
    const push = { ack_policy: "none", deliver_subject: "feed" };
    const paced = { ...push, flow_control: true, idle_heartbeat: 5e9 };
    await create("ordered", { ack_policy: "none", num_replicas: 1 });
    await create("watch", { ...paced, max_deliver: 1 });
    await create("paced", paced);
    await create("pull", { ack_policy: "none" });
    await create("push", { ...push, num_replicas: 1 });
    await api("CONSUMER.DELETE.S.deleted");
    for (const end of [() => cluster.losePower(host), () => cluster.stop(host)]) {
      await end();
      cluster.start(host);
      await cluster.pause(5000);
      expect(await api("CONSUMER.NAMES.S")).toMatchObject({
        consumers: ["kept", "paced", "pull", "push"],
      });
    }
    expect(await api("CONSUMER.INFO.S.kept")).toMatchObject({ config: { description: "changed" } });
    await cluster.ask(at, "k.a", "new", success);
    let pulled = "";
    await cluster.client(at).pull("$JS.API.CONSUMER.MSG.NEXT.S.kept", "1", ({ body }) => {
      pulled = body;
      return true;
    });
    expect(pulled).toBe("new");
    expect(cluster.complaintsOf(host).join()).toContain("'$G > S > kept' has lost its state");
  });
});

test("the consumers of a memory stream that is deleted while its server is down are erased", () => {
  const cluster = new StreamCluster(1);
  return cluster.play(async () => {
    const host = await createBucket(cluster, { storage: "memory" });
    const at = (host + 1) % 3;
    const request = { stream_name: "S", config: { durable_name: "C" } };
    await cluster.ask(at, "$JS.API.CONSUMER.CREATE.S.C", request, success);
    const files = (): string[] =>
      [...cluster.machine(host).disk.files()]
        .map(([path]) => path)
        .filter((path) => path.includes("/consumers/"));
    expect(files()).toHaveLength(1);
    await cluster.stop(host);
    await cluster.pause(4000);
    await cluster.client(at).request("$JS.API.STREAM.DELETE.S");
    cluster.start(host);
    await cluster.pause(5000);
    expect(files()).toEqual([]);
  });
});
