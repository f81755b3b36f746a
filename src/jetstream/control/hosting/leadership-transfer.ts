// Gives up the leadership of local streams in a way that clients do not notice: all servers first
// hold the stream's messages (failover/hold/), so that the leader has nothing left to do.

import { assert } from "../../../base/assert.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import type { Holding } from "../../failover/holding.ts";
import type { CarriedBatches } from "../../failover/publishes/carried-batches.ts";
import { canHandOver } from "../../failover/pulls/handover-support.ts";
import {
  handoverPollMillis,
  handoverRetryMillis,
  maxHandoverPrepareMillis,
  maxLeaderStartMillis,
  maxStopHandoverMillis,
  maxTransferMillis,
  returnedLeadershipMillis,
  unheldDrainMillis,
} from "../../failover/timing.ts";
import { nameOf } from "../../stream/stream-name.ts";
import type { RequestPauses } from "../request-pauses.ts";

/**
 * The last attempt at a handover is not abandoned, so that a slow server cannot prevent a step-down
 * or a move.
 */
const maxAttempts = 3;
/**
 * A stopping server hands one stream over this often in a row. Servers that stop together would
 * pass it back and forth.
 */
const maxStopTransfers = 2;

/**
 * One attempt. It has `failed` if this server still leads `maxTransferMillis` after the stream
 * became quiet.
 */
interface Handover {
  readonly term: number;
  readonly attempt: number;
  stage: "preparing" | "quiet" | "failed";
  onQuiet: () => void;
  /** An optional handover is not retried after it is abandoned. */
  isOptional: boolean;
}

export interface LeadershipTransferDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly holding: Holding;
  readonly pauses: RequestPauses;
  readonly batches: CarriedBatches;
}

export class LeadershipTransfer {
  readonly #deps: LeadershipTransferDeps;
  readonly #keptUntil: WeakMap<object, number> = new WeakMap();
  readonly #handovers: WeakMap<AccountStream, Handover> = new WeakMap();
  /** This server is about to stop, so it abandons no handover. */
  #isLeaving = false;

  constructor(deps: LeadershipTransferDeps) {
    this.#deps = deps;
  }

  /** Prefers `to`. Returns false if no other member can lead. */
  begin(replica: LocalReplica, to?: ReplicaId, isOptional = false): boolean {
    const { group } = replica.replicated;
    const transferee = to !== undefined && group?.canTransferLeadership(to) ? to : undefined;
    if (replica.local.stream === null || !group?.canTransferLeadership(transferee)) {
      return false;
    }
    const act = (): boolean => group.transferLeadership(transferee) || group.transferLeadership();
    this.whenQuiet(replica, act, isOptional);
    return true;
  }

  /**
   * Like `begin`, for a transfer that no operator expects. It is left out if a client could notice
   * it.
   */
  beginBalancing(replica: LocalReplica, to: ReplicaId): boolean {
    const isHidden = this.#deps.holding.hidesHandovers(replica.local.access.account);
    return (
      isHidden &&
      replica.replicated.group?.canTransferLeadership(to) === true &&
      canHandOver(replica.replicated.group) &&
      this.begin(replica, to, true)
    );
  }

  /**
   * Like `begin`, but at most once per `returnedLeadershipMillis`, for a caller that asks
   * repeatedly while this server is a poor leader.
   */
  beginUnlessRecent(replica: LocalReplica): void {
    const { replicated } = replica;
    const now = this.#deps.clock.monotonicMillis();
    if (
      replicated.isLeading &&
      now >= (this.#keptUntil.get(replicated) ?? 0) &&
      this.begin(replica)
    ) {
      this.#keptUntil.set(replicated, now + returnedLeadershipMillis);
    }
  }

  /**
   * Calls `onQuiet` when the stream has finished its API requests and gets no more messages, or at
   * once if that is so already. It replaces an earlier callback that still waits. The stream
   * resumes if this server still leads it `maxTransferMillis` later.
   */
  whenQuiet(replica: LocalReplica, onQuiet: () => void, isOptional = false): void {
    const term = replica.replicated.group?.term ?? 0;
    const running = this.#handovers.get(replica.local);
    if (running?.term !== term) {
      const handover: Handover = { term, attempt: 1, stage: "preparing", onQuiet, isOptional };
      this.#handovers.set(replica.local, handover);
      this.#prepare(replica, handover);
    } else if (running.stage === "quiet") {
      onQuiet();
    } else if (!isOptional) {
      Object.assign(running, { onQuiet, isOptional });
    }
  }

  #isCurrent({ local, replicated }: LocalReplica, handover: Handover): boolean {
    return this.#handovers.get(local) === handover && replicated.group?.term === handover.term;
  }

