// Keeps running totals of the replicas that are assigned to each server, so that placing a stream
// need not visit all others.

import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { MetaStream } from "./meta-entry.ts";

export interface ServerLoad {
  readonly streams: number;
  /** How many of `streams` are replicated. */
  readonly replicated: number;
  /**
   * How many replicated streams list the server first. A new stream's first replica becomes its
   * leader.
   */
  readonly leaders: number;
  readonly reservedMemoryBytes: number;
  readonly reservedFileBytes: number;
}

interface Assignment {
  readonly stream: MetaStream;
  readonly replicas: readonly ReplicaId[];
}

const noLoad: ServerLoad = {
  streams: 0,
  replicated: 0,
  leaders: 0,
  reservedMemoryBytes: 0,
  reservedFileBytes: 0,
};

export class ServerLoads {
  readonly #loads: Map<PeerId, ServerLoad>;

  /** Begins as a copy of `initial`. */
  constructor(initial?: ServerLoads) {
    this.#loads = new Map(initial === undefined ? [] : initial.#loads);
  }

  of(peer: PeerId): ServerLoad {
    return this.#loads.get(peer) ?? noLoad;
  }

  /** `former` is undefined for a new stream, and `current` for a deleted one. */
  replace(former: Assignment | undefined, current: Assignment | undefined): void {
    if (former !== undefined) {
      this.#count(former, -1);
    }
    if (current !== undefined) {
      this.#count(current, 1);
    }
  }

  #count({ stream: { isInMemory, maxBytes }, replicas }: Assignment, change: 1 | -1): void {
    for (const [index, peer] of replicas.map(peerOf).entries()) {
      const load = this.of(peer);
      this.#loads.set(peer, {
        streams: load.streams + change,
        replicated: load.replicated + (replicas.length > 1 ? change : 0),
        leaders: load.leaders + (replicas.length > 1 && index === 0 ? change : 0),
        reservedMemoryBytes: load.reservedMemoryBytes + (isInMemory ? change * maxBytes : 0),
        reservedFileBytes: load.reservedFileBytes + (isInMemory ? 0 : change * maxBytes),
      });
    }
  }
}
