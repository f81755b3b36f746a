// Cuts the network between two servers that have no JetStream, and so neither disks nor leaders.
// Checks that all clients that do not depend on that link still reach each other.

import { checkMajority } from "../host/partial-failure.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import type { Simulation } from "../host/simulation.ts";
import { ip } from "./configured-servers.ts";

export const probeSubject = "probe";
/** Enough for a subscription to reach every server. */
const subscribeMillis = 2000;

/** The servers that a message from one server to another may pass through. */
export type Relays = (from: number, to: number) => readonly number[];

/** `clients` has one client for each of at least two servers, by the server's index. */
export async function partitionLastingly(
  { random, network, time }: Simulation,
  clients: ReadonlyMap<number, SimulatedClient>,
  relays: Relays,
): Promise<void> {
  const servers = [...clients.keys()];
  const one = random.pick(servers);
  const other = random.pick(servers.filter((at) => at !== one));
  const needsCutLink = (from: number, to: number): boolean =>
    from !== to && [one, other].every((end) => [from, to, ...relays(from, to)].includes(end));
  const received = new Set<string>();
  using subscriptions = new DisposableStack();
  for (const [at, client] of clients) {
    subscriptions.use(
      client.subscribe(probeSubject, ({ body }) => received.add(`${body} to ${at}`)),
    );
  }
  await time.run(subscribeMillis);
  network.cut(ip(one), ip(other));
  let round = 0;
  const write = (): (() => readonly string[]) => {
    round++;
    const expected = [...clients].flatMap(([from, client]) => {
      const body = `probe ${round} (${one} is cut from ${other}) from ${from}`;
      client.publish(probeSubject, body);
      return servers.filter((to) => !needsCutLink(from, to)).map((to) => `${body} to ${to}`);
    });
    return () => expected.filter((delivery) => !received.has(delivery));
  };
  const roundTripMillis = network.maxRoundTripMillis(servers.map(ip));
  for (const millis of checkMajority({ write, roundTripMillis })) {
    await time.run(millis);
  }
  network.heal(ip(one), ip(other));
}
