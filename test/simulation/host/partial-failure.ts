// Draws a failure that leaves a server running: a slow disk, a hung disk, or a partition from only
// one other server. Checks that the other servers route around it.

import type { Simulation } from "./simulation.ts";

/** Within this time, the cluster has routed around a partial failure. */
const rerouteMillis = 10_000;
const probeMillis = 500;
const checkedProbes = 4;
/** A write that waits for no slow disk takes less than this, and these round trips. */
const fastWriteMillis = 150;
const writeRoundTrips = 3;

export const partialFailureKinds = ["slow disk", "hung disk", "partition"] as const;
export const slowSyncMillis: readonly number[] = [200, 400, 900, 2000];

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
  const kind = random.pick(partialFailureKinds);
  if (kind === "partition") {
    network.cut(address, otherAddress);
    const repair = (): void => network.heal(address, otherAddress);
    return { description: `cut between ${address} and ${otherAddress}`, isPartition: true, repair };
  }
  if (kind === "hung disk") {
    disk.hang();
  } else {
    disk.extraSyncMillis = random.pick(slowSyncMillis);
  }
  const description = `${kind} at ${address}, +${disk.extraSyncMillis} ms`;
  return { description, isPartition: false, repair: () => disk.resume() };
}

/**
 * One of eight runs of each simulation includes a lasting failure. The seed decides, so that the
 * rest of its scenario stays the same.
 */
export function hasLastingFailure(seed: number): boolean {
  return seed % 8 === 1;
}

/** A cluster in which one server has just begun to fail partially. */
export interface ProbedCluster {
  /** Starts writes. The result lists those that have not succeeded yet. */
  readonly write: () => () => readonly string[];
  /** Changes with every election. Servers without leaders omit it. */
  readonly terms?: () => string;
  /** Counts the leaderships that the balancer has moved. */
  readonly balancerMoves?: () => number;
  /** Between the most distant servers. */
  readonly roundTripMillis: number;
}

/**
 * Checks that the healthy majority serves at its own speed soon after the failure, and that no
 * election follows. Yields the times that the caller has to let pass.
 */
export function* checkMajority({
  write,
  terms = (): string => "",
  balancerMoves = (): number => 0,
  roundTripMillis,
}: ProbedCluster): Generator<number> {
  for (let waited = 0; waited < rerouteMillis; waited += probeMillis) {
    write();
    yield probeMillis;
  }
  let settled = terms();
  for (let left = checkedProbes; left > 0; left--) {
    const unserved = write();
    yield fastWriteMillis + writeRoundTrips * roundTripMillis;
    if (unserved().length > 0) {
      throw new Error(`the healthy majority does not serve ${unserved().join(", ")}`);
    }
    yield 2 * probeMillis;
  }
  if (terms() !== settled && balancerMoves() > 0) {
    // A distant server gives its leaderships away once, regardless of the failure.
    settled = terms();
    yield rerouteMillis;
  }
  if (terms() !== settled) {
    throw new Error(`the leaders do not settle: the terms were ${settled}, and are ${terms()}`);
  }
}
