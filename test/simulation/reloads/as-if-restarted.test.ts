// Servers that went from A to B to C by reloads must behave, at each step, like servers that
// started with that value. every-setting.test.ts checks that the list of settings is complete.

import { expect, test } from "bun:test";
import { files, type Setting, settings } from "./reload-settings.ts";
import { type Observation, ReloadWorld } from "./reload-world.ts";

async function observe(world: ReloadWorld, { appliesWithinMillis }: Setting): Promise<Observation> {
  await world.settle(appliesWithinMillis);
  const unforced = appliesWithinMillis === undefined ? null : await world.observeLinks();
  return { unforced, ...(await world.observeAfterReconnect()) };
}

test.each(settings.map((setting) => [setting.name, setting] as const))(
  "%s",
  async (_, setting) => {
    const { scene, values } = setting;
    const [a = "", b = "", c = a] = values;
    const reloaded = new ReloadWorld(scene, a, files);
    const started = new Map([[a, await observe(reloaded, setting)]]);
    for (const [former, value] of [
      [a, b],
      [b, c],
    ] as const) {
      const expected =
        started.get(value) ?? (await observe(new ReloadWorld(scene, value, files), setting));
      started.set(value, expected);
      // Otherwise the comparison would also pass if the reload did nothing.
      expect(expected, "the scene must show the difference").not.toEqual(started.get(former) ?? {});
      await reloaded.reload(value);
      expect(await observe(reloaded, setting), `after the reload to '${value}'`).toEqual(expected);
    }
  },
  60_000,
);
