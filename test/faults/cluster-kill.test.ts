// Tests a cluster whose servers fail under load, one at a time. No acknowledged message may be
// lost, duplicated or reordered. For longer runs: MIDGE_SCALE=75 MIDGE_SEED=7 bun run test
// test/faults/cluster-kill.test.ts

import { expect, test } from "bun:test";
import { scaled, seedOr } from "../support/seeds.ts";
import { ClusterWorld } from "./cluster-world.ts";

const seconds = scaled(8, 8);
const seed = seedOr(1);

test(
  "a cluster keeps acknowledged messages when servers are killed, paused or restarted",
  async () => {
    await using world = new ClusterWorld(seed);
    const report = (): string =>
      `seed ${seed}, ${world.acknowledged} acknowledged, longest gap ${world.longestGapMillis} ms\n${world.history.join("\n")}`;
    try {
      await world.play(seconds * 1000, 3);
    } finally {
      process.stdout.write(`${report()}\n`);
    }
    expect(world.faults).toEqual([]);
    expect(world.acknowledged).toBeGreaterThan(10);
  },
  (seconds + 180) * 1000,
);
