// Gives up the leaderships of a server while it is unfit (replication/fitness.ts), including that
// of the meta group. A stream is handed over as in any planned change. If a stalled disk keeps that
// from finishing, the leader resigns, which clients see as a crash.

import { backoffMillis } from "../../base/backoff.ts";
import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";

/** The interval between passes while handovers are running, and otherwise. */
const busyPassMillis = 50;
const idlePassMillis = 500;
const maxHandoversPerPass = 64;
/**
 * A leader resigns once committed entries have waited this long for its stalled disk during a
 * handover.
 */
const maxBlockedMillis = 500;
/**
 * A handover that has failed, or whose leadership has come back, is repeated after this long. The
 * time doubles unless the disk is stalled.
 */
const minRetryMillis = 2500;
const maxRetryMillis = 300_000;

interface Attempt {
  readonly sinceMillis: number;
  readonly retries: number;
  /** When no committed entry was last seen to wait for the disk. */
  unblockedMillis: number;
}

export interface Leadership {
  readonly group: ReplicaGroup;
  readonly transfer: (to: ReplicaId) => void;
}

export interface UnfitLeaderDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly replicator: Pick<Replicator, "fitness" | "peer">;
  readonly leaderships: () => Iterable<Leadership>;
}

export class UnfitLeader implements Disposable {
  readonly #deps: UnfitLeaderDeps;
  #attempts: WeakMap<ReplicaGroup, Attempt> = new WeakMap();
  readonly #timer = new Timer();
  #handoversLeft = 0;

  constructor(deps: UnfitLeaderDeps) {
    this.#deps = deps;
    deps.replicator.fitness.onChanged = (): void => this.#schedule(0);
  }

  [Symbol.dispose](): void {
    this.#deps.replicator.fitness.onChanged = (): void => undefined;
    this.#timer.stop();
  }

  #schedule(millis: number): void {
    this.#timer.start(this.#deps.timers, millis, () => this.#pass());
  }

  #pass(): void {
    const { fitness, peer } = this.#deps.replicator;
    this.#handoversLeft = maxHandoversPerPass;
    let isBusy = false;
    for (const leadership of this.#deps.leaderships()) {
      isBusy = this.#leave(leadership) || isBusy;
    }
    if (fitness.handicapOf(peer) > 0) {
      this.#schedule(isBusy ? busyPassMillis : idlePassMillis);
    } else {
      this.#attempts = new WeakMap();
    }
  }

  /** Returns whether this server still has to give up the group's leadership. */
  #leave({ group, transfer }: Leadership): boolean {
    const { fitness, peer } = this.#deps.replicator;
    const now = this.#deps.clock.monotonicMillis();
    const to = successorOf(group);
    setBypass(group, to !== null && fitness.diskOf(peer) !== "ok");
    if (to === null) {
      return false;
    }
    const isStalled = fitness.diskOf(peer) === "stalled";
    const last = this.#attempts.get(group);
    const retryMillis = backoffMillis(minRetryMillis, maxRetryMillis, last?.retries ?? 0);
    if (
      last === undefined ||
      now - last.sinceMillis >= (isStalled ? minRetryMillis : retryMillis)
    ) {
      if (this.#handoversLeft-- > 0) {
        const retries = last ? last.retries + 1 : 0;
        this.#attempts.set(group, { sinceMillis: now, retries, unblockedMillis: now });
        transfer(to);
      }
    } else if (!isStalled || group.applied === group.committed || group.hasUnapplied) {
      last.unblockedMillis = now;
    } else if (now - last.unblockedMillis >= maxBlockedMillis) {
      group.withNode((node) => node.resign(to));
    }
    return true;
  }
}

function setBypass(group: ReplicaGroup, bypassesDisk: boolean): void {
  const { followers } = group;
  if (followers !== null && followers.bypassesDisk !== bypassesDisk) {
    followers.bypassesDisk = bypassesDisk;
    group.wantFlush();
  }
}

/**
 * The voter that would be a better leader. Leaving a bad disk helps only if better ones form a
 * quorum.
 */
function successorOf(group: ReplicaGroup): ReplicaId | null {
  const { paths, members, followers } = group;
  const own = paths.handicapOf(group.id);
  const better = members.voters.filter(
    (id) => group.canTransferLeadership(id) && paths.handicapOf(id) < own,
  );
  const needed = paths.hasUnfitDisk(group.id) && !paths.missesServers(group.id) ? group.quorum : 1;
  const best = followers?.transfereeOf();
  return best !== undefined && better.length >= needed && followers?.stalledTicksOf(best) === 0
    ? best
    : null;
}
