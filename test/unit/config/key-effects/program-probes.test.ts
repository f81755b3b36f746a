// Runs every probe of the real program with and without its keys.

import { expect, test } from "bun:test";
import { withKeys, withoutKeys } from "./probe.ts";
import { programProbes } from "./program-probes.ts";

test.each(programProbes.map((probe) => [probe.keys, probe] as const))(
  "%s has an effect",
  async (_keys, { config, observe, effect }) => {
    const [observation, control] = await Promise.all([
      observe(withKeys(config)),
      observe(withoutKeys(config)),
    ]);
    expect(observation).toMatch(effect);
    expect(control).not.toMatch(effect);
  },
  60_000,
);
