// Plays the sequences of test/support/sequences on simulated servers.

import { Connection } from "../../support/sequences/connection.ts";
import {
  type Deploy,
  failuresOf,
  playBoth,
  scriptOf,
  variantOf,
} from "../../support/sequences/sequence-run.ts";
import { ConfiguredServers, ip, monitorPort } from "../cluster/configured-servers.ts";

function configOf(index: number, size: number): string {
  const routes = Array.from({ length: size }, (_, other) => `"nats://${ip(other)}:6222"`);
  return `http: ${monitorPort}\nserver_tags: [s${index}]\njetstream { store_dir: /data }
    ${size > 1 ? `cluster { name: c, port: 6222, routes: [${routes}] }` : ""}`;
}

export function simulatedServers(seed: number): Deploy {
  return async (size, use) => {
    const servers = new ConfiguredServers(seed);
    const { simulation } = servers;
    const host = simulation.machine("10.0.1.2").begin();
    const isHealthy = (index: number): Promise<boolean> =>
      servers.fetchJson(index, "/healthz").then(
        ({ status }) => status === "ok",
        () => false,
      );
    let isOver = false;
    const played = use({
      host,
      address: (index) => ({ host: ip(index), port: 4222 }),
      start: async (indexes) => {
        for (const index of indexes) {
          servers.start(index, configOf(index, size));
        }
        for (const index of indexes) {
          await new Connection(host).until(`s${index} is healthy`, () => isHealthy(index));
        }
      },
      stop: async (index, how) => {
        if (how === "gracefully") {
          await servers.at(index).stop();
        }
        servers.kill(index);
      },
      wipe: (index) => simulation.machine(ip(index)).disk.removeDirectory("/data"),
    });
    const end = (): void => {
      isOver = true;
    };
    played.then(end, end);
    await simulation.time.until(() => isOver);
    await played;
  };
}

/** Throws if the seed's sequence fails. */
export async function runSequence(seed: number): Promise<void> {
  const variant = variantOf(seed);
  const [player] = await playBoth(simulatedServers(seed), [scriptOf(seed, variant)], variant);
  if (player !== undefined && failuresOf(player).length > 0) {
    throw new Error(`seed ${seed} failed (${variant.name}):\n${player.history.join("\n")}`);
  }
}
