// Presents the measured paths between servers as the paths between the members of one group.

import type { MemberId } from "../raft/members.ts";
import type { Paths } from "../raft/paths.ts";
import type { ServerFitness } from "./fitness.ts";
import { type PeerPath, responseLaneOf } from "./peer-channel.ts";
import { peerOf } from "./replica-id.ts";
import { raftTickMillis } from "./ticker.ts";

/** The longest queue on a path that a new leader allows for while its clients wait. */
const maxAwaitedQueueMillis = 500;

export interface MemberPaths {
  readonly fitness: ServerFitness;
  pathTo(id: MemberId): PeerPath;
}

interface Group {
  readonly name: string;
  readonly peers: readonly MemberId[];
}

export class GroupPaths implements Paths {
  readonly #group: Group;
  readonly #owner: MemberPaths;

  constructor(group: Group, owner: MemberPaths) {
    this.#group = group;
    this.#owner = owner;
  }

  to(id: MemberId): PeerPath {
    return this.#owner.pathTo(id);
  }

  hasQueuedResponses(id: MemberId): boolean {
    return this.to(id).freeBytes(responseLaneOf(this.#group.name)) === 0;
  }

  /** The current round trip to the slowest member. */
  get maxDelayMillis(): number {
    return this.#group.peers.reduce((max, id) => Math.max(max, this.to(id).delayMillis), 0);
  }

  /**
   * Like `maxDelayMillis`, but limited, because the first round trip after a freeze includes that
   * freeze.
   */
  get maxAwaitedDelayMillis(): number {
    return Math.min(this.maxDelayMillis, this.maxRoundTripMillis + maxAwaitedQueueMillis);
  }

  /** The round trip to the most distant member, without queues. */
  get maxRoundTripMillis(): number {
    return this.#group.peers.reduce((max, id) => Math.max(max, this.to(id).roundTripMillis), 0);
  }

  /** How far the wall clock of any other member is known to be behind the local one. */
  get maxClockBehindMillis(): number {
    return this.#group.peers.reduce((max, id) => Math.max(max, this.to(id).clockBehindMillis), 0);
  }

  delayTicks(id: MemberId): number {
    return this.to(id).delayMillis / raftTickMillis;
  }

  distanceTicks(id: MemberId): number {
    return this.to(id).roundTripMillis / raftTickMillis;
  }

  handicapOf(id: MemberId): number {
    return this.#owner.fitness.handicapOf(peerOf(id));
  }

  /** Whether the member's disk is much worse than those of the other servers. */
  hasUnfitDisk(id: MemberId): boolean {
    return this.#owner.fitness.diskOf(peerOf(id)) !== "ok";
  }

  hasStalledDisk(id: MemberId): boolean {
    return this.#owner.fitness.diskOf(peerOf(id)) === "stalled";
  }

  /** Whether a partial partition cuts the member's server off from others. */
  missesServers(id: MemberId): boolean {
    return (this.#owner.fitness.of(peerOf(id))?.unreached ?? 0) > 0;
  }

  windowBytes(id: MemberId): number {
    return this.to(id).windowBytes;
  }

  freeBytes(id: MemberId): number {
    return this.to(id).freeBytes(this.#group.name);
  }
}
