// Serves a snapshot of the local state to another replica. The chunk that was sent last is kept in case it is requested again.

import type { SnapshotPoint } from "../raft/entry.ts";
import type { ChunkRequest, Piece } from "./frame.ts";
import type { SnapshotSource } from "./replicated-state.ts";

const timeoutTicks = 100;
/** How long the transfer stays open after the final chunk, which may have been lost. */
const sentTicks = 15;
const noBytes: Uint8Array = new Uint8Array(0);

export class OutgoingSnapshot {
  readonly snapshotId: number;
  readonly #marker: SnapshotPoint;
  readonly #source: SnapshotSource;
  #piece = -1;
  #bytes: Uint8Array | null = null;
  #ticks = 0;
  isOver = false;

  constructor(snapshot: number, marker: SnapshotPoint, source: SnapshotSource) {
    this.snapshotId = snapshot;
    this.#marker = marker;
    this.#source = source;
  }

  answer({ group, from, to, piece }: ChunkRequest): Piece | null {
    this.#ticks = 0;
    if (piece === this.#piece + 1) {
      this.#piece = piece;
      this.#bytes = this.#source.next();
      if (this.#source.isBroken === true) {
        // The receiver times out and requests a new snapshot.
        this.close();
      }
    }
    return piece !== this.#piece || this.isOver
      ? null
      : {
          kind: "piece",
          group,
          from: to,
          to: from,
          snapshotId: this.snapshotId,
          piece,
          isLast: this.#bytes === null,
          marker: this.#marker,
          bytes: this.#bytes ?? noBytes,
        };
  }

  tick(): void {
    this.#ticks++;
    const isSent = this.#bytes === null && this.#piece >= 0;
    if (this.#ticks >= (isSent ? sentTicks : timeoutTicks)) {
      this.close();
    }
  }

  close(): void {
    if (!this.isOver) {
      this.isOver = true;
      this.#source.close();
    }
  }
}
