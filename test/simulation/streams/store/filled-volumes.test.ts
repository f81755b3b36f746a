// Fills one, two or all volumes, by publishes or by another program's file, and kills servers while
// they are full. Nothing acknowledged may be lost, and a client alone must be able to free space.

import { expect, test } from "bun:test";
import { allSeeds } from "../../../support/seeds.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { FilledVolumes, kinds, mebibyte } from "./filled-volumes.ts";

/** Crashes a server during a burst. A foreign file takes whatever is free while it is down. */
async function crash(world: FilledVolumes, at: number, isOccupied: boolean): Promise<void> {
  const { cluster } = world;
  const { random } = cluster.simulation;
  const burst = world.burst(kinds, 4, true);
  await cluster.pause(random.below(30));
  expect(cluster.complaintsOf(at).join("\n")).not.toContain("no space left");
  cluster[random.isOne(2) ? "kill" : "losePower"](at);
  if (isOccupied) {
    world.occupy(at);
  }
  await cluster.pause(random.pick([0, 500, 4000]));
  cluster.start(at);
  await burst;
}

/** Stores some messages, and then lets a foreign file fill these volumes during a burst. */
async function occupyDuringBurst(world: FilledVolumes, full: readonly number[]): Promise<void> {
  const { cluster } = world;
  const { random } = cluster.simulation;
  await world.fill(kinds, () => world.stored.length > 50);
  const burst = world.burst(kinds, 8);
  for (const at of full) {
    await cluster.pause(random.below(20));
    world.occupy(at);
  }
  await burst;
}

test.each(allSeeds(8))("clients can free full volumes, and lose nothing, seed %d", (seed) => {
  // Every eight seeds cover each number of full volumes and a standalone server, filled both ways.
  const isForeign = (seed >> 2) % 2 === 1;
  const servers = seed % 4 === 0 ? [0] : [0, 1, 2];
  const full = servers.filter((at) => (at + seed) % servers.length < (seed % 4 || 1));
  const fittingBytes = 2 * full.length < servers.length ? 3 * mebibyte : Number.POSITIVE_INFINITY;
  const world = new FilledVolumes(
    seed,
    servers.map((at) => (full.includes(at) ? 64 : 1024)),
  );
  const { cluster } = world;
  const { random } = cluster.simulation;
  return cluster.play(async () => {
    await world.create(kinds);
    await cluster.pause(100);
    for (const at of isForeign ? [] : full) {
      // This only shortens the run.
      world.occupy(at, (7 + random.below(3)) * mebibyte);
    }
    if (isForeign) {
      await occupyDuringBurst(world, full);
    }
    if (2 * full.length < servers.length) {
      // That is more than the small volume has room for.
      await world.fill(kinds, () => world.stored.length > 100);
      await world.soon("the quorum continues", async () => (await world.burst(kinds, 8)) === 8);
    } else {
      await world.fill(kinds);
    }
    for (let rounds = 1 + random.below(2); rounds > 0; rounds--) {
      const victims = random.isOne(3) ? servers : [random.pick(servers)];
      await Promise.all(victims.map((at) => crash(world, at, isForeign && full.includes(at))));
      await cluster.pause(random.below(5000));
    }
    await world.verify();
    const kept = random.pick(kinds);
    for (const stream of kinds.filter((one) => one !== kept)) {
      await world.empty(stream, random.pick(["drain", "drain", "purge", "delete"] as const));
    }
    await world.untilAccepted(kinds);
    // A quorum with room may have grown the kept stream beyond the 3 MiB that the small volume can
    // always take. Each further byte also adds one to the reserve.
    const keptBytes = world.stored.reduce((sum, { bytes }) => sum + bytes, 0);
    const excess = Math.max(keptBytes - fittingBytes, 0);
    for (const at of isForeign ? [] : full) {
      // The simulated disk has no sparse files, so the journal's unwritten end takes this much.
      world.occupy(at, cluster.machine(at).disk.space().free + 4 * mebibyte + 2 * excess);
    }
    await untilHealthy(cluster);
    await world.verify();
    for (const stream of servers.length > 1 ? kinds : []) {
      await untilReplicasAgree(cluster, stream);
    }
  });
});
