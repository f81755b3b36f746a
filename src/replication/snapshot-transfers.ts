// Manages snapshot transfers to and from other servers. Only a few run at a time, so that they do not delay new entries.

import type { IntegerSource } from "../base/ids.ts";
import type { SnapshotPoint } from "../raft/entry.ts";
import type { MemberId } from "../raft/members.ts";
import type { Address, ChunkRequest, FrameItem, Piece } from "./frame.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import type { ReplicatedState, SnapshotSource, SnapshotTarget } from "./replicated-state.ts";

/** Limits on concurrent transfers. Requests beyond them are dropped, and the replica retries shortly. */
const maxIncoming = 2;
const maxOutgoing = 4;

/** A missing chunk is requested again every `askAgainTicks`, and the transfer is abandoned after `incomingTimeoutTicks`. */
const askAgainTicks = 10;
const incomingTimeoutTicks = 50;

/** An outgoing transfer is closed after this long without a request. */
const outgoingTimeoutTicks = 100;
/** How long the transfer stays open after the final chunk, which may have been lost. */
const sentTicks = 15;
const noBytes: Uint8Array = new Uint8Array(0);

export class SnapshotTransfers {
  readonly #draw: IntegerSource;
  readonly #send: (item: FrameItem & { readonly to: MemberId }) => void;
  readonly #taken: Map<ReplicaGroup, IncomingSnapshot> = new Map();
  readonly #given: Map<string, OutgoingSnapshot> = new Map();

  constructor(draw: IntegerSource, send: (item: FrameItem & { readonly to: MemberId }) => void) {
    this.#draw = draw;
    this.#send = send;
  }

  want(group: ReplicaGroup, from: MemberId): void {
    if (!this.#taken.has(group) && this.#taken.size < maxIncoming) {
      const address = { group: group.name, from: group.id, to: from };
      const snapshot = this.#draw.below(2 ** 32);
      this.#taken.set(group, new IncomingSnapshot(address, snapshot, group.state, this.#send));
    }
  }

  give(group: ReplicaGroup, ask: ChunkRequest): void {
    const name = `${ask.from} ${ask.snapshotId}`;
    const answer = (this.#given.get(name) ?? this.#open(group, ask, name))?.answer(ask) ?? null;
    if (answer !== null) {
      this.#send(answer);
    }
  }

  take(group: ReplicaGroup, piece: Piece): void {
    const snapshot = this.#taken.get(group);
    const target = snapshot?.take(piece, ({ index }) => index <= group.applied) ?? null;
    if (snapshot?.isOver) {
      this.#taken.delete(group);
    }
    if (target !== null) {
      group.replaced(piece.marker);
      target.finish((isDurable) => group.copied(piece.marker, isDurable));
    }
  }

  /** Abandons the incoming snapshot of a replica that was removed or is restarting. */
  forget(group: ReplicaGroup): void {
    this.#taken.get(group)?.abandon();
    this.#taken.delete(group);
  }

  tick(): void {
    for (const [group, snapshot] of this.#taken) {
      snapshot.tick();
      if (snapshot.isOver) {
        this.#taken.delete(group);
      }
    }
    for (const [name, snapshot] of this.#given) {
      snapshot.tick();
      if (snapshot.isOver) {
        this.#given.delete(name);
      }
    }
  }

  close(): void {
    for (const snapshot of [...this.#taken.values()]) {
      snapshot.abandon();
    }
    for (const snapshot of [...this.#given.values()]) {
      snapshot.close();
    }
  }

  #open(group: ReplicaGroup, ask: ChunkRequest, name: string): OutgoingSnapshot | null {
    const marker = group.markerNow();
    if (ask.piece !== 0 || marker === null || this.#given.size >= maxOutgoing) {
      return null;
    }
    const source = group.state.openSnapshot();
    if (source === null) {
      return null;
    }
    const snapshot = new OutgoingSnapshot(ask.snapshotId, marker, source);
    this.#given.set(name, snapshot);
    return snapshot;
  }
}

/** Receives a snapshot from another replica, requesting each chunk after the previous one has arrived. */
class IncomingSnapshot {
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
    if (this.#ticks >= incomingTimeoutTicks) {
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

/** Serves a snapshot of the local state to another replica. The chunk that was sent last is kept in case it is requested again. */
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
    if (this.#ticks >= (isSent ? sentTicks : outgoingTimeoutTicks)) {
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
