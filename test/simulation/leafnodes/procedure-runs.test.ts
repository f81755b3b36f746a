// Runs a sample of the sequences of test/compare/estates/procedures.ts on simulated servers.

import { expect, test } from "bun:test";
import {
  batchOf,
  ProcedureRun,
  replicasOf,
  type Site,
} from "../../support/procedures/procedure-run.ts";
import { becomesTrue } from "../../support/procedures/session.ts";
import { pickedSeeds } from "../../support/seeds.ts";
import { ip, monitorPort } from "../cluster/configured-servers.ts";
import { VolumeCluster } from "../streams/support/volume-cluster.ts";

const ports = { client: 4222, cluster: 6222, leafnodes: 7422 } as const;

function simulatedSite(servers: VolumeCluster, first: number, size: number): Site {
  const indexes = Array.from({ length: size }, (_, index) => first + index);
  return {
    address: (index, listener) => ({ host: ip(first + index), port: ports[listener] }),
    storeDirectory: () => "/data",
    start: async (configs) => {
      for (const index of indexes) {
        servers.start(index, `http_port: ${monitorPort}\n${configs[index - first]}`);
      }
      for (const index of indexes) {
        const isHealthy = (): Promise<boolean> =>
          servers.fetchJson(index, "/healthz").then(
            ({ status }) => status === "ok",
            () => false,
          );
        expect(await becomesTrue(servers.host(index), isHealthy)).toBe(true);
      }
    },
    stop: async (how) => {
      for (const index of indexes) {
        if (how === "gracefully") {
          await servers.at(index).stop();
        }
        servers.kill(index);
      }
    },
    takeImage: () => {
      const volumes = new Map(indexes.map((index) => [index, servers.volumeOf(index)]));
      return () => {
        for (const [index, volume] of volumes) {
          servers.mount(index, volume);
        }
      };
    },
  };
}

const sample = pickedSeeds([1, 2, 3, 76]);

test.each([...Map.groupBy(sample, batchOf)])(
  "each message reaches each copy once through restores, failbacks and edits (batch %d, seeds %j)",
  async (batch, seeds) => {
    const servers = new VolumeCluster(batch);
    const size = replicasOf(batch);
    const lines: string[] = [];
    const run = new ProcedureRun(seeds, {
      host: servers.simulation.machine("10.0.1.2").begin(),
      hub: simulatedSite(servers, 0, size),
      edge: simulatedSite(servers, size, size),
      maxWaitMillis: 60_000,
      log: (line) => lines.push(line),
    });
    await servers.finish(run.setUp(), 300_000);
    await servers.finish(run.perform(), 1_800_000);
    const failed = run.estates.filter(({ hasFailed }) => hasFailed);
    const steps = failed.flatMap(({ seed }) =>
      lines.filter((line) => line.startsWith(`[${seed}]`)),
    );
    expect(steps.join("\n")).toBe("");
  },
  300_000,
);
