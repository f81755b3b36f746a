// Lets the simulations of bare Raft groups react to partial failures as a complete server does, and
// checks the result.

import { UnfitLeader } from "../../../src/jetstream/control/unfit-leader.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import type { Replicator } from "../../../src/replication/replicator.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import { checkMajority, drawPartialFailure } from "../host/partial-failure.ts";
import type { Simulation } from "../host/simulation.ts";

/** A server may still count as unfit for this long after the earlier faults of a run. */
const restMillis = 20_000;

function groupsOf(replicator: Replicator | undefined): readonly ReplicaGroup[] {
  return replicator?.names.flatMap((name) => replicator.group(name) ?? []) ?? [];
}

export function transferWhileUnfit(
  { clock, timers }: LogDeps,
  replicator: Replicator,
): UnfitLeader {
  return new UnfitLeader({
    clock,
    timers,
    replicator,
    leaderships: () =>
      groupsOf(replicator).map((group) => ({
        group,
        transfer: (to) => group.transferLeadership(to),
      })),
  });
}

/**
 * Every replicated group must commit `entryFor(name)` while a server fails partially. `servers` is
 * keyed by address.
 */
export function checkLastingFailure(
  simulation: Simulation,
  servers: ReadonlyMap<string, Replicator | undefined>,
  entryFor: (group: string) => Uint8Array,
  note: (event: string) => void,
): void {
  const { random, network, time } = simulation;
  time.advance(restMillis);
  const addresses = [...servers.keys()];
  const all = (): readonly ReplicaGroup[] =>
    [...servers.values()].flatMap(groupsOf).filter(({ members }) => members.voters.length >= 3);
  const names = [...new Set(all().map(({ name }) => name))];
  const victim = random.pick(
    addresses.filter((address) => groupsOf(servers.get(address)).some((one) => one.isLeading)),
  );
  const other = random.pick(addresses.filter((address) => address !== victim));
  const failure = drawPartialFailure(simulation, victim, other);
  note(`lasting: ${failure.description}`);
  const write = (): (() => readonly string[]) => {
    const areApplied = names.map((name) => {
      const leader = all().find((group) => group.name === name && group.isLeading);
      const index = leader?.propose(entryFor(name));
      return (): boolean => typeof index === "number" && (leader?.applied ?? 0) >= index;
    });
    return () => names.filter((_, at) => !areApplied[at]?.());
  };
  const terms = (): string => `${all().map(({ term }) => term)}`;
  const roundTripMillis = network.maxRoundTripMillis(addresses);
  for (const millis of checkMajority({ write, terms, roundTripMillis })) {
    time.advance(millis);
  }
  failure.repair();
}
