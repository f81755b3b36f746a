// After a restart of all servers, no server knows how much of the meta log is committed until a new
// leader has committed an entry.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, expectMessages, filesOf, publish } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const servers = [0, 1, 2];

test.each([1, 2, 3])(
  "followers keep their replicas while the new meta leader is slow to commit (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 3 });
      await publish(cluster, 0, "S", ["kept"]);
      await cluster.pause(1000);
      for (const at of servers) {
        cluster.kill(at);
      }
      cluster.delayAll(300);
      for (const at of servers) {
        cluster.start(at);
      }
      await cluster.pause(15_000);
      cluster.delayAll(0);
      await untilHealthy(cluster);
      expect(servers.flatMap((at) => [...filesOf(cluster, at, /\/aside\//).keys()])).toEqual([]);
      await expectMessages(cluster, 1, "S", ["kept"]);
    });
  },
);
