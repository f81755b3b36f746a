// Transfers the leadership of local replicas to other servers without dropping the publishes that are on their way.

import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import type { PublishHandover } from "./publish-handover.ts";

/** The time allowed for publishes that other servers forwarded before they learned that this server is no longer interested. */
const drainMillis = 60;
/** A transfer that has not completed after this long has failed. */
const transferMillis = 1500;
const pollMillis = 20;
/** The time for the next leader to start its consumers. Only then does this server end the pull requests of short-lived ones. */
const heldRequestsMillis = 250;
/** If the leadership returns to this server, it is kept this long, because the other servers may be no better placed. */
const keepMillis = 30_000;

export class LeadershipTransfer {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #keptUntil: WeakMap<object, number> = new WeakMap();

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** Prefers `to`. Returns false if no other member can lead. */
  begin(replica: LocalReplica, to?: ReplicaId): boolean {
    const {
      replicated,
      local: { stream },
    } = replica;
    const { group } = replicated;
    const transferee = to !== undefined && group?.canTransferLeadership(to) ? to : undefined;
    if (group === null || stream === null || !group.canTransferLeadership(transferee)) {
      return false;
    }
    stream.ingest.listenHere(stream.accountClient);
    this.#transfer(replica, transferee, () => undefined);
    return true;
  }

  #transfer({ replicated }: LocalReplica, to: ReplicaId | undefined, onFailed: () => void): void {
    const { group, stream } = replicated;
    this.#timers.after(drainMillis, () => group?.transferLeadership(to));
    this.#timers.after(transferMillis, () => {
      if (replicated.isLeading) {
        onFailed();
        // No member took over, so the subjects are advertised again.
        stream.ingest.listenTo(stream.accountClient, []);
        stream.ingest.listenTo(stream.accountClient, stream.config.subjects);
      }
    });
  }

  /**
   * Like `begin`, for a transfer that no client expects. The transferee takes over the publishes first, and waiting pull requests
   * end as if they had expired.
   */
  beginBalancing(replica: LocalReplica, to: ReplicaId, handover: PublishHandover): boolean {
    const { group } = replica.replicated;
    if (group === null || !group.canTransferLeadership(to)) {
      return false;
    }
    const { term } = group;
    handover.begin(replica, to, () => {
      const consumers = replica.local.consumerSet;
      this.#transfer(replica, to, () => handover.cancel(to, term));
      consumers.isBeingBalanced = true;
      this.#timers.after(transferMillis, () => {
        consumers.isBeingBalanced = false;
      });
    });
    return true;
  }

  /** Like `begin`, but at most once per `keepMillis`, for a caller that asks repeatedly while this server is a poor leader. */
  beginUnlessRecent(replica: LocalReplica): void {
    const { replicated } = replica;
    const now = this.#clock.monotonicMillis();
    if (
      replicated.isLeading &&
      now >= (this.#keptUntil.get(replicated) ?? 0) &&
      this.begin(replica)
    ) {
      this.#keptUntil.set(replicated, now + keepMillis);
    }
  }

  /** Resolves when other servers lead all of these groups, or after a timeout. */
  async all(replicas: Iterable<LocalReplica>, meta: ReplicaGroup | null): Promise<void> {
    const leaving = [...replicas].filter((one) => this.begin(one));
    const groups = leaving.map((one) => one.replicated.group);
    const holdsRequests = leaving.some(({ local }) => local.consumerSet.holdsPullRequests);
    if (meta?.transferLeadership()) {
      groups.push(meta);
    }
    const isAnyLeft = (): boolean => groups.some((group) => group?.isLeading);
    for (let waited = 0; isAnyLeft() && waited < transferMillis; waited += pollMillis) {
      await new Promise<void>((resolve) => this.#timers.after(pollMillis, resolve));
    }
    if (holdsRequests) {
      await new Promise<void>((resolve) => this.#timers.after(heldRequestsMillis, resolve));
    }
  }
}
