// Defines and encodes the entries of the meta group's log: which servers and streams exist, and where the replicas are assigned.
// A replica's data is erased only by an entry that names the replica, and the meta state lists it until the erasure is confirmed.

import { equalBytes } from "../../base/bytes.ts";
import { VarintReader } from "../../base/varint-reader.ts";
import { VarintWriter } from "../../base/varint-writer.ts";
import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";

export const metaVersion = 1;

export interface MetaServer {
  readonly peer: PeerId;
  readonly name: string;
  readonly cluster: string;
  readonly tags: readonly string[];
  /** The server's storage limits. */
  readonly fileBytes: number;
  readonly memoryBytes: number;
}

export interface MetaStream {
  /** The name of the stream's Raft group. It is never reused, not even for a stream of the same name. */
  readonly group: string;
  readonly account: string;
  readonly name: string;
  /** The replicas with which the group was bootstrapped. */
  readonly initialMembers: readonly ReplicaId[];
  readonly isInMemory: boolean;
  /** 0 means no limit. */
  readonly maxBytes: number;
  /** The stream's stored configuration, in its on-disk format. */
  readonly description: Uint8Array;
}

export type MetaEntry =
  /** A server has joined, or has updated its record. */
  | { readonly kind: "server"; readonly server: MetaServer }
  /** A server identity is permanently retired. */
  | { readonly kind: "serverGone"; readonly peer: PeerId }
  /** An operator is removing the server from the cluster; its replicas are moved to other servers. */
  | { readonly kind: "serverLeaving"; readonly peer: PeerId }
  /** The server has been removed. It returns only if it asks to join again. */
  | { readonly kind: "serverLeft"; readonly peer: PeerId }
  /** A stream was created, or its configuration was updated. */
  | { readonly kind: "stream"; readonly stream: MetaStream }
  | { readonly kind: "streamGone"; readonly group: string }
  /** Registers an unreplicated stream that a server already had, for example from before it joined the cluster. */
  | { readonly kind: "brought"; readonly stream: MetaStream }
  /** Assigns a stream's replicas. */
  | {
      readonly kind: "replicas";
      readonly group: string;
      readonly replicas: readonly ReplicaId[];
      /** Servers that must not get a replica, even though the stream has too few. The list applies until it has them all. */
      readonly avoided: readonly PeerId[];
      /** The time of the assignment, by the meta leader's clock. */
      readonly atMillis?: number;
    }
  /** The group's members match this placement, so the move is complete. */
  | { readonly kind: "settled"; readonly group: string; readonly placement: number }
  /** The replica has left its group, and its data may be erased. Ignored unless `placement` is the latest one. */
  | {
      readonly kind: "release";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly placement: number;
    }
  /** The replica's data has been erased. */
  | { readonly kind: "erased"; readonly replica: ReplicaId }
  /** The replica may have lost its votes, so a new replica on the same server replaces it. */
  | {
      readonly kind: "replaced";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly by: ReplicaId;
    };

const kinds: readonly MetaEntry["kind"][] = [
  "server",
  "serverGone",
  "stream",
  "streamGone",
  "replicas",
  "release",
  "erased",
  "replaced",
  "brought",
  "serverLeaving",
  "serverLeft",
  "settled",
];

export function encodeMetaEntry(entry: MetaEntry): Uint8Array {
  const writer = new VarintWriter();
  writer.byte(metaVersion);
  writer.byte(kinds.indexOf(entry.kind));
  switch (entry.kind) {
    case "server":
      writeServer(writer, entry.server);
      break;
    case "serverGone":
    case "serverLeaving":
    case "serverLeft":
      writer.text(entry.peer);
      break;
    case "stream":
    case "brought":
      writeStream(writer, entry.stream);
      break;
    case "streamGone":
      writer.text(entry.group);
      break;
    case "replicas":
      writer.text(entry.group);
      writeTexts(writer, entry.replicas);
      writeTexts(writer, entry.avoided);
      if (entry.atMillis !== undefined) {
        writer.number(entry.atMillis);
      }
      break;
    case "settled":
      writer.text(entry.group);
      writer.number(entry.placement);
      break;
    case "release":
      writer.text(entry.group);
      writer.text(entry.replica);
      writer.number(entry.placement);
      break;
    case "erased":
      writer.text(entry.replica);
      break;
    case "replaced":
      writer.text(entry.group);
      writer.text(entry.replica);
      writer.text(entry.by);
      break;
    default:
  }
  return writer.bytes.slice();
}

