// Manages snapshot transfers to and from other servers. Only a few run at a time, so that they do
// not delay new entries.

import type { IntegerSource } from "../base/ids.ts";
import type { Timers } from "../ports/timers.ts";
import type { MemberId } from "../raft/members.ts";
import type { LogDeps } from "../storage/log/log-deps.ts";
import { BufferedChunks, type SnapshotItem } from "./buffered-chunks.ts";
import type {
  ChunkRequest,
  GroupItem,
  SnapshotChunk,
  SnapshotRequest,
  SnapshotStatus,
} from "./frame.ts";
import { IncomingSnapshot } from "./incoming-snapshot.ts";
import { OutgoingSnapshot } from "./outgoing-snapshot.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import { type PeerId, peerOf } from "./replica-id.ts";

/**
 * Limits on concurrent incoming transfers from a near and from a distant server, where small
 * snapshots mostly wait for the round trip. Twice as many may go out. Requests beyond them are
 * dropped, and the replica retries shortly.
 */
const maxNearTransfers = 2;
const maxDistantTransfers = 16;
/** One more transfer is allowed for each such part of the round trip. */
const transferMillis = 10;
/** The chunks that are built in one turn, for all transfers together. */
const maxChunksPerTurn = 4;

export interface SnapshotOwner {
  readonly draw: IntegerSource;
  post(to: MemberId, item: GroupItem): void;
}

export class SnapshotTransfers {
  readonly #owner: SnapshotOwner;
  readonly #timers: Timers;
  readonly #buffered: BufferedChunks;
  readonly #incoming: Map<ReplicaGroup, IncomingSnapshot> = new Map();
  /** Groups whose complete snapshot is being synced. The leader still asks them to fetch one. */
  readonly #installing: Set<ReplicaGroup> = new Set();
  /** In the order of their next turns. */
  readonly #outgoing: Map<OutgoingSnapshot, ReplicaGroup> = new Map();
  readonly #send = (): void => this.#sendChunks();

  constructor(owner: SnapshotOwner, storage: Pick<LogDeps, "disk" | "timers">) {
    this.#owner = owner;
    this.#timers = storage.timers;
    this.#buffered = new BufferedChunks(storage);
  }

  want(group: ReplicaGroup, from: MemberId): void {
    const isBusy = this.#incoming.has(group) || this.#installing.has(group);
    // On a stalled disk, the chunks would fill the queue of file changes, which then blocks the
    // event loop.
    const isStalled = group.paths.hasStalledDisk(group.id);
    if (
      !(isBusy || isStalled) &&
      group.space.mayRequestSnapshot &&
      this.#incoming.size < maxTransfers(group, from)
    ) {
      const owner = this.#owner;
      const snapshot = new IncomingSnapshot({
        address: { group: group.name, from: group.id, to: from },
        snapshotId: owner.draw.below(2 ** 32),
        state: group.state,
        continuesLog: (history) => {
          group.withNode((node) => node.compareHistory(history));
          return group.error === null;
        },
        path: group.paths.to(from),
        send: (request) => owner.post(from, request),
      });
      this.#incoming.set(group, snapshot);
    }
  }

  receive(group: ReplicaGroup, item: SnapshotItem): void {
    this.#buffered.pass(item, (due) => group.guard(() => this.#handle(group, due)));
  }

