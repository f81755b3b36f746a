// Runs one seed of the MQTT simulation. `bun test/simulation/long.ts --only mqtt` runs more.

import { expect, test } from "bun:test";
import { MqttRun } from "./mqtt-run.ts";

test.each([1])("acknowledged messages survive the faults of seed %d", async (seed) => {
  await expect(new MqttRun(seed).play()).resolves.toBeUndefined();
});
