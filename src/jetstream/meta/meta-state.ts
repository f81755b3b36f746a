// What the meta group knows: servers, streams, and replicas that are wanted, still needed, or to be erased. Applying an entry
// never refuses, and changes nothing the second time.

import { unreachable } from "../../base/assert.ts";
import type { IntegerSource } from "../../base/ids.ts";
import { VarintReader } from "../../base/varint-reader.ts";
import { VarintWriter } from "../../base/varint-writer.ts";
import { newReplicaId, type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import {
  type MetaEntry,
  type MetaServer,
  type MetaStream,
  metaVersion,
  readServer,
  readStream,
  readTexts,
  writeServer,
  writeStream,
  writeTexts,
} from "./meta-entry.ts";

export interface PlacedStream {
  readonly stream: MetaStream;
  /** Where its replicas are to be. */
  readonly replicas: readonly ReplicaId[];
  /** Not wanted any more, and perhaps still needed: they stay until the group goes on without them. */
  readonly leaving: readonly ReplicaId[];
  /** How often that was changed. */
  readonly placement: number;
  /** As it was before the changes that are under way; null: there are none. */
  readonly origin: StreamOrigin | null;
  /** They get no replica, though some are missing. */
  readonly avoided: readonly PeerId[];
}

export interface StreamOrigin {
  readonly replicas: readonly ReplicaId[];
  readonly description: Uint8Array;
  /** When the last change was decided; 0: it is not known. */
  readonly changedMillis: number;
}

type MovedReplicas = Extract<MetaEntry, { readonly kind: "replicas" }>;

/** What is to be on one server, and what is to go. */
export interface ReplicaAssignment {
  readonly group: string;
  readonly replica: ReplicaId;
  /** It began the group with these; none: it joins. */
  readonly initialMembers: readonly ReplicaId[];
}

export class MetaState {
  readonly servers: Map<PeerId, MetaServer> = new Map();
  /** By the name of their group. */
  readonly streams: Map<string, PlacedStream> = new Map();
  /** Replicas whose data is to go, and of which group they were. */
  readonly erasing: Map<ReplicaId, string> = new Map();
  /** Servers that are to leave the cluster. */
  readonly leaving: Set<PeerId> = new Set();
  /** Servers that did, and may come back. */
  readonly left: Set<PeerId> = new Set();
  /** Streams of which something is new. Whoever sees to them takes them out. */
  readonly changed: Set<string> = new Set();
  /** Groups by account and name of their streams. */
  readonly #named: Map<string, string> = new Map();

  #put(group: string, placed: PlacedStream): void {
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
      case "replaced":
        this.#replaced(entry.group, entry.replica, entry.by);
        break;
      default:
        unreachable(entry);
    }
  }

  /** The stream of this name; there is one at most. */
  find(account: string, name: string): PlacedStream | undefined {
    return this.streams.get(this.#named.get(`${account} ${name}`) ?? "");
  }

  /** Replicas that are to be on this server. What is missing here is no order to erase anything. */
  wantedAt(peer: PeerId): readonly ReplicaAssignment[] {
    return [...this.streams.values()].flatMap((placed) => assignmentsIn(placed, peer));
  }

  /** Replicas on this server whose data is to go. */
  erasingAt(peer: PeerId): readonly ReplicaId[] {
    return [...this.erasing.keys()].filter((replica) => peerOf(replica) === peer);
  }

  /**
   * The replicas of a stream that is to be on these servers. A server has one of each group: what is there already, wanted or
   * not, is taken.
   */
  replicasAt(group: string, peers: readonly PeerId[], draw: IntegerSource): readonly ReplicaId[] {
    const known = this.streams.get(group);
    const there = [...(known?.replicas ?? []), ...(known?.leaving ?? [])];
    return peers.map(
      (peer) => there.find((replica) => peerOf(replica) === peer) ?? newReplicaId(peer, draw),
    );
  }

  encode(): Uint8Array {
    const writer = new VarintWriter();
    writer.byte(metaVersion);
    writer.number(this.servers.size);
    for (const server of this.servers.values()) {
      writeServer(writer, server);
    }
    writer.number(this.streams.size);
    for (const placed of this.streams.values()) {
      writeStream(writer, placed.stream);
      writeTexts(writer, placed.replicas);
      writeTexts(writer, placed.leaving);
      writer.number(placed.placement);
      writeTexts(writer, placed.avoided);
      writeOrigin(writer, placed.origin);
    }
    writer.number(this.erasing.size);
    for (const [replica, group] of this.erasing) {
      writer.text(replica);
      writer.text(group);
    }
    writeTexts(writer, [...this.leaving]);
    writeTexts(writer, [...this.left]);
    return writer.bytes.slice();
  }

  /** Null: it cannot be read, which is never taken for an empty one. */
  static decode(bytes: Uint8Array): MetaState | null {
    const reader = new VarintReader(bytes);
    const state = new MetaState();
    const isKnown = reader.byte() === metaVersion;
    for (let left = isKnown ? reader.number() : 0; left > 0 && !reader.isBroken; left--) {
      const server = readServer(reader);
      state.servers.set(server.peer, server);
    }
    for (let left = isKnown ? reader.number() : 0; left > 0 && !reader.isBroken; left--) {
      const stream = readStream(reader);
      const [replicas, leaving] = [readTexts<ReplicaId>(reader), readTexts<ReplicaId>(reader)];
      const placement = reader.number();
      const avoided = readTexts<PeerId>(reader);
      const origin = readOrigin(reader);
      const placed = { stream, replicas, leaving, placement, avoided, origin };
      state.streams.set(stream.group, placed);
      state.#named.set(nameOf(stream), stream.group);
    }
    for (let left = isKnown ? reader.number() : 0; left > 0 && !reader.isBroken; left--) {
      state.erasing.set(reader.text() as ReplicaId, reader.text());
    }
    for (const [peers, set] of [
      [readTexts<PeerId>(reader), state.leaving],
      [readTexts<PeerId>(reader), state.left],
    ] as const) {
      for (const peer of peers) {
        set.add(peer);
      }
    }
    return isKnown && !reader.isBroken && reader.isAtEnd ? state : null;
  }

  /** Nobody is left there to erase anything. */
  #serverGone(peer: PeerId): void {
    this.servers.delete(peer);
    this.leaving.delete(peer);
    this.left.delete(peer);
    for (const replica of this.erasingAt(peer)) {
      this.erasing.delete(replica);
    }
  }

  /** What is to go there goes if it ever comes back. */
  #serverLeft(peer: PeerId): void {
    this.leaving.delete(peer);
    if (this.servers.delete(peer)) {
      this.left.add(peer);
    }
  }

  /** Of two that were made at the same time under one name, the first counts; what was deleted meanwhile is not made again. */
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

  /** It may be said again, and late. */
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
    this.streams.delete(group);
    this.changed.add(group);
    if (known !== undefined) {
      this.#named.delete(nameOf(known.stream));
    }
  }

  /** One whose data goes does not come back, whoever wanted it meanwhile. */
  #replicas({ group, replicas: wanted, avoided, atMillis = 0 }: MovedReplicas): void {
    const known = this.streams.get(group);
    const replicas = wanted.filter((replica) => !this.erasing.has(replica));
    // With none of them left the stream stays where it is: it is never without a replica.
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

  /** The group still counts the old one until its leader has taken the new one in. */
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

/** What a state that was written down says of a change under way. */
const originForms = { none: 0, undated: 1, dated: 2 } as const;

function writeOrigin(writer: VarintWriter, origin: StreamOrigin | null): void {
  writer.byte(origin === null ? originForms.none : originForms.dated);
  if (origin !== null) {
    writeTexts(writer, origin.replicas);
    writer.range(origin.description, 0, origin.description.length);
    writer.number(origin.changedMillis);
  }
}

function readOrigin(reader: VarintReader): StreamOrigin | null {
  const form = reader.byte();
  if (form === originForms.none) {
    return null;
  }
  const [replicas, description] = [readTexts<ReplicaId>(reader), reader.range().slice()];
  const changedMillis = form === originForms.dated ? reader.number() : 0;
  return { replicas, description, changedMillis };
}

/** Of one stream. */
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
