// Runs every simulated probe with and without its keys.

import { expect, test } from "bun:test";
import { ConfiguredServers } from "../../../simulation/cluster/configured-servers.ts";
import { clientProbes } from "./client-probes.ts";
import { jetStreamProbes } from "./jetstream-probes.ts";
import { linkProbes } from "./link-probes.ts";
import { type Observe, withKeys, withoutKeys } from "./probe.ts";
import { resolverProbes } from "./resolver-probes.ts";

/** If the server rejects the configuration, the error is the observation. */
async function observed(config: string, observe: Observe): Promise<string> {
  const servers = new ConfiguredServers();
  try {
    servers.start(0, config);
  } catch (failure) {
    return `REJECTED ${failure}`;
  }
  await servers.run(1);
  return observe(servers);
}

test.each(
  [...clientProbes, ...linkProbes, ...jetStreamProbes, ...resolverProbes].map(
    (probe) => [probe.keys, probe] as const,
  ),
)("%s has an effect", async (_keys, { config, observe, effect }) => {
  const observation = await observed(withKeys(config), observe);
  expect(observation).toMatch(effect);
  expect(observation).not.toStartWith("REJECTED ConfigError");
  const control = await observed(withoutKeys(config), observe);
  expect(control).not.toMatch(effect);
  expect(control).not.toStartWith("REJECTED ConfigError");
});
