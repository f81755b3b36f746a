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
import { allTopics, latin1Topic, MqttLoad } from "./mqtt-load.ts";

/** Returns null for a release before 1.6.0. */
function mqttLoadFor(command: readonly string[], isRollBack: boolean): MqttLoad | null {
  const output = Bun.spawnSync([...command, "--version"]).stdout.toString();
  const [version = "0.0.0"] = /\b1\.\d+\.\d+/.exec(output) ?? [];
  // Release 1.7 itself loses messages with Latin-1 topics. An upgrade must recover them for the
  // absent session.
  const intact = allTopics.filter((one) => one !== latin1Topic || !version.startsWith("1.7."));
  return Bun.semver.satisfies(version, ">=1.6.0")
    ? new MqttLoad({ present: intact, absent: isRollBack ? intact : allTopics })
    : null;
}

describe.each([...previousReleases])("release %s", (release) => {
  const problem = previousReleaseProblem(release);
  if (problem !== null) {
    process.stdout.write(`A rolling upgrade test is skipped: ${problem}.\n`);
  }

  test.skipIf(problem !== null)(
    "a rolling upgrade under load loses no acknowledged message",
    async () => {
      using previous = await openPreviousRelease(release);
      using mqtt = mqttLoadFor(previous.command, false);
      await using world = new ClusterWorld(1, mqtt);
      try {
        await world.upgradeFrom(previous.command, 2);
      } finally {
        process.stdout.write(
          `${world.acknowledged} acknowledged, and ${mqtt?.acknowledged.size ?? 0} in MQTT\n${world.history.join("\n")}\n`,
        );
      }
      expect(world.faults).toEqual([]);
      expect(world.acknowledged).toBeGreaterThan(10);
    },
    300_000,
  );

  test.skipIf(problem !== null || process.env["MIDGE_ROLL_BACK"] === undefined)(
    "servers that are rolled back one at a time catch up and lose no acknowledged message",
    async () => {
      using previous = await openPreviousRelease(release);
      using mqtt = mqttLoadFor(previous.command, true);
      await using world = new ClusterWorld(1, mqtt);
      try {
        await world.rollBackTo(previous.command, 2, mqtt !== null);
      } finally {
        process.stdout.write(
          `${world.acknowledged} acknowledged, and ${mqtt?.acknowledged.size ?? 0} in MQTT\n${world.history.join("\n")}\n`,
        );
      }
      expect(world.faults).toEqual([]);
      expect(world.acknowledged).toBeGreaterThan(10);
    },
    300_000,
  );
});
