// Decides whether a replica gives a silent leader as long to return as nats-server does. An earlier
// election is optional, and would lose the messages that entry servers cannot repeat
// (docs/internals/repeated-publishes.md).

import type { ReplicaId } from "../../../replication/replica-id.ts";
import { maxGraceSeconds } from "../timing.ts";
import { graceReport } from "./receipt-reports.ts";
import type { Replica } from "./replica.ts";

/** Calls back if all entry servers could repeat what they have sent to the silent leader. */
type AskToWaive = (onAgreed: () => void) => void;

export class ElectionGrace {
  readonly #askToWaive: AskToWaive;
  readonly #replica: Replica;
  /** Counts down from the last publish that could not be repeated. */
  #secondsLeft = 0;
  #lastSequence = 0;
  #hasReportedThisSecond = false;
  /**
   * The last log index before this leader's first report. A later commit shows that a quorum has
   * the report.
   */
  #reportedAfter = -1;

  constructor(replica: Replica, askToWaive: AskToWaive) {
    this.#askToWaive = askToWaive;
    this.#replica = replica;
  }

  /** A member has fallen silent. Returns whether the group keeps its leader for now. */
  begin(silent: ReplicaId): boolean {
    const { stream, group } = this.#replica;
    const isRenewed = this.#secondsLeft > 0 && (group?.committed ?? 0) > this.#reportedAfter;
    const isNeeded = isRenewed || this.#isPermanent || stream.accountClient.isFedByHub === true;
    if (isNeeded || group?.leader !== silent) {
      return isNeeded;
    }
    const { term } = group;
    // The agreement may come during this call or later. Until then, the grace applies.
    let isWaived = false;
    this.#askToWaive(() => {
      isWaived = true;
      if (group.term === term) {
        group.withNode((node) => node.abandonSilentLeader());
      }
    });
    return !isWaived;
  }

  /**
   * Whether the configuration admits publishes that cannot be repeated, which the traffic log would
   * not show.
   */
  get #isPermanent(): boolean {
    const { config, accountClient } = this.#replica.stream;
    const rewritesMessages = config.allowCounter || config.subjectTransform !== null;
    const preventsRepeats =
      rewritesMessages || config.noAck || config.allowAtomic || config.allowBatched;
    return config.subjects.some((one) => preventsRepeats || accountClient.isImported?.(one));
  }

  /**
   * The stream has received a publish that cannot be repeated. A leader reports that at most once a
   * second.
   */
  renew(): void {
    const { group } = this.#replica;
    if (!this.#hasReportedThisSecond && group?.isLeading) {
      this.#hasReportedThisSecond = true;
      if (this.#secondsLeft <= 0) {
        this.#reportedAfter = group.log.lastIndex;
      }
      for (const peer of group.peers) {
        if (group.isUp(peer)) {
          group.sendToReplica("request", peer, graceReport);
        }
      }
    }
    this.#secondsLeft = maxGraceSeconds;
  }

  /** Call this once a second. */
  maintain(): void {
    const { lastSequence } = this.#replica.stream.store.state;
    this.#hasReportedThisSecond = false;
    if (lastSequence > this.#lastSequence) {
      this.#secondsLeft--;
      // A follower may not know all imports of the subjects, so the leader reports this grace too.
      if (this.#isPermanent) {
        this.renew();
      }
    }
    this.#lastSequence = lastSequence;
  }
}
