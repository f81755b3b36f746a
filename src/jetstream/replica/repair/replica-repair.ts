// Connects a stream replica's repair of lost messages and its digest comparison to the replica
// group: it decodes what peers send, and decides when the replica's state is settled enough to be
// compared.

import type { ReplicaMessage } from "../../../replication/frame.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { StoreIntegrity } from "../../store/store-integrity.ts";
import type { Stream } from "../../stream/stream.ts";
import { DigestComparison, type LogPosition } from "./digest-comparison.ts";
import { LostMessageRepair } from "./lost-messages.ts";
import { decodeRepair, encodeRepair, type RepairContext } from "./repair-message.ts";
import { ReplicaTierPeers } from "./tier-peers.ts";

/**
 * A snapshot can contain changes after its index. The replica is not compared until the log has had
 * time to bring them.
 */
const settleTicks = 3;

export interface RepairedReplica {
  readonly stream: Stream;
  readonly group: ReplicaGroup | null;
  readonly isLeading: boolean;
  readonly hasLostRemovals: boolean;
}

export class ReplicaRepair {
  readonly #replica: RepairedReplica;
  readonly #context: RepairContext;
  readonly #lost: LostMessageRepair;
  readonly #comparison: DigestComparison;
  readonly #tierPeers: ReplicaTierPeers;
  #settleTicks = 0;

  constructor(replica: RepairedReplica, integrity: StoreIntegrity) {
    const { stream } = replica;
    this.#replica = replica;
    this.#context = {
      stream,
      integrity,
      where: `JetStream stream '${stream.account} > ${stream.name}'`,
      hasSeenDamage: () => integrity.hasSeenDamage || replica.hasLostRemovals,
      peers: () => replica.group?.peers ?? [],
      send: (to, message) => {
        const isReply = message.kind === "fetched" || message.kind === "compared";
        replica.group?.sendToReplica(isReply ? "response" : "request", to, encodeRepair(message));
      },
      roundTripMillis: (peer) => replica.group?.paths.to(peer).roundTripMillis ?? 0,
      isOverdue: (peer, waitedMillis, timeoutMillis) =>
        replica.group?.paths.to(peer).isOverdue(waitedMillis, timeoutMillis) ?? true,
      drop: (sequence) => {
        const entry = { kind: "remove", sequence, erases: false, isAcknowledged: false } as const;
        if (replica.isLeading) {
          stream.propose(entry);
        } else {
          stream.replay(entry);
        }
      },
    };
    this.#lost = new LostMessageRepair(this.#context);
    this.#comparison = new DigestComparison(
      this.#context,
      stream.guarded(() => this.#compare()),
    );
    this.#tierPeers = new ReplicaTierPeers(
      this.#context,
      this.#lost,
      () => replica.group?.leaderlessTicks === 0,
    );
    if (stream.store.tier !== undefined) {
      stream.store.tier.peers = this.#tierPeers;
    }
  }

  /** False while the store may contain messages whose removal was lost to damage. */
  get isVerified(): boolean {
    return this.#comparison.isVerified;
  }

  /** Called once a second. */
  tick(): void {
    const { group, stream } = this.#replica;
    // A new replica does not know its peers until it has a snapshot or the first entries.
    if (group === null || !stream.isAlive || group.members.voters.length === 0) {
      return;
    }
    this.#lost.tick();
    this.#settleTicks = Math.max(0, this.#settleTicks - 1);
    this.#compare();
  }

  #compare(): void {
    const position = this.#position;
    if (position !== null && this.#replica.stream.isAlive) {
      this.#comparison.tick(position);
    }
  }

  /** A piece of a snapshot has been applied. */
  snapshotArrived(): void {
    this.#settleTicks = settleTicks;
    this.#comparison.interrupt();
  }

  receive({ from, bytes }: ReplicaMessage): void {
    if (!this.#replica.stream.isAlive) {
      return;
    }
    const message = decodeRepair(bytes);
    const position = this.#position;
    if (message?.kind === "fetch") {
      this.#context.send(from, this.#lost.answer(message.wanted));
    } else if (message?.kind === "fetched") {
      this.#lost.take(from, message);
      this.#tierPeers.take(from, message);
    } else if (message?.kind === "upload") {
      this.#replica.stream.tiering?.uploadNow();
    } else if (message?.kind === "compare" && position !== null) {
      this.#comparison.answer(from, message, position);
    } else if (message?.kind === "compared") {
      this.#comparison.take(from, message);
    }
  }

  /** Null while the replica cannot be compared. */
  get #position(): LogPosition | null {
    const { group } = this.#replica;
    const isSettled =
      group?.isServed && group.isUpToDate && group.error === null && this.#settleTicks === 0;
    return isSettled ? { applied: group.applied, lastIndex: group.log.lastIndex } : null;
  }
}
