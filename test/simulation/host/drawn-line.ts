// Draws the network of a seeded run. With three of seven seeds, some servers are at the end of a
// long or thin line. The draw has its own generator, so it does not change the rest of the
// scenario.

import type { LineConditions } from "./simulated-line.ts";
import type { SimulatedNetwork } from "./simulated-network.ts";
import { SimulatedRandom } from "./simulated-random.ts";

export interface DrawnLine extends LineConditions {
  readonly bitsPerSecond: number;
  /** The indexes of the servers at the far end. */
  readonly distant: readonly number[];
}

export function lineOfSeed(seed: number, servers: number): DrawnLine | null {
  return [2, 3, 4].includes(seed % 7) && servers > 1 ? drawLine(seed, servers) : null;
}

/** At most half of the servers are distant. */
export function drawLine(seed: number, servers: number): DrawnLine {
  const random = new SimulatedRandom(seed ^ 0x11e5_0000);
  const first = random.below(servers);
  const length = 1 + random.below(servers >> 1);
  return {
    roundTripMillis: random.pick([10, 30, 80, 150]),
    bitsPerSecond: random.pick([2e6, 5e6, 20e6, 1e9]),
    queueMillis: random.pick([5, 20, 100]),
    distant: Array.from({ length }, (_, at) => (first + at) % servers),
  };
}

/**
 * Applies the line to the servers with these addresses, and returns a description for the history
 * of the run.
 */
export function layLine(
  network: SimulatedNetwork,
  addresses: readonly string[],
  line: DrawnLine | null,
): string {
  if (line !== null) {
    const distant = addresses.filter((_, at) => line.distant.includes(at));
    const near = addresses.filter((address) => !distant.includes(address));
    network.connectSites(near, distant, line);
  }
  return `line: ${JSON.stringify(line)}`;
}