  #handle(group: ReplicaGroup, item: SnapshotItem): void {
    if (item.kind === "chunk") {
      this.#take(group, item);
    } else if (item.kind === "snapshotStatus") {
      this.#incoming.get(group)?.takeStatus(item);
    } else {
      this.#give(group, item);
    }
    this.#sweep();
  }

  /** Continues the outgoing transfers in the next turn. Called when a path may accept more data. */
  wake(): void {
    if (this.#outgoing.size > 0) {
      this.#timers.scheduler.replication.addOnce("snapshot", this.#send);
    }
  }

  /** Ends the transfers of a replica that was removed or is restarting. */
  forget(group: ReplicaGroup): void {
    this.#incoming.get(group)?.abandon();
    this.#installing.delete(group);
    for (const [snapshot, source] of this.#outgoing) {
      if (source === group) {
        snapshot.close();
      }
    }
    this.#sweep();
  }

  /** Ends the transfers with a server that is down. A later transfer resumes them. */
  peerLost(peer: PeerId): void {
    for (const snapshot of this.#incoming.values()) {
      if (peerOf(snapshot.deps.address.to) === peer) {
        snapshot.abandon();
      }
    }
    for (const snapshot of this.#outgoing.keys()) {
      if (peerOf(snapshot.request.from) === peer) {
        snapshot.close();
      }
    }
    this.#sweep();
  }

  tick(): void {
    if (this.#incoming.size + this.#outgoing.size === 0) {
      return;
    }
    for (const snapshot of [...this.#incoming.values(), ...this.#outgoing.keys()]) {
      snapshot.tick();
    }
    this.#sweep();
  }

  close(): void {
    for (const group of [...this.#incoming.keys(), ...this.#outgoing.values()]) {
      this.forget(group);
    }
  }

  #sweep(): void {
    for (const [group, { isOver }] of this.#incoming) {
      if (isOver) {
        this.#incoming.delete(group);
        group.space.endSnapshot();
      }
    }
    for (const snapshot of this.#outgoing.keys()) {
      if (snapshot.isOver) {
        this.#outgoing.delete(snapshot);
      }
    }
  }

  #take(group: ReplicaGroup, chunk: SnapshotChunk): void {
    if (group.error !== null) {
      this.forget(group);
    }
    const target = this.#incoming
      .get(group)
      ?.take(chunk, ({ index }) => !group.admitSnapshot(index));
    if (target) {
      this.#installing.add(group);
      group.replaced(chunk.snapshotPoint);
      target.finish((isDurable) => {
        this.#installing.delete(group);
        group.snapshotInstalled(chunk.snapshotPoint, isDurable);
      });
    }
  }

  #give(group: ReplicaGroup, request: ChunkRequest | SnapshotRequest): void {
    const { from } = request;
    const chunk = request.kind === "chunkRequest" ? request.chunk : 0;
    let [snapshot] =
      this.#outgoing.entries().find(([one, of]) => of === group && one.request.from === from) ?? [];
    if (snapshot?.request.snapshotId !== request.snapshotId) {
      if (request.kind === "chunkRequest") {
        return;
      }
      snapshot?.close();
      this.#sweep();
      snapshot = this.#open(group, request);
    }
    const response = snapshot?.requested(chunk, group.paths.to(from));
    if (response) {
      this.#post(group, response);
    }
    if (snapshot !== undefined) {
      const share = snapshot.takeConfirmedShare();
      group.followers?.snapshotConfirmed(from, snapshot.snapshotPoint.index, share);
    }
    this.wake();
  }

  #open(group: ReplicaGroup, request: SnapshotRequest): OutgoingSnapshot | undefined {
    const snapshotPoint = group.currentSnapshotPoint();
    if (snapshotPoint === null || this.#outgoing.size >= 2 * maxTransfers(group, request.from)) {
      return undefined;
    }
    const source = group.state.openSnapshot(request.position, snapshotPoint);
    if (source === null) {
      return undefined;
    }
    const snapshot = new OutgoingSnapshot(request, source.snapshotPoint ?? snapshotPoint, source);
    this.#outgoing.set(snapshot, group);
    return snapshot;
  }

  /**
   * The receiver writes a chunk to its files, so the entries that the chunk reflects must be synced
   * here first.
   */
  #post({ state: { caching } }: ReplicaGroup, item: SnapshotChunk | SnapshotStatus): void {
    const post = (): void => this.#owner.post(item.to, item);
    if (caching === undefined) {
      post();
    } else {
      caching.whenStored(post);
    }
  }

  #awaitsDisk(snapshot: OutgoingSnapshot, group: ReplicaGroup): boolean {
    let isWaiting = true;
    group.guard(() => {
      isWaiting = snapshot.awaitsDisk(() => this.wake());
    });
    return isWaiting;
  }

  #sendChunks(): void {
    let left = maxChunksPerTurn;
    // A transfer that has sent a chunk moves to the end of the map, where this loop reaches it
    // again.
    for (const [snapshot, group] of this.#outgoing) {
      const { from: to } = snapshot.request;
      if (group.error !== null) {
        snapshot.close();
      }
      if (!snapshot.hasNext(group.paths.to(to)) || this.#awaitsDisk(snapshot, group)) {
        continue;
      }
      if (left-- === 0) {
        this.wake();
        break;
      }
      group.guard(() => {
        const chunk = snapshot.next();
        if (chunk !== null) {
          this.#post(group, chunk);
          group.followers?.snapshotAdvanced(to, snapshot.snapshotPoint.index);
        }
      });
      this.#outgoing.delete(snapshot);
      this.#outgoing.set(snapshot, group);
    }
    this.#sweep();
  }
}

function maxTransfers(group: ReplicaGroup, other: MemberId): number {
  const extra = Math.floor(group.paths.to(other).roundTripMillis / transferMillis);
  return Math.min(maxDistantTransfers, maxNearTransfers + extra);
}
