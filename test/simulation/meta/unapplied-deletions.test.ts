// Checks that a server whose disk hangs does not serve API requests from a stream that was deleted.

import { expect, test } from "bun:test";
import { leaderOf, prepare } from "../streams/support/maintained-stream.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";

test.each([
  ["file", 1],
  ["memory", 1],
  ["file", 3],
])("requests reach the successor of a deleted %s stream with %d replicas", (storage, replicas) => {
  const cluster = new StreamCluster(7400);
  const api = async (at: number, subject: string, body = ""): Promise<unknown> =>
    JSON.parse(
      (await cluster.client(at).request(`$JS.API.${subject}`, body, "", 20_000))?.body ?? "null",
    );
  return cluster.play(async () => {
    await prepare(cluster, { storage, num_replicas: replicas }, {});
    const hung = await leaderOf(cluster);
    const other = (hung + 1) % 3;
    const placement = { preferred: cluster.options(other).serverName };
    await cluster
      .administrator(0)
      .request("$JS.API.META.LEADER.STEPDOWN", JSON.stringify({ placement }));
    await cluster.pause(1000);

    cluster.machine(hung).disk.hang();
    expect(await api(other, "STREAM.DELETE.S")).toMatchObject({ success: true });
    await cluster.pause(100);
    expect(await api(hung, "STREAM.INFO.S")).toMatchObject({ error: { err_code: 10059 } });

    await cluster.pause(3000);
    const config = { name: "S", subjects: ["new"] };
    expect(await api(other, "STREAM.CREATE.S", JSON.stringify(config))).toMatchObject({ config });
    expect(await api(hung, "STREAM.INFO.S")).toMatchObject({ config, state: { messages: 0 } });

    cluster.machine(hung).disk.resume();
    await cluster.pause(3000);
    expect(await api(hung, "STREAM.INFO.S")).toMatchObject({ config, state: { messages: 0 } });
  });
});
