// A cluster of the previous release, with a gateway and a leaf node, is upgraded one server at a
// time while clients publish and consume. The old servers come from the executable that
// MIDGE_PREVIOUS names, or else from the git history.

import { expect, test } from "bun:test";
import {
  openPreviousRelease,
  previousRelease,
  previousReleaseProblem,
} from "../support/previous-release.ts";
import { serverCommand } from "../support/server-process.ts";
import { ClusterWorld } from "./cluster-world.ts";
import { MqttLoad } from "./mqtt-load.ts";
import { RemoteServers } from "./remote-servers.ts";

const problem: string | null = previousReleaseProblem(previousRelease);
if (problem !== null) {
  process.stdout.write(`The rolling upgrade tests are skipped: ${problem}.\n`);
}

async function expectNoLoss(from: readonly string[], to: readonly string[]): Promise<void> {
  using mqtt = new MqttLoad();
  await using remotes = new RemoteServers();
  await using world = new ClusterWorld(1, mqtt, remotes);
  try {
    await world.upgrade(from, to, 2);
  } finally {
    process.stdout.write(
      `${world.acknowledged} acknowledged, and ${mqtt.acknowledged.size} in MQTT\n${world.history.join("\n")}\n`,
    );
  }
  expect(world.faults).toEqual([]);
  expect(world.acknowledged).toBeGreaterThan(10);
}

test.skipIf(problem !== null)(
  "a rolling upgrade under load loses no acknowledged message",
  async () => {
    using previous = await openPreviousRelease(previousRelease);
    await expectNoLoss(previous.command, serverCommand());
  },
  600_000,
);

test.skipIf(problem !== null || process.env["MIDGE_ROLL_BACK"] === undefined)(
  "servers that are rolled back one at a time catch up and lose no acknowledged message",
  async () => {
    using previous = await openPreviousRelease(previousRelease);
    await expectNoLoss(serverCommand(), previous.command);
  },
  600_000,
);
