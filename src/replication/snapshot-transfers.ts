// Manages snapshot transfers to and from other servers. Only a few run at a time, so that they do not delay new entries.

import type { IntegerSource } from "../base/ids.ts";
import type { MemberId } from "../raft/members.ts";
import type { ChunkRequest, FrameItem, Piece } from "./frame.ts";
import { IncomingSnapshot } from "./incoming-snapshot.ts";
import { OutgoingSnapshot } from "./outgoing-snapshot.ts";
import type { ReplicaGroup } from "./replica-group.ts";

/** Limits on concurrent transfers. Requests beyond them are dropped, and the replica retries shortly. */
const maxIncoming = 2;
const maxOutgoing = 4;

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
