// A server that returns with an empty disk replaces its former identity without ever raising a
// quorum, and reports itself healthy only when the next server may be taken down.

import { expect, test } from "bun:test";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { createStream, expectMessages, lead, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

function restartEmpty(cluster: StreamCluster, at: number): void {
  cluster.wipe(at);
  cluster.start(at);
}

async function metaVoters(cluster: StreamCluster): Promise<number> {
  const body = JSON.stringify({ server_name: "one" });
  const reply = await cluster.ask(
    cluster.administrator(0),
    "$SYS.REQ.SERVER.PING.JSZ",
    body,
    succeeded,
  );
  return JSON.parse(reply).data.meta_cluster.cluster_size;
}

test.each(["file", "memory"])(
  "a rolling restart with empty disks that waits for /healthz keeps a %s stream",
  async (storage) => {
    const cluster = new StreamCluster(81);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 3, storage });
      await publish(cluster, 0, "S", ["a", "b"]);
      await untilHealthy(cluster);
      for (const at of [0, 1, 2, 1, 0]) {
        restartEmpty(cluster, at);
        await untilHealthy(cluster, [at]);
      }
      await expectMessages(cluster, 0, "S", ["a", "b"]);
    });
  },
);

test.each([300, 900, 1500, 2700])(
  "a server that is wiped again after %d ms never has two votes",
  async (millis) => {
    const cluster = new StreamCluster(82);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 3 });
      await untilHealthy(cluster);
      for (let wipes = 0; wipes < 3; wipes++) {
        restartEmpty(cluster, 2);
        for (let waited = 0; waited < millis; waited += 300) {
          await cluster.pause(300);
          expect(await metaVoters(cluster)).toBe(3);
        }
      }
      cluster.kill(2);
      await cluster.pause(2000);
      await publish(cluster, 0, "S", ["a"]);
      await createStream(cluster, "T", {});
      cluster.start(2);
      await untilHealthy(cluster);
      cluster.kill(1);
      await expectMessages(cluster, 2, "S", ["a"]);
    });
  },
);

test.each([false, true])(
  "two servers recover when one is wiped (the other restarts too: %p)",
  async (restartsBoth) => {
    const cluster = new StreamCluster(83, [0, 1], {}, ["C", "C"]);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 2 });
      await publish(cluster, 0, "S", ["a"]);
      restartEmpty(cluster, 1);
      if (restartsBoth) {
        cluster.kill(0);
        cluster.start(0);
      }
      await untilHealthy(cluster, [1, 0]);
      await expectMessages(cluster, 1, "S", ["a"]);
    });
  },
);

test("an unreplicated stream of a wiped server starts empty, and the server becomes healthy", async () => {
  const cluster = new StreamCluster(84);
  await cluster.play(async () => {
    await createStream(cluster, "S", {});
    await publish(cluster, 0, "S", ["a"]);
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
    const at = cluster.at(JSON.parse(info).cluster.leader);
    restartEmpty(cluster, at);
    await untilHealthy(cluster, [at]);
    await publish(cluster, 0, "S", ["b"]);
    await expectMessages(cluster, at, "S", ["b"]);
  });
});

test("the narrower health checks do not wait for the server to become a voter", async () => {
  const cluster = new StreamCluster(85);
  await cluster.play(async () => {
    await createStream(cluster, "S", { num_replicas: 3 });
    await lead(cluster, 0, "S");
    await untilHealthy(cluster);
    cluster.kill(1);
    restartEmpty(cluster, 2);
    await cluster.pause(5000);
    expect(await healthOf(cluster, 2)).not.toBe("ok");
    expect(await healthOf(cluster, 2, { "js-meta-only": true })).not.toBe("ok");
    expect(await healthOf(cluster, 2, { "js-enabled-only": true })).toBe("ok");
    expect(await healthOf(cluster, 2, { "js-server-only": true })).toBe("ok");
  });
});