  #prepare(replica: LocalReplica, handover: Handover): void {
    const { stream, group } = replica.replicated;
    const isCurrent = (): boolean => this.#isCurrent(replica, handover);
    const hold = (): void => {
      const millis = maxHandoverPrepareMillis + 8 * (group?.paths.maxDelayMillis ?? 0);
      const onLate = (): void => this.#abandon(replica, handover);
      this.#deps.timers.after(millis, onLate);
      const handOver = (): unknown =>
        isCurrent() &&
        replica.local.leaderConsumers?.handOver(() => this.#proceed(replica, handover));
      this.#quieten(replica.local, handOver, isCurrent, onLate);
    };
    const isWanted = (): boolean => isCurrent() && stream.ingest.isListening;
    const isStarting = (): unknown => isCurrent() && group?.isLeading && !isWanted();
    const location = { account: stream.account, stream: stream.name };
    this.#while(isStarting, maxLeaderStartMillis, () =>
      isWanted() ? this.#deps.pauses.pause(location, isWanted, hold) : isCurrent() && hold(),
    );
  }

  #quieten(
    local: AccountStream,
    onQuiet: () => void,
    isCurrent = (): boolean => true,
    onLate?: () => void,
  ): void {
    const { stream } = local;
    if (stream === null) {
      onQuiet();
      return;
    }
    this.#deps.holding.handOver(nameOf(stream), (outcome) => {
      if (outcome === "unsupported") {
        stream.ingest.listenHere(stream.accountClient);
        this.#deps.timers.after(unheldDrainMillis, onQuiet);
        return;
      }
      if (outcome === "late") {
        onLate?.();
      }
      stream.publishing.waiting.whenEmpty(() => {
        if (isCurrent()) {
          onQuiet();
        }
      });
    });
  }

  #proceed(replica: LocalReplica, handover: Handover): void {
    const { stream, group } = replica.replicated;
    const isCurrent = (): boolean => this.#isCurrent(replica, handover);
    // Raft counts its timeout in ticks, which a busy server skips. Until then, the stream would
    // refuse the held messages.
    const isRefusing = (): boolean =>
      isCurrent() && group?.refusal === "transferring" && stream.ingest.isListening;
    const fail = (): void => {
      handover.stage = "failed";
      this.#while(isRefusing, Infinity, () => {
        if (isCurrent()) {
          this.#resume(replica.local);
        }
      });
    };
    if (isCurrent()) {
      assert(handover.stage === "preparing", "a stream becomes quiet once in a handover");
      handover.stage = "quiet";
      this.#deps.batches.carry(stream, group?.peers);
      handover.onQuiet();
      this.#deps.timers.after(maxTransferMillis + 4 * (group?.paths.maxDelayMillis ?? 0), fail);
    }
  }

  /**
   * Lets this server serve the held messages before their clients time out, and tries again later.
   */
  #abandon(replica: LocalReplica, handover: Handover): void {
    const { group } = replica.replicated;
    // In a partial partition, a server whose gateway ends beyond the cut cannot confirm in a later
    // attempt either.
    const isPartitioned = !handover.isOptional && group?.paths.missesServers(group.id) === true;
    const mustFinish = this.#isLeaving || isPartitioned || handover.attempt === maxAttempts;
    if (mustFinish || handover.stage !== "preparing" || !this.#isCurrent(replica, handover)) {
      return;
    }
    this.#resume(replica.local);
    if (!handover.isOptional) {
      const next = { ...handover, attempt: handover.attempt + 1 };
      this.#handovers.set(replica.local, next);
      this.#deps.timers.after(handoverRetryMillis, () => this.#prepare(replica, next));
    }
  }

  #resume(local: AccountStream): void {
    const { stream } = local;
    this.#handovers.delete(local);
    local.leaderConsumers?.resume();
    if (stream?.ingest.isListening) {
      stream.ingest.advertise(stream.accountClient);
      this.#deps.holding.resume(nameOf(stream));
    }
  }

  /**
   * For a server that stops. Resolves when other servers lead all groups that can have another
   * leader and `isBusy` is false, or after a timeout. A step-down or the creation of a stream may
   * elect this server meanwhile.
   */
  all(
    replicas: () => Iterable<LocalReplica>,
    meta: ReplicaGroup | null,
    isBusy: () => boolean = () => false,
  ): Promise<void> {
    this.#isLeaving = true;
    const attempts: Map<AccountStream, number> = new Map();
    const isLeaving = (replica: LocalReplica): boolean => {
      const { local, replicated } = replica;
      const count = attempts.get(local) ?? 0;
      const isRunning = count > 0 && this.#handovers.get(local)?.term === replicated.group?.term;
      const hasBegun = !isRunning && count < maxStopTransfers && this.begin(replica);
      if (hasBegun) {
        attempts.set(local, count + 1);
      }
      return isRunning || hasBegun;
    };
    // If a transferee stopped during its campaign, its voters would wait for an election timeout.
    const isAwaited = (replica: LocalReplica): boolean => {
      const { group } = replica.replicated;
      return group?.isLeading ? isLeaving(replica) : group?.isTakingOver === true;
    };
    const { holding } = this.#deps;
    const leavingMeta = meta?.transferLeadership() ? meta : null;
    const isWaiting = (): boolean =>
      [...replicas()].filter(isAwaited).length > 0 ||
      leavingMeta?.isLeading === true ||
      (attempts.size > 0 && (holding.heldBytes > 0 || !holding.orphanedPulls.isEmpty)) ||
      isBusy();
    return new Promise((resolve) => this.#while(isWaiting, maxStopHandoverMillis, resolve));
  }

  /**
   * For the streams that stop with this server. Resolves when the other servers hold their
   * messages, or after a timeout.
   */
  holdAll(streams: Iterable<AccountStream>): Promise<void> {
    const isListening = ({ stream }: AccountStream): unknown => stream?.ingest.isListening;
    const running: Set<AccountStream> = new Set();
    for (const local of streams) {
      if (isListening(local) && this.#deps.holding.hidesHandovers(local.access.account)) {
        running.add(local);
        const onDone = (): unknown => running.delete(local);
        this.#quieten(local, () =>
          local.isReplicated ? onDone() : local.consumerSet.running.expirePulls(onDone),
        );
      }
    }
    const isWaiting = (): boolean => running.values().some(isListening);
    return new Promise((resolve) => this.#while(isWaiting, maxStopHandoverMillis, resolve));
  }

  #while(isWaiting: () => unknown, maxMillis: number, onDone: () => void): void {
    const again = (): void => this.#while(isWaiting, maxMillis - handoverPollMillis, onDone);
    if (isWaiting() && maxMillis > 0) {
      this.#deps.timers.after(handoverPollMillis, again);
    } else {
      onDone();
    }
  }
}
