// Tests the placement of streams and consumers that info responses and monitoring endpoints report.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Info {
  readonly error?: object;
  readonly cluster: Readonly<Record<string, unknown>>;
}

const success = ({ body }: Received): Info | null => {
  const info = JSON.parse(body) as Info;
  return info.error === undefined ? info : null;
};

test("consumer info names the server of an R1 consumer and the replicas of a replicated one", async () => {
  const cluster = new StreamCluster(41);
  await cluster.play(async () => {
    const blockOf = async (stream: string, config: object): Promise<object> => {
      const request = { stream_name: stream, config: { name: "C", ...config } };
      const api = `$JS.API.CONSUMER.CREATE.${stream}.C`;
      const { cluster: block } = await cluster.ask(1, api, request, success);
      await cluster.ask(1, `$JS.API.CONSUMER.DELETE.${stream}.C`, "", success);
      return block;
    };
    for (const [name, retention] of [
      ["L", "limits"],
      ["I", "interest"],
    ]) {
      const config = { name, subjects: [name], num_replicas: 3, retention };
      await cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, config, success);
    }
    const unreplicated = ["leader", "name"];
    expect(Object.keys(await blockOf("L", {})).sort()).toEqual(unreplicated);
    const one = { durable_name: "C", num_replicas: 1 };
    expect(Object.keys(await blockOf("L", one)).sort()).toEqual(unreplicated);
    expect(await blockOf("L", { durable_name: "C" })).toHaveProperty("replicas");
    expect(await blockOf("I", {})).toHaveProperty("replicas");
  });
}, 60_000);

test("RAFTZ reports each member's vote, and does not mark voters as observers", async () => {
  const cluster = new StreamCluster(42);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 }, success);
    const admin = cluster.administrator(0);
    const groupsOf = (account: string): Promise<object[]> =>
      cluster.ask(admin, "$SYS.REQ.SERVER.PING.RAFTZ", { account }, ({ body }) =>
        Object.values<object>(JSON.parse(body).data[account]),
      );
    const groups = [...(await groupsOf("$SYS")), ...(await groupsOf("$G"))];
    expect(groups).toHaveLength(2);
    for (const group of groups) {
      expect(group).toHaveProperty("voted_for");
      expect(group).not.toHaveProperty("observer");
      expect(group).not.toHaveProperty("catching_up");
    }
  });
}, 60_000);
