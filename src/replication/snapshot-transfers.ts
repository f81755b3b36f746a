// Manages snapshot transfers to and from other servers. Only a few run at a time, so that they do not delay new entries.

import type { IntegerSource } from "../base/ids.ts";
import type { SnapshotPoint } from "../raft/entry.ts";
import type { MemberId } from "../raft/members.ts";
import type { Address, ChunkRequest, FrameItem, SnapshotChunk } from "./frame.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import type { ReplicatedState, SnapshotSource, SnapshotTarget } from "./replicated-state.ts";

/** Limits on concurrent transfers. Requests beyond them are dropped, and the replica retries shortly. */
const maxIncoming = 2;
const maxOutgoing = 4;

/** A missing chunk is requested again every `retryTicks`, and the transfer is abandoned after `incomingTimeoutTicks`. */
const retryTicks = 10;
const incomingTimeoutTicks = 50;

/** An outgoing transfer is closed after this long without a request. */
const outgoingTimeoutTicks = 100;
/** How long the transfer stays open after the final chunk, which may have been lost. */
const sentTicks = 15;
const noBytes: Uint8Array = new Uint8Array(0);

export class SnapshotTransfers {
  readonly #draw: IntegerSource;
  readonly #send: (item: FrameItem & { readonly to: MemberId }) => void;
  readonly #incoming: Map<ReplicaGroup, IncomingSnapshot> = new Map();
  readonly #outgoing: Map<string, OutgoingSnapshot> = new Map();

  constructor(draw: IntegerSource, send: (item: FrameItem & { readonly to: MemberId }) => void) {
    this.#draw = draw;
    this.#send = send;
  }

  want(group: ReplicaGroup, from: MemberId): void {
    if (!this.#incoming.has(group) && this.#incoming.size < maxIncoming) {
      const address = { group: group.name, from: group.id, to: from };
      const snapshot = this.#draw.below(2 ** 32);
      this.#incoming.set(group, new IncomingSnapshot(address, snapshot, group.state, this.#send));
    }
  }

  give(group: ReplicaGroup, request: ChunkRequest): void {
    const name = `${request.from} ${request.snapshotId}`;
    const answer =
      (this.#outgoing.get(name) ?? this.#open(group, request, name))?.answer(request) ?? null;
    if (answer !== null) {
      this.#send(answer);
    }
  }

  take(group: ReplicaGroup, chunk: SnapshotChunk): void {
    const snapshot = this.#incoming.get(group);
    const target = snapshot?.take(chunk, ({ index }) => group.isBeyond(index)) ?? null;
    if (snapshot?.isOver) {
      this.#incoming.delete(group);
    }
    if (target !== null) {
      group.replaced(chunk.marker);
      target.finish((isDurable) => group.snapshotInstalled(chunk.marker, isDurable));
    }
  }

  /** Abandons the incoming snapshot of a replica that was removed or is restarting. */
  forget(group: ReplicaGroup): void {
    this.#incoming.get(group)?.abandon();
    this.#incoming.delete(group);
  }

  tick(): void {
    for (const [group, snapshot] of this.#incoming) {
      snapshot.tick();
      if (snapshot.isOver) {
        this.#incoming.delete(group);
      }
    }
    for (const [name, snapshot] of this.#outgoing) {
      snapshot.tick();
      if (snapshot.isOver) {
        this.#outgoing.delete(name);
      }
    }
  }

  close(): void {
    for (const snapshot of [...this.#incoming.values()]) {
      snapshot.abandon();
    }
    for (const snapshot of [...this.#outgoing.values()]) {
      snapshot.close();
    }
  }

  #open(group: ReplicaGroup, request: ChunkRequest, name: string): OutgoingSnapshot | null {
    const marker = group.markerNow();
    if (request.chunk !== 0 || marker === null || this.#outgoing.size >= maxOutgoing) {
      return null;
    }
    const source = group.state.openSnapshot();
    if (source === null) {
      return null;
    }
    const snapshot = new OutgoingSnapshot(request.snapshotId, marker, source);
    this.#outgoing.set(name, snapshot);
    return snapshot;
  }
}

/** Receives a snapshot from another replica, requesting each chunk after the previous one has arrived. */
class IncomingSnapshot {
  readonly #address: Address;
  readonly #snapshot: number;
  readonly #state: ReplicatedState;
  readonly #send: (request: ChunkRequest) => void;
  #target: SnapshotTarget | null = null;
  #marker: SnapshotPoint | null = null;
  #chunk = 0;
  #ticks = 0;
  isOver = false;

  constructor(
    address: Address,
    snapshot: number,
    state: ReplicatedState,
    send: (request: ChunkRequest) => void,
  ) {
    this.#address = address;
    this.#snapshot = snapshot;
    this.#state = state;
    this.#send = send;
    this.#requestChunk();
  }

  tick(): void {
    this.#ticks++;
    if (this.#ticks >= incomingTimeoutTicks) {
      this.abandon();
    } else if (this.#ticks % retryTicks === 0) {
      this.#requestChunk();
    }
  }

  /**
   * Adds a chunk, and returns the target once the snapshot is complete. `isOld` tells whether the local state has overtaken the
   * snapshot.
   */
  take(chunk: SnapshotChunk, isOld: (marker: SnapshotPoint) => boolean): SnapshotTarget | null {
    const isNext = chunk.snapshotId === this.#snapshot && chunk.chunk === this.#chunk;
    if (this.isOver || !isNext) {
      return null;
    }
    if (isOld(chunk.marker) || (this.#marker?.index ?? chunk.marker.index) !== chunk.marker.index) {
      this.abandon();
      return null;
    }
    this.#marker = chunk.marker;
    this.#target ??= this.#state.receiveSnapshot(chunk.marker.index);
    if (chunk.bytes.length > 0) {
      this.#target.add(chunk.bytes.slice());
    }
    this.#chunk++;
    this.#ticks = 0;
    if (!chunk.isLast) {
      this.#requestChunk();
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

  #requestChunk(): void {
    this.#send({
      kind: "chunkRequest",
      ...this.#address,
      snapshotId: this.#snapshot,
      chunk: this.#chunk,
    });
  }
}

/** Serves a snapshot of the local state to another replica. The chunk that was sent last is kept in case it is requested again. */
export class OutgoingSnapshot {
  readonly snapshotId: number;
  readonly #marker: SnapshotPoint;
  readonly #source: SnapshotSource;
  #chunk = -1;
  #bytes: Uint8Array | null = null;
  #ticks = 0;
  isOver = false;

  constructor(snapshot: number, marker: SnapshotPoint, source: SnapshotSource) {
    this.snapshotId = snapshot;
    this.#marker = marker;
    this.#source = source;
  }

  answer({ group, from, to, chunk }: ChunkRequest): SnapshotChunk | null {
    this.#ticks = 0;
    if (chunk === this.#chunk + 1) {
      this.#chunk = chunk;
      this.#bytes = this.#source.next();
      if (this.#source.isBroken === true) {
        // The receiver times out and requests a new snapshot.
        this.close();
      }
    }
    return chunk !== this.#chunk || this.isOver
      ? null
      : {
          kind: "chunk",
          group,
          from: to,
          to: from,
          snapshotId: this.snapshotId,
          chunk,
          isLast: this.#bytes === null,
          marker: this.#marker,
          bytes: this.#bytes ?? noBytes,
        };
  }

  tick(): void {
    this.#ticks++;
    const isSent = this.#bytes === null && this.#chunk >= 0;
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
