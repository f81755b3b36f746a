// The generated API scripts of test/simulation/api give the same replies, stream state and /jsz on
// Midge and on nats-server.

import { describe, test } from "bun:test";
import { BunTimers } from "../../src/host/bun-clock.ts";
import { BunNetwork } from "../../src/host/network/bun-network.ts";
import { type ApiScript, ScriptGenerator } from "../simulation/api/api-script.ts";
import { accountConfig } from "../simulation/api/script-account.ts";
import {
  firstDifference,
  type Recorded,
  ScriptPlayer,
  withoutStreamPositions,
} from "../simulation/api/script-player.ts";
import { SimulatedClient } from "../simulation/host/simulated-client.ts";
import { seeds } from "../support/seeds.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

async function transcriptOf(
  command: readonly string[],
  { limits, steps }: ApiScript,
): Promise<Recorded[]> {
  const config = `jetstream { store_dir: js, max_mem: 1G, max_file: 1G }\n${accountConfig(limits, 1)}`;
  await using server = await ServerProcess.start({ command, config, monitoring: true });
  const timers = new BunTimers();
  const address = { host: "127.0.0.1", port: server.port };
  const client = new SimulatedClient("script", {
    network: new BunNetwork(),
    timers,
    server: address,
  });
  const player = new ScriptPlayer({
    clients: [client],
    replicas: 1,
    timers,
    settleMillis: 25,
    jsz: async (query) => [await server.page(`/jsz?${query}`)],
  });
  try {
    await player.ready();
    return [...(await player.play(steps)), await player.finalState()];
  } finally {
    client.close();
  }
}

/** Removes the differences that docs/compatibility.md lists. */
function withoutListedDifferences(transcript: readonly Recorded[]): Recorded[] {
  // nats-server reports sequence 0 as deleted in a file stream that never had a message.
  const text = JSON.stringify(transcript).replaceAll(',"num_deleted":1,"deleted":[0]', "");
  return JSON.parse(text, (key, value) => {
    // In nats-server, a publish that no consumer is interested in sets the time of the last
    // message.
    if (key === "last_ts") {
      return undefined;
    }
    return value?.delivered === undefined ? value : withoutStreamPositions(value);
  });
}

describe.skipIf(!hasReference)(`generated API scripts${skipNote}`, () => {
  test.each(seeds(10))(
    "seed %i",
    async (seed) => {
      const script = new ScriptGenerator(seed, true).script(70);
      const [ours, theirs] = await Promise.all([
        transcriptOf(serverCommand(), script),
        transcriptOf(referenceCommand, script),
      ]);
      const difference = firstDifference(
        withoutListedDifferences(ours),
        withoutListedDifferences(theirs),
      );
      if (difference !== null) {
        throw new Error(`${JSON.stringify(script.limits)}\n${difference}\n(Midge != nats-server)`);
      }
    },
    60_000,
  );
});
