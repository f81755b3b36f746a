// Tests how soon a cluster serves requests when all of its servers start together.

import { describe, expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const startMillis = 600;
const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

test("a new cluster serves requests soon after startup, and again after a full restart", async () => {
  const cluster = new StreamCluster(31);
  const { time } = cluster.simulation;
  const begun = time.monotonicMillis();
  await cluster.play(async () => {
    const stream = { name: "S", subjects: ["s.*"], num_replicas: 3 };
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    expect(time.monotonicMillis() - begun).toBeLessThan(startMillis);
    for (const at of [0, 1, 2]) {
      cluster.kill(at);
    }
    const began = time.monotonicMillis();
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.ask(1, "$JS.API.STREAM.INFO.S", "", success);
    expect(time.monotonicMillis() - began).toBeLessThan(startMillis);
  });
}, 60_000);

describe.each([
  ["that all list each other", (): readonly number[] => [0, 1, 2]],
  ["with one seed", (index: number): readonly number[] => (index === 0 ? [] : [0])],
])("servers %s", (_name, routesOf) => {
  test.each([1, 3])(
    "create their first stream with %d replicas without waiting for a tick",
    async (replicas) => {
      for (const seed of [1, 2, 3]) {
        const servers = new ConfiguredServers(seed);
        servers.delay(3, 1);
        for (const index of [0, 1, 2]) {
          const routes = routesOf(index).map((other) => `"nats://${ip(other)}:6222"`);
          await servers.run(130);
          servers.start(
            index,
            `jetstream { store_dir: /data }\ncluster { name: c, port: 6222, routes: [${routes}] }`,
          );
        }
        const client = servers.client(seed % 3);
        await servers.millisUntil(() => client.isConnected && servers.isMeshed([0, 1, 2]));
        const config = JSON.stringify({ name: "S", num_replicas: replicas });
        // Startup needs about twenty consecutive disk syncs. Waiting for timer ticks instead would
        // take 1.4 to 2 s.
        const reply = await servers.finish(
          client.request("$JS.API.STREAM.CREATE.S", config),
          startMillis,
        );
        expect(reply?.body).toContain('"did_create":true');
      }
    },
  );
});
