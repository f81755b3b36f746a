// A cluster of each earlier release is upgraded one server at a time while clients publish and
// consume. The old servers come from the executable that MIDGE_PREVIOUS names, or else from the git
// history.

import { describe, expect, test } from "bun:test";
import {
  openPreviousRelease,
  previousReleaseProblem,
  previousReleases,
} from "../support/previous-release.ts";
import { ClusterWorld } from "./cluster-world.ts";

describe.each([...previousReleases])("release %s", (release) => {
  const problem = previousReleaseProblem(release);
  if (problem !== null) {
    process.stdout.write(`A rolling upgrade test is skipped: ${problem}.\n`);
  }

  test.skipIf(problem !== null)(
    "a rolling upgrade under load loses no acknowledged message",
    async () => {
      using previous = await openPreviousRelease(release);
      await using world = new ClusterWorld(1);
      try {
        await world.upgradeFrom(previous.command, 2);
      } finally {
        process.stdout.write(`${world.acknowledged} acknowledged\n${world.history.join("\n")}\n`);
      }
      expect(world.faults).toEqual([]);
      expect(world.acknowledged).toBeGreaterThan(10);
    },
    300_000,
  );

  test.skipIf(problem !== null || process.env["MIDGE_ROLL_BACK"] === undefined)(
    "servers that are rolled back one at a time catch up from snapshots and lose no acknowledged message",
    async () => {
      using previous = await openPreviousRelease(release);
      await using world = new ClusterWorld(1);
      try {
        await world.rollBackTo(previous.command, 2);
      } finally {
        process.stdout.write(`${world.acknowledged} acknowledged\n${world.history.join("\n")}\n`);
      }
      expect(world.faults).toEqual([]);
      expect(world.acknowledged).toBeGreaterThan(10);
    },
    300_000,
  );
});
