// Receives a snapshot from another replica, requesting each chunk after the previous one has arrived.

import type { SnapshotPoint } from "../raft/entry.ts";
import type { Address, ChunkRequest, Piece } from "./frame.ts";
import type { ReplicatedState, SnapshotTarget } from "./replicated-state.ts";

/** A missing chunk is requested again every `askAgainTicks`, and the transfer is abandoned after `timeoutTicks`. */
const askAgainTicks = 10;
const timeoutTicks = 50;

export class IncomingSnapshot {
  readonly #address: Address;
  readonly #snapshot: number;
  readonly #state: ReplicatedState;
  readonly #send: (ask: ChunkRequest) => void;
  #target: SnapshotTarget | null = null;
  #marker: SnapshotPoint | null = null;
  #piece = 0;
  #ticks = 0;
  isOver = false;

  constructor(
    address: Address,
    snapshot: number,
    state: ReplicatedState,
    send: (ask: ChunkRequest) => void,
  ) {
    this.#address = address;
    this.#snapshot = snapshot;
    this.#state = state;
    this.#send = send;
    this.#ask();
  }

  tick(): void {
    this.#ticks++;
    if (this.#ticks >= timeoutTicks) {
      this.abandon();
    } else if (this.#ticks % askAgainTicks === 0) {
      this.#ask();
    }
  }

  /**
   * Adds a chunk, and returns the target once the snapshot is complete. `isOld` tells whether the local state has overtaken the
   * snapshot.
   */
  take(piece: Piece, isOld: (marker: SnapshotPoint) => boolean): SnapshotTarget | null {
    const isNext = piece.snapshotId === this.#snapshot && piece.piece === this.#piece;
    if (this.isOver || !isNext) {
      return null;
    }
    if (isOld(piece.marker) || (this.#marker?.index ?? piece.marker.index) !== piece.marker.index) {
      this.abandon();
      return null;
    }
    this.#marker = piece.marker;
    this.#target ??= this.#state.receiveSnapshot(piece.marker.index);
    if (piece.bytes.length > 0) {
      this.#target.add(piece.bytes.slice());
    }
    this.#piece++;
    this.#ticks = 0;
    if (!piece.isLast) {
      this.#ask();
      return null;
    }
    this.isOver = true;
    return this.#target;
  }

  abandon(): void {
    if (!this.isOver) {
      this.isOver = true;
      this.#target?.abandon();
    }
  }

  #ask(): void {
    this.#send({
      kind: "askPiece",
      ...this.#address,
      snapshotId: this.#snapshot,
      piece: this.#piece,
    });
  }
}
