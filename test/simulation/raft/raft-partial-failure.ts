// Gives one member of a Raft group a slow disk, a hung disk, or a partition from one other member.
// Plays the part of the servers, which rate the members and make an unfit leader hand over.

import type { MemberId } from "../../../src/raft/members.ts";
import type { RaftNode } from "../../../src/raft/raft-node.ts";
import { partialFailureKinds, slowSyncMillis } from "../host/partial-failure.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { tickMillis } from "./raft-line.ts";
import type { RaftStation } from "./raft-station.ts";

const maxDetectionMillis = 3000;
/** A leader with a hung disk resigns if its transfer has not finished after this long. */
const resignMillis = 500;
const retryMillis = 2500;

export class RaftPartialFailure {
  readonly description: string;
  readonly #victim: MemberId;
  /** The other end of a partition, or null if the victim's disk fails. */
  readonly #other: MemberId | null;
  readonly #syncMillis: number;
  readonly #detectionMillis: number;
  #now = 0;
  #syncStartMillis = 0;
  #transferMillis = Number.NEGATIVE_INFINITY;

  constructor(random: SimulatedRandom, leader: RaftNode) {
    const { voters } = leader.log.members;
    const kind = random.pick(partialFailureKinds);
    this.#victim = random.isOne(3) ? random.pick(voters) : leader.id;
    this.#other =
      kind === "partition" ? random.pick(voters.filter((id) => id !== this.#victim)) : null;
    this.#syncMillis =
      kind === "slow disk" ? random.pick(slowSyncMillis) : Number.POSITIVE_INFINITY;
    this.#detectionMillis = random.below(maxDetectionMillis);
    const detail =
      this.#other === null ? `syncs take ${this.#syncMillis} ms` : `from ${this.#other}`;
    this.description = `${kind} at ${this.#victim}, ${detail}`;
  }

  advance(ticks: number): void {
    this.#now += ticks * tickMillis;
  }

  cuts(from: MemberId, to: MemberId): boolean {
    return from !== to && this.#affects(from) && this.#affects(to);
  }

  hasBadDisk(id: MemberId): boolean {
    return id === this.#victim && this.#other === null;
  }

  /** Returns whether the member's disk completes a sync now. */
  completesSync({ id, unsynced }: RaftStation): boolean {
    if (!this.hasBadDisk(id)) {
      return true;
    }
    const isDone = unsynced.length === 0 || this.#now - this.#syncStartMillis >= this.#syncMillis;
    if (isDone) {
      this.#syncStartMillis = this.#now;
    }
    return isDone;
  }

  handicapOf(id: MemberId): number {
    return Number(this.#now >= this.#detectionMillis && this.#affects(id));
  }

  /** Does what the member's server does on a tick. */
  review(node: RaftNode): void {
    if (this.handicapOf(node.id) === 0) {
      return;
    }
    if (this.#other !== null) {
      node.silent(node.id === this.#victim ? this.#other : this.#victim);
    }
    const successor = node.followers?.transfereeOf();
    if (!successor) {
      return;
    }
    const waited = this.#now - this.#transferMillis;
    const isHung = this.hasBadDisk(node.id) && !Number.isFinite(this.#syncMillis);
    if (waited >= retryMillis) {
      this.#transferMillis = this.#now;
      node.transferLeadership(successor);
    } else if (isHung && waited >= resignMillis) {
      node.resign(successor);
    }
  }

  #affects(id: MemberId): boolean {
    return id === this.#victim || id === this.#other;
  }
}