/** Returns null for a malformed entry or one of a later version. */
export function readMetaEntry(bytes: Uint8Array): MetaEntry | null {
  const reader = new VarintReader(bytes);
  if (reader.byte() !== metaVersion) {
    return null;
  }
  const entry = readKind(reader, kinds[reader.byte()]);
  return reader.isBroken || !reader.isAtEnd ? null : entry;
}

function readKind(reader: VarintReader, kind: MetaEntry["kind"] | undefined): MetaEntry | null {
  switch (kind) {
    case "server":
      return { kind, server: readServer(reader) };
    case "serverGone":
    case "serverLeaving":
    case "serverLeft":
      return { kind, peer: reader.text() as PeerId };
    case "stream":
    case "brought":
      return { kind, stream: readStream(reader) };
    case "streamGone":
      return { kind, group: reader.text() };
    case "replicas": {
      const [group, replicas] = [reader.text(), readTexts<ReplicaId>(reader)];
      const avoided = readTexts<PeerId>(reader);
      const at = reader.isAtEnd ? {} : { atMillis: reader.number() };
      return { kind, group, replicas, avoided, ...at };
    }
    case "settled":
      return { kind, group: reader.text(), placement: reader.number() };
    case "release":
      return {
        kind,
        group: reader.text(),
        replica: reader.text() as ReplicaId,
        placement: reader.number(),
      };
    case "erased":
      return { kind, replica: reader.text() as ReplicaId };
    case "replaced": {
      const [group, replica, by] = [reader.text(), reader.text(), reader.text()];
      return { kind, group, replica: replica as ReplicaId, by: by as ReplicaId };
    }
    default:
      return null;
  }
}

export function isSameServer(one: MetaServer, other: MetaServer): boolean {
  const bytes = (server: MetaServer): Uint8Array => encodeMetaEntry({ kind: "server", server });
  return equalBytes(bytes(one), bytes(other));
}

export function writeServer(writer: VarintWriter, server: MetaServer): void {
  writer.text(server.peer);
  writer.text(server.name);
  writer.text(server.cluster);
  writeTexts(writer, server.tags);
  writer.number(server.fileBytes);
  writer.number(server.memoryBytes);
}

export function readServer(reader: VarintReader): MetaServer {
  return {
    peer: reader.text() as PeerId,
    name: reader.text(),
    cluster: reader.text(),
    tags: readTexts(reader),
    fileBytes: reader.number(),
    memoryBytes: reader.number(),
  };
}

export function writeStream(writer: VarintWriter, stream: MetaStream): void {
  const { description } = stream;
  writer.text(stream.group);
  writer.text(stream.account);
  writer.text(stream.name);
  writeTexts(writer, stream.initialMembers);
  writer.byte(stream.isInMemory ? 1 : 0);
  writer.number(stream.maxBytes);
  writer.range(description, 0, description.length);
}

export function readStream(reader: VarintReader): MetaStream {
  return {
    group: reader.text(),
    account: reader.text(),
    name: reader.text(),
    initialMembers: readTexts(reader),
    isInMemory: reader.byte() === 1,
    maxBytes: reader.number(),
    description: reader.range().slice(),
  };
}

export function writeTexts(writer: VarintWriter, texts: readonly string[]): void {
  writer.number(texts.length);
  for (const text of texts) {
    writer.text(text);
  }
}

export function readTexts<T extends string>(reader: VarintReader): readonly T[] {
  const texts: T[] = [];
  for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
    texts.push(reader.text() as T);
  }
  return texts;
}
