// Tests a leaf node cluster in which one server loses its hub. With `jetstream_cluster_migrate`,
// the other servers take over the leadership of its streams.

import { expect, test } from "bun:test";
import { defaultLeafnodeOptions } from "../../../src/config/options/leafnode-options.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";

const regions = ["hub", "leaf", "leaf", "leaf"];
const leaves = [1, 2, 3];

function leaderOf(servers: StreamCluster): Promise<string> {
  return servers.ask(1, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
    return JSON.parse(body).cluster?.leader ?? null;
  });
}

test.each([
  [true, 0, 5000, true],
  [true, 20_000, 15_000, false],
  [true, 20_000, 25_000, true],
  [false, 0, 25_000, false],
])(
  "with migration %p and a delay of %i ms, %i ms without a hub move the leader: %p",
  async (migratesLeaders, migrateDelayMillis, lostMillis, isMoved) => {
    const servers = new StreamCluster(1, [0], {}, regions, "leafnodes");
    await servers.play(async () => {
      for (const at of leaves) {
        const remotes = (servers.options(at).leafnodes?.remotes ?? [])
          .filter(({ account }) => account === null)
          .map((remote) => ({ ...remote, migratesLeaders, migrateDelayMillis }));
        servers.start(at, { leafnodes: { ...defaultLeafnodeOptions, remotes } });
      }
      await servers.ask(1, "$JS.API.STREAM.CREATE.S", { name: "S", num_replicas: 3 }, ({ body }) =>
        body.includes('"created"') ? true : null,
      );
      const first = await leaderOf(servers);
      await servers.pause(30_000);
      expect(await leaderOf(servers)).toBe(first);
      servers.kill(0);
      await servers.pause(100);
      // The other leaf nodes reconnect immediately.
      servers.simulation.network.cut(
        servers.machine(0).address,
        servers.machine(servers.at(first)).address,
      );
      servers.start(0);
      await servers.pause(lostMillis);
      expect((await leaderOf(servers)) !== first).toBe(isMoved);
    });
  },
  60_000,
);
