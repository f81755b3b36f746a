// Serves a snapshot of the local state to another replica, with as many chunks in flight as the
// distance calls for.

import type { SnapshotPoint } from "../raft/entry.ts";
import type { SnapshotChunk, SnapshotRequest, SnapshotStatus } from "./frame.ts";
import type { PeerPath } from "./peer-channel.ts";
import type { SnapshotSource } from "./replicated-state.ts";

/**
 * The transfer is closed after this long without a request. The receiver repeats its request every
 * second.
 */
const timeoutTicks = 100;
/**
 * The chunks in flight on a local network. More would delay new entries at a receiver that is the
 * bottleneck.
 */
const minChunksInFlight = 2;
/**
 * One more chunk may be in flight for each such part of the round trip. It is about the time that a
 * receiver needs for one.
 */
const chunkMillis = 1;
const noBytes: Uint8Array = new Uint8Array(0);

export class OutgoingSnapshot {
  isOver = false;
  /** The request that opened the transfer. */
  readonly request: SnapshotRequest;
  readonly snapshotPoint: SnapshotPoint;
  readonly #source: SnapshotSource;
  #hasSentLast = false;
  /** The number of chunks that were sent, and that the receiver has confirmed. */
  #sent = 0;
  #confirmed = 0;
  #ticks = 0;
  /**
   * The source's `remaining` after the last chunk that was reported as confirmed, and after each
   * later one.
   */
  readonly #remaining: number[];

  constructor(request: SnapshotRequest, snapshotPoint: SnapshotPoint, source: SnapshotSource) {
    this.request = request;
    this.snapshotPoint = snapshotPoint;
    this.#source = source;
    this.#remaining = [source.remaining ?? 0];
  }

  /**
   * Handles a request for this chunk. Returns the response to a receiver that has been waiting, or
   * null.
   */
  requested(chunk: number, path: PeerPath): SnapshotStatus | null {
    if (chunk > this.#sent) {
      // The receiver has no space for the rest.
      this.close();
      return null;
    }
    const isRepeated = chunk === this.#confirmed;
    this.#ticks = 0;
    this.#confirmed = Math.min(this.#sent, Math.max(this.#confirmed, chunk));
    if (this.#hasSentLast && this.#confirmed === this.#sent) {
      this.close();
    }
    if (!isRepeated || this.isOver) {
      return null;
    }
    const { group, from, to, snapshotId } = this.request;
    const position = path.freeBytes(group) > 0 ? this.#sent : 0;
    return { kind: "snapshotStatus", group, from: to, to: from, snapshotId, position };
  }

  /**
   * The share of the previously unconfirmed data that the receiver has confirmed since the last
   * call.
   */
  takeConfirmedShare(): number {
    const remaining = this.#remaining;
    const [before = 0] = remaining;
    remaining.splice(0, remaining.length - 1 - (this.#sent - this.#confirmed));
    return before === 0 ? 0 : 1 - (remaining[0] ?? 0) / before;
  }

  awaitsDisk(onLoaded: () => void): boolean {
    return this.#source.awaitsDisk?.(onLoaded) === true;
  }

  hasNext(path: PeerPath): boolean {
    const maxInFlight = minChunksInFlight + Math.floor(path.roundTripMillis / chunkMillis);
    return (
      !(this.isOver || this.#hasSentLast) &&
      this.#sent - this.#confirmed < maxInFlight &&
      path.freeBytes(this.request.group) > 0
    );
  }

  /** Returns null after a read error. The receiver then requests a new snapshot. */
  next(): SnapshotChunk | null {
    const bytes = this.#source.next();
    if (this.#source.isBroken === true) {
      this.close();
      return null;
    }
    const { group, from, to, snapshotId } = this.request;
    this.#remaining.push(this.#source.remaining ?? 0);
    this.#hasSentLast = bytes === null;
    return {
      kind: "chunk",
      group,
      from: to,
      to: from,
      snapshotId,
      chunk: this.#sent++,
      isLast: bytes === null,
      snapshotPoint: this.snapshotPoint,
      bytes: bytes ?? noBytes,
    };
  }

  tick(): void {
    this.#ticks++;
    if (this.#ticks >= timeoutTicks) {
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
