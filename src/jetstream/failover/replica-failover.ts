// The part of failover that each replica of a stream owns (docs/internals/repeated-publishes.md).
// As a follower it collects receipts and decides how long to wait for a silent leader. As a new
// leader it has the entry servers hold, and as a former one it sends late replies.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import type { Message } from "../../replication/replicated-state.ts";
import type { AbandonedWork } from "../replica/log/abandoned-work.ts";
import { termBefore } from "./previous-term.ts";
import { ElectionGrace } from "./publishes/election-grace.ts";
import { LateReplies } from "./publishes/late-replies.ts";
import { ReceiptReports } from "./publishes/receipt-reports.ts";
import type { Receipts } from "./publishes/receipts.ts";
import type { UncommittedPublish } from "./publishes/repeated-publish.ts";
import type { Replica } from "./publishes/replica.ts";
import { uncommittedPublishes } from "./publishes/uncommitted-publishes.ts";

/** The requests that a replica sends to the entry servers of its stream. */
export interface EntryServers {
  /** Calls back only if all of them could repeat what they have sent to the silent leader. */
  suspectLeader(onAgreed: () => void): void;
  /**
   * Calls back when they hold, or at the time limit. With `wasReplaced`, this replica has served
   * before another leader.
   */
  takeOver(wasReplaced: boolean, onHeld: () => void): void;
}

const noEntryServers: EntryServers = {
  suspectLeader: (onAgreed) => onAgreed(),
  takeOver: (_, onHeld) => onHeld(),
};

export class ReplicaFailover {
  readonly electionGrace: ElectionGrace;
  readonly receipts: Receipts;
  /** Set by `Holding.attach`. */
  entryServers: EntryServers = noEntryServers;
  /**
   * Whether the log shows that no other server has led the stream since this one last served it.
   */
  isReelected = false;
  /**
   * The publishes of this server's clients that the successor may lack. Set only while `stepDown`
   * stops the stream.
   */
  uncommitted: Iterable<UncommittedPublish> | null = null;
  readonly #replica: Replica;
  readonly #lateReplies: LateReplies = new LateReplies();
  readonly #reports: ReceiptReports = new ReceiptReports();
  /** The term in which this replica last served clients. */
  #servedTerm: number | null = null;

  constructor(replica: Replica) {
    this.#replica = replica;
    this.receipts = this.#reports.receipts;
    this.electionGrace = new ElectionGrace(replica, (onAgreed) =>
      this.entryServers.suspectLeader(onAgreed),
    );
    this.receipts.onUnrepeatable = (): void => this.electionGrace.renew();
  }

  // --- in any role

  /** Call this once a second. */
  maintain(): void {
    const { stream } = this.#replica;
    this.#lateReplies.maintain();
    if (stream.failure === null) {
      this.#sampleSequence();
      this.receipts.expire(stream.clock.monotonicMillis());
      this.electionGrace.maintain();
    }
  }

  /** Call this after the replica has applied the log up to `index`. */
  applied(index: number): void {
    this.#sampleSequence();
    this.#lateReplies.applied(index, this.#replica.group);
  }

  #sampleSequence(): void {
    const { store, clock } = this.#replica.stream;
    this.receipts.applied(store.state.lastSequence, clock.monotonicMillis());
  }

  /** Returns false if the other replica's message is not a report of receipts. */
  receive(bytes: Uint8Array): boolean {
    return this.#reports.receive(bytes, this.#replica.isLeading);
  }

  // --- one leadership, in order

  /** The replica may start to serve at `onHeld`. */
  elected(group: ReplicaGroup, onHeld: () => void): void {
    this.isReelected = termBefore(group) === this.#servedTerm;
    const wasReplaced = this.#servedTerm !== null && !this.isReelected;
    this.entryServers.takeOver(wasReplaced, onHeld);
  }

  /** Call this directly before the stream accepts messages. */
  beginServing(group: ReplicaGroup, term: number): void {
    const { view, clock } = this.#replica.stream;
    this.#reports.lead(group, view.lastSequence, clock.monotonicMillis());
    this.#servedTerm = term;
  }

  /** Sends a follower the receipts for the entries in a Raft message, ahead of that message. */
  beforeSend(to: ReplicaId, message: Message): void {
    const { group, stream, isLeading } = this.#replica;
    if (group !== null && isLeading && stream.config.subjects.length > 0) {
      this.#reports.beforeSend(group, to, message, stream.view.lastSequence);
    }
  }

  /**
   * Keeps the uncommitted work of the leadership in `term`. `Holding` takes its publishes when it
   * sees the stream stop.
   */
  stepDown(term: number, abandoned: AbandonedWork, stopStream: () => void): void {
    const { stream, group } = this.#replica;
    this.#lateReplies.keep(term, abandoned);
    // After a later term has begun, this server may have routed its last publishes to the successor
    // too.
    const currentTerm = group?.term === term ? term : null;
    this.uncommitted = uncommittedPublishes(stream, this.receipts, abandoned, currentTerm);
    stopStream();
    this.uncommitted = null;
  }
}
