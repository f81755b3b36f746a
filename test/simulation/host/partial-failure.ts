// Draws a failure that leaves a server running: a slow disk, a hung disk, or a partition from only one other server.

import type { Simulation } from "./simulation.ts";

export interface PartialFailure {
  readonly description: string;
  readonly isPartition: boolean;
  readonly repair: () => void;
}

export function drawPartialFailure(
  simulation: Simulation,
  address: string,
  otherAddress: string,
): PartialFailure {
  const { random, network } = simulation;
  const { disk } = simulation.machine(address);
  const kind = random.pick(["slow disk", "hung disk", "partition"] as const);
  if (kind === "partition") {
    network.cut(address, otherAddress);
    const repair = (): void => network.heal(address, otherAddress);
    return { description: `cut between ${address} and ${otherAddress}`, isPartition: true, repair };
  }
  if (kind === "hung disk") {
    disk.hang();
  } else {
    disk.extraSyncMillis = random.pick([200, 400, 900, 2000]);
  }
  const description = `${kind} at ${address}, +${disk.extraSyncMillis} ms`;
  return { description, isPartition: false, repair: () => disk.resume() };
}
