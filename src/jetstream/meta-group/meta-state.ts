// Keeps the meta group's state: servers, streams, and replicas that are assigned, leaving or
// waiting to be erased. Applying an entry never fails, and applying it twice changes nothing.

import { unreachable } from "../../base/assert.ts";
import type { IntegerSource } from "../../base/ids.ts";
import { newReplicaId, type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import {
  bytes,
  type Codec,
  decode,
  encode,
  flag,
  list,
  number,
  record,
  text,
  trailing,
} from "../codec.ts";
import {
  type MetaEntry,
  type MetaServer,
  type MetaStream,
  serverCodec,
  streamCodec,
} from "./meta-entry.ts";
import { ServerLoads } from "./server-loads.ts";

export interface PlacedStream {
  readonly stream: MetaStream;
  /** The assigned replicas. */
  readonly replicas: readonly ReplicaId[];
  /**
   * Replicas that are no longer assigned but may still be needed. They stay until the group has
   * removed them.
   */
  readonly leaving: readonly ReplicaId[];
  /** A counter that increases with every change to the assignment. */
  readonly placement: number;
  /** The assignment before the changes in progress; null if there are none. */
  readonly origin: StreamOrigin | null;
  /** Servers that must not get a replica, even though the stream has too few. */
  readonly avoided: readonly PeerId[];
}

export interface StreamOrigin {
  readonly replicas: readonly ReplicaId[];
  readonly description: Uint8Array;
  /** The time of the last change to the assignment; 0 if unknown. */
  readonly changedMillis: number;
}

type MovedReplicas = Extract<MetaEntry, { readonly kind: "replicas" }>;

/** A replica that one server should have. */
export interface ReplicaAssignment {
  readonly group: string;
  readonly replica: ReplicaId;
  /** The group's initial members if this replica is one of them; empty if it joins later. */
  readonly initialMembers: readonly ReplicaId[];
}

export class MetaState {
  readonly servers: Map<PeerId, MetaServer> = new Map();
  /** Keyed by the name of the stream's Raft group. */
  readonly streams: Map<string, PlacedStream> = new Map();
  /** The replicas whose data must be erased, each with the name of its group. */
  readonly erasing: Map<ReplicaId, string> = new Map();
  /** Servers that are being removed from the cluster. */
  readonly leaving: Set<PeerId> = new Set();
  /** Servers that have been removed, and may rejoin. */
  readonly left: Set<PeerId> = new Set();
  /**
   * The groups of streams that have changed. PlacedReplicas clears the set when it has seen them.
   */
  readonly changed: Set<string> = new Set();
  /** Like `changed`, for the deletions that were applied from the log. */
  readonly deleted: Set<string> = new Set();
  readonly loads: ServerLoads = new ServerLoads();
  /** Group names, keyed by account and stream name. */
  readonly #named: Map<string, string> = new Map();

  /** The group has ended. See dissolution.ts. */
  isDissolved = false;

  /** Whether there is no stream, and no data of a deleted one is left to erase. */
  get isEmpty(): boolean {
    return this.streams.size === 0 && this.erasing.size === 0;
  }

  /** Whether the group has or had more than one server. */
  get knowsOthers(): boolean {
    return this.servers.size > 1 || this.left.size > 0;
  }

  #put(group: string, placed: PlacedStream): void {
    this.loads.replace(this.streams.get(group), placed);
    this.streams.set(group, placed);
    this.changed.add(group);
  }

  apply(entry: MetaEntry): void {
    switch (entry.kind) {
      case "server":
        this.servers.set(entry.server.peer, entry.server);
        this.left.delete(entry.server.peer);
        break;
      case "serverGone":
        this.#serverGone(entry.peer);
        break;
      case "serverLeaving":
        if (this.servers.has(entry.peer)) {
          this.leaving.add(entry.peer);
        }
        break;
      case "serverLeft":
        this.#serverLeft(entry.peer);
        break;
      case "dissolved":
        this.isDissolved ||= this.isEmpty;
        break;
      case "stream":
        this.#stream(entry.stream);
        break;
      case "brought":
        this.#brought(entry.stream);
        break;
      case "streamGone":
        this.#streamGone(entry.group);
        break;
      case "replicas":
        this.#replicas(entry);
        break;
      case "settled":
        this.#settled(entry.group, entry.placement);
        break;
      case "release":
        this.#release(entry.group, entry.replica, entry.placement);
        break;
      case "erased":
        this.erasing.delete(entry.replica);
        break;
      case "reclaimed":
        this.#reclaimed(entry.group, entry.replica, entry.by);
        break;
      case "replaced":
        this.#replaced(entry.group, entry.replica, entry.by);
        break;
      default:
        unreachable(entry);
    }
  }

  /** Finds a stream by account and name. There is at most one. */
  find(account: string, name: string): PlacedStream | undefined {
    return this.streams.get(this.#named.get(`${account} ${name}`) ?? "");
  }

  /** The replicas on this server whose data must be erased. */
  erasingAt(peer: PeerId): readonly ReplicaId[] {
    return [...this.erasing.keys()].filter((replica) => peerOf(replica) === peer);
  }

  /**
   * Returns the replica IDs for placing a stream on these servers. A server has at most one replica
   * of a group, so an existing replica is reused, whether it is assigned or leaving.
   */
  replicasAt(group: string, peers: readonly PeerId[], draw: IntegerSource): readonly ReplicaId[] {
    const known = this.streams.get(group);
    const there = [...(known?.replicas ?? []), ...(known?.leaving ?? [])];
    return peers.map(
      (peer) => there.find((replica) => peerOf(replica) === peer) ?? newReplicaId(peer, draw),
    );
  }

  encode(): Uint8Array {
    return encode(snapshotCodec, {
      servers: [...this.servers.values()],
      streams: [...this.streams.values()],
      erasing: [...this.erasing].map(([replica, group]) => ({ replica, group })),
      leaving: [...this.leaving],
      left: [...this.left],
      isDissolved: this.isDissolved || undefined,
    });
  }

  /**
   * Returns null if the bytes are unreadable, which the caller must never treat as an empty state.
   */
  static decode(encoded: Uint8Array): MetaState | null {
    const snapshot = decode(snapshotCodec, encoded);
    if (snapshot === null) {
      return null;
    }
    const state = new MetaState();
    state.isDissolved = snapshot.isDissolved === true;
    for (const server of snapshot.servers) {
      state.servers.set(server.peer, server);
    }
    for (const placed of snapshot.streams) {
      state.loads.replace(state.streams.get(placed.stream.group), placed);
      state.streams.set(placed.stream.group, placed);
      state.#named.set(nameOf(placed.stream), placed.stream.group);
    }
    for (const { replica, group } of snapshot.erasing) {
      state.erasing.set(replica, group);
    }
    for (const peer of snapshot.leaving) {
      state.leaving.add(peer);
    }
    for (const peer of snapshot.left) {
      state.left.add(peer);
    }
    return state;
  }

  /** The server will never return, so its pending erasures are dropped. */
  #serverGone(peer: PeerId): void {
    this.servers.delete(peer);
    this.leaving.delete(peer);
    this.left.delete(peer);
    for (const replica of this.erasingAt(peer)) {
      this.erasing.delete(replica);
    }
  }

  /** Pending erasures are kept, in case the server rejoins. */
  #serverLeft(peer: PeerId): void {
    this.leaving.delete(peer);
    if (this.servers.delete(peer)) {
      this.left.add(peer);
    }
  }

  /**
   * If two streams are created concurrently under one name, the first wins. A stream deleted in the
   * meantime is not recreated.
   */
  #stream(stream: MetaStream): void {
    const known = this.streams.get(stream.group);
    const named = nameOf(stream);
    if (known !== undefined) {
      this.#put(stream.group, { ...known, stream });
    } else if (
      !this.#named.has(named) &&
      !stream.initialMembers.some((id) => this.erasing.has(id))
    ) {
      this.#named.set(named, stream.group);
      const { initialMembers: replicas } = stream;
      const settled = { leaving: [], placement: 0, avoided: [], origin: null };
      this.#put(stream.group, { stream, replicas, ...settled });
    }
  }

  /** The entry may be repeated or arrive late, so it never overwrites an existing stream. */
  #brought(stream: MetaStream): void {
    if (!this.streams.has(stream.group)) {
      this.#stream(stream);
    }
  }

  #streamGone(group: string): void {
    const known = this.streams.get(group);
    for (const replica of [...(known?.replicas ?? []), ...(known?.leaving ?? [])]) {
      this.#erase(group, replica);
    }
    this.loads.replace(known, undefined);
    this.streams.delete(group);
    this.deleted.add(group);
    this.changed.add(group);
    if (known !== undefined) {
      this.#named.delete(nameOf(known.stream));
    }
  }

  /**
   * A replica that is being erased is never assigned again, even by an entry proposed before the
   * erasure.
   */
  #replicas({ group, replicas: wanted, avoided, atMillis = 0 }: MovedReplicas): void {
    const known = this.streams.get(group);
    const replicas = wanted.filter((replica) => !this.erasing.has(replica));
    // If no requested replica remains, the assignment is unchanged, because a stream always has at
    // least one replica.
    if (known !== undefined && replicas.length > 0) {
      const all = [...known.leaving, ...known.replicas];
      const leaving = all.filter((replica) => !replicas.includes(replica));
      const { description } = known.stream;
      const isMoved = !isSameSet(replicas, known.replicas);
      const before = known.origin ?? (isMoved ? { replicas: known.replicas, description } : null);
      const origin = before && { ...before, changedMillis: atMillis };
      const placement = known.placement + 1;
      this.#put(group, { ...known, replicas, leaving, placement, origin, avoided });
    }
  }

  #settled(group: string, placement: number): void {
    const known = this.streams.get(group);
    if (known?.placement === placement && known.leaving.length === 0) {
      this.#put(group, { ...known, origin: null });
    }
  }

  #release(group: string, replica: ReplicaId, placement: number): void {
    const known = this.streams.get(group);
    if (known?.placement === placement && known.leaving.includes(replica)) {
      const leaving = known.leaving.filter((one) => one !== replica);
      this.#put(group, { ...known, leaving });
      this.#erase(group, replica);
    }
  }

  #reclaimed(group: string, replica: ReplicaId, by: ReplicaId): void {
    const known = this.streams.get(group);
    if (known?.leaving.length === 0 && isSameSet(known.replicas, [replica])) {
      this.#put(group, { ...known, replicas: [by], placement: known.placement + 1 });
      this.#erase(group, replica);
    }
  }

  /** The old replica stays a member of the group until the leader has added the new one. */
  #replaced(group: string, replica: ReplicaId, by: ReplicaId): void {
    const known = this.streams.get(group);
    if (known?.replicas.includes(replica)) {
      const replicas = known.replicas.map((one) => (one === replica ? by : one));
      const leaving = [...known.leaving, replica];
      this.#put(group, { ...known, replicas, leaving, placement: known.placement + 1 });
    }
  }

  #erase(group: string, replica: ReplicaId): void {
    const peer = peerOf(replica);
    if (this.servers.has(peer) || this.left.has(peer)) {
      this.erasing.set(replica, group);
    }
  }
}

