// Receives a snapshot from another replica. Each request for a chunk confirms the earlier ones. A
// transfer that has lost a chunk is abandoned, and the next one resumes from what the
// state has by then.

import type { SnapshotPoint } from "../raft/entry.ts";
import type {
  Address,
  ChunkRequest,
  SnapshotChunk,
  SnapshotRequest,
  SnapshotStatus,
} from "./frame.ts";
import type { PeerPath } from "./peer-channel.ts";
import type { ReplicatedState, SnapshotTarget, TermHistory } from "./replicated-state.ts";
import { raftTickMillis } from "./ticker.ts";

/**
 * The request is repeated every `retryTicks`. The transfer is abandoned after `timeoutTicks` and
 * two round trips without a response.
 */
const retryTicks = 10;
const timeoutTicks = 50;
/** A request for a chunk that cannot be due tells the sender to end the transfer. */
const cancellingChunk = 2 ** 30;

export interface IncomingSnapshotDeps {
  readonly address: Address;
  readonly snapshotId: number;
  readonly state: ReplicatedState;
  readonly continuesLog: (history: TermHistory) => boolean;
  readonly path: PeerPath;
  readonly send: (request: ChunkRequest | SnapshotRequest) => void;
}

export class IncomingSnapshot {
  isOver = false;
  readonly deps: IncomingSnapshotDeps;
  #target: SnapshotTarget | null = null;
  #snapshotPoint: SnapshotPoint | null = null;
  #chunk = 0;
  #ticks = 0;

  constructor(deps: IncomingSnapshotDeps) {
    this.deps = deps;
    this.#request();
  }

  tick(): void {
    this.#ticks++;
    if (this.#ticks >= timeoutTicks + (2 * this.deps.path.delayMillis) / raftTickMillis) {
      this.abandon();
    } else if (this.#ticks % retryTicks === 0) {
      this.#request();
    }
  }

  /**
   * Adds a chunk, and returns the target once the snapshot is complete. `isOld` tells whether the
   * local state has overtaken the snapshot.
   */
  take(
    chunk: SnapshotChunk,
    isOld: (snapshotPoint: SnapshotPoint) => boolean,
  ): SnapshotTarget | null {
    if (this.isOver || chunk.snapshotId !== this.deps.snapshotId || chunk.chunk < this.#chunk) {
      return null;
    }
    const { snapshotPoint } = chunk;
    const isSame = (this.#snapshotPoint ?? snapshotPoint).index === snapshotPoint.index;
    if (chunk.chunk > this.#chunk || isOld(snapshotPoint) || !isSame) {
      this.abandon();
      return null;
    }
    this.#snapshotPoint = snapshotPoint;
    this.#target ??= this.deps.state.receiveSnapshot(snapshotPoint.index, this.deps.continuesLog);
    if (chunk.bytes.length > 0) {
      this.#target.add(chunk.bytes.slice());
    }
    if (this.#target.isRefused === true) {
      this.#chunk = cancellingChunk;
      this.#request();
      this.abandon();
      return null;
    }
    this.#chunk++;
    this.#ticks = 0;
    this.isOver = chunk.isLast;
    this.#request();
    return chunk.isLast ? this.#target : null;
  }

  takeStatus({ snapshotId, position }: SnapshotStatus): void {
    if (snapshotId === this.deps.snapshotId) {
      this.#ticks = 0;
      if (position > this.#chunk) {
        this.abandon();
      }
    }
  }

  abandon(): void {
    if (!this.isOver) {
      this.isOver = true;
      this.#target?.abandon();
    }
  }

  #request(): void {
    const { address, snapshotId, state, send } = this.deps;
    send(
      this.#chunk === 0
        ? { kind: "snapshotRequest", ...address, snapshotId, position: state.snapshotPosition ?? 0 }
        : { kind: "chunkRequest", ...address, snapshotId, chunk: this.#chunk },
    );
  }
}
