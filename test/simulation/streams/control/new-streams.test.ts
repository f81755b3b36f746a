// Tests where new streams are placed, and what /healthz reports while their groups form.

import { describe, expect, test } from "bun:test";
import { defaultOptions } from "../../../../src/config/options/options.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { success } from "../support/watcher.ts";

/** Returns the stream's servers with the leader first, or the error's description. */
async function request(
  cluster: StreamCluster,
  action: "CREATE" | "UPDATE" | "INFO",
  name: string,
  config: object = {},
): Promise<readonly number[] | string> {
  const body = action === "INFO" ? "" : JSON.stringify({ name, ...config });
  const reply = await cluster.client(0).request(`$JS.API.STREAM.${action}.${name}`, body);
  const { error, cluster: placed } = JSON.parse(reply?.body ?? '{"error":{}}');
  if (error !== undefined) {
    return error.description ?? "no reply";
  }
  const followers: { name: string }[] = placed.replicas ?? [];
  return [placed.leader, ...followers.map((one) => one.name)].map((one) => cluster.at(one));
}

const three = { num_replicas: 3 };

describe("/healthz", () => {
  test("stays ok on every server while streams are created", () => {
    const cluster = new StreamCluster(1);
    return cluster.play(async () => {
      cluster.delayAll(5);
      await untilHealthy(cluster);
      const seen = new Set<string>();
      const creation = { isDone: false };
      const probes = cluster.alive.map(async (at) => {
        while (!creation.isDone) {
          seen.add(await healthOf(cluster, at));
          await cluster.pause(1);
        }
      });
      for (const name of "ABCDE") {
        expect(await request(cluster, "CREATE", name, three)).toHaveLength(3);
      }
      creation.isDone = true;
      await Promise.all(probes);
      expect([...seen]).toEqual(["ok"]);
    });
  });

  test("excuses a new stream without a leader for five seconds, unless the request names it", () => {
    const cluster = new StreamCluster(1, []);
    for (const at of [0, 1, 2, 3, 4]) {
      cluster.start(at, { serverTags: at === 1 || at === 2 ? [] : ["x"] });
    }
    return cluster.play(async () => {
      await untilHealthy(cluster);
      const preferred = { placement: { preferred: "two" } };
      await cluster
        .administrator(0)
        .request("$JS.API.META.LEADER.STEPDOWN", JSON.stringify(preferred));
      await cluster.pause(1000);
      await request(cluster, "CREATE", "S", { ...three, placement: { tags: ["x"] } });
      cluster.kill(3);
      cluster.kill(4);
      await cluster.pause(4500);
      expect(await healthOf(cluster, 0)).toBe("ok");
      expect(await healthOf(cluster, 0, { account: "$G", stream: "S" })).toContain("not current");
      await cluster.pause(600);
      expect(await healthOf(cluster, 0)).toContain("'$G > S' is not current");
    });
  });

  test.each([0, 60_000])("waits for a stream created %d ms before the server's restart", (age) => {
    const cluster = new StreamCluster(1);
    return cluster.play(async () => {
      cluster.delayAll(5);
      await untilHealthy(cluster);
      await request(cluster, "CREATE", "S", { ...three, storage: "memory" });
      await cluster.pause(age);
      await cluster.stop(2);
      for (let count = 0; count < 200; count++) {
        cluster.client(0).publish("S", "x".repeat(50_000), "_INBOX.ignored");
      }
      await cluster.ask(0, "S", "last", success);
      cluster.start(2);
      cluster.administrator(2).reconnectMillis = 10;
      while ((await healthOf(cluster, 2)) !== "ok") {
        await cluster.pause(1);
      }
      const replica = cluster.server(2)?.jetStream.engine?.account("$G")?.stream("S");
      expect(replica?.access.store.state.lastSequence).toBe(201);
    });
  });
});

describe.each([1, 2, 3])("with seed %d, unreplicated streams", (seed) => {
  async function hostsOfSix(cluster: StreamCluster): Promise<readonly unknown[]> {
    const hosts = await Promise.all([..."ABCDEF"].map((name) => request(cluster, "CREATE", name)));
    return hosts.flat().sort();
  }

  test("avoid a member that has not returned after a full stop", () => {
    const cluster = new StreamCluster(seed);
    return cluster.play(async () => {
      await untilHealthy(cluster);
      await Promise.all(cluster.alive.map((at) => cluster.stop(at)));
      cluster.start(0);
      cluster.start(1);
      cluster.client(0).reconnectMillis = 10;
      while (
        !(await cluster.client(0).request("$JS.API.STREAM.NAMES", "", "", 50))?.body.includes(
          "total",
        )
      ) {
        await cluster.pause(10);
      }
      expect(await hostsOfSix(cluster)).toEqual([0, 0, 0, 1, 1, 1]);
    });
  });

  test("are spread over all members after the first start", () => {
    const cluster = new StreamCluster(seed);
    return cluster.play(async () => {
      await untilHealthy(cluster);
      expect(await hostsOfSix(cluster)).toEqual([0, 0, 1, 1, 2, 2]);
    });
  });
});

describe("max_ha_assets", () => {
  const limits = { ...defaultOptions.jetStream.limits, maxHaAssets: 1 };
  const refusal = "no suitable peers for placement, miscellaneous issue";

  test("admits unreplicated streams, and refuses to scale them up", () => {
    const cluster = new StreamCluster(1, [0, 1, 2], { limits });
    return cluster.play(async () => {
      await untilHealthy(cluster);
      expect(await request(cluster, "CREATE", "A", three)).toHaveLength(3);
      expect(await request(cluster, "CREATE", "B", three)).toBe(refusal);
      expect(await request(cluster, "CREATE", "C")).toHaveLength(1);
      expect(await request(cluster, "UPDATE", "C", three)).toBe(refusal);
      expect(await request(cluster, "UPDATE", "A", { num_replicas: 2 })).toBeArray();
    });
  });

  test("moves a stream that is scaled up off a server that has reached it", () => {
    const cluster = new StreamCluster(1, [], { limits });
    for (const at of [0, 1, 2, 3]) {
      cluster.start(at, { serverTags: at < 2 ? ["x"] : [] });
    }
    return cluster.play(async () => {
      await untilHealthy(cluster);
      const placement = { tags: ["x"] };
      await request(cluster, "CREATE", "A", { num_replicas: 2, placement });
      await request(cluster, "CREATE", "B", { placement });
      await cluster.ask(0, "B", "first", success);
      await request(cluster, "UPDATE", "B", { num_replicas: 2 });
      await cluster.pause(10_000);
      expect([...(await request(cluster, "INFO", "B"))].sort()).toEqual([2, 3]);
      expect(await cluster.ask(0, "B", "second", success)).toContain('"seq":2');
    });
  });
});