function nameOf({ account, name }: MetaStream): string {
  return `${account} ${name}`;
}

function isSameSet(some: readonly ReplicaId[], others: readonly ReplicaId[]): boolean {
  return some.length === others.length && some.every((one) => others.includes(one));
}

/** How a snapshot encodes the origin of a change in progress. */
const originForms = { none: 0, undated: 1, dated: 2 } as const;

const undatedOrigin = record<Omit<StreamOrigin, "changedMillis">>({
  replicas: list(text()),
  description: bytes,
});

const originCodec: Codec<StreamOrigin | null> = {
  write: (writer, origin) => {
    writer.byte(origin === null ? originForms.none : originForms.dated);
    if (origin !== null) {
      undatedOrigin.write(writer, origin);
      writer.number(origin.changedMillis);
    }
  },
  read: (reader) => {
    const form = reader.byte();
    const origin = form === originForms.none ? null : undatedOrigin.read(reader);
    return origin && { ...origin, changedMillis: form === originForms.dated ? reader.number() : 0 };
  },
};

const placedCodec = record<PlacedStream>({
  stream: streamCodec,
  replicas: list(text()),
  leaving: list(text()),
  placement: number,
  avoided: list(text()),
  origin: originCodec,
});

const snapshotCodec = record({
  servers: list(serverCodec),
  streams: list(placedCodec),
  erasing: list(record({ replica: text<ReplicaId>(), group: text() })),
  leaving: list(text<PeerId>()),
  left: list(text<PeerId>()),
  isDissolved: trailing(flag),
});

/**
 * The replicas of one stream, assigned or leaving, that this server should have. Absence from the
 * list is not an instruction to erase.
 */
export function assignmentsIn(
  { stream, replicas, leaving }: PlacedStream,
  peer: PeerId,
): readonly ReplicaAssignment[] {
  const { group, initialMembers } = stream;
  return [...replicas, ...leaving]
    .filter((replica) => peerOf(replica) === peer)
    .map((replica) => ({
      group,
      replica,
      initialMembers: initialMembers.includes(replica) ? initialMembers : [],
    }));
}

/** Whether the stream has several replicas, and its group has completed the last change of them. */
export function isFullyReplicated({ replicas, leaving, origin }: PlacedStream): boolean {
  return replicas.length > 1 && leaving.length === 0 && origin === null;
}
