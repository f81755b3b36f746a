// What happens to the cluster as a whole, as facts in the log of the meta group: who exists, which streams there are, and where
// their replicas are to be. Data goes only by an entry that names the replica, and its place is kept until that is done.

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
  /** What it may keep. */
  readonly fileBytes: number;
  readonly memoryBytes: number;
}

export interface MetaStream {
  /** Of the log. It is never used again, also not for a stream of the same name. */
  readonly group: string;
  readonly account: string;
  readonly name: string;
  /** With these it began. */
  readonly initialMembers: readonly ReplicaId[];
  readonly isInMemory: boolean;
  /** 0 is no limit. */
  readonly maxBytes: number;
  /** The stream's configuration, as the stream itself writes it. */
  readonly description: Uint8Array;
}

export type MetaEntry =
  /** It came, or says something new of itself. */
  | { readonly kind: "server"; readonly server: MetaServer }
  /** It will not come back. */
  | { readonly kind: "serverGone"; readonly peer: PeerId }
  /** An administrator wants it out of the cluster: what it has goes elsewhere. */
  | { readonly kind: "serverLeaving"; readonly peer: PeerId }
  /** It is out, and comes back only when it asks to. */
  | { readonly kind: "serverLeft"; readonly peer: PeerId }
  /** It was made, or has another configuration. */
  | { readonly kind: "stream"; readonly stream: MetaStream }
  | { readonly kind: "streamGone"; readonly group: string }
  /** A server had it before it was in the cluster, alone. */
  | { readonly kind: "brought"; readonly stream: MetaStream }
  /** Where the replicas are to be from now on. */
  | {
      readonly kind: "replicas";
      readonly group: string;
      readonly replicas: readonly ReplicaId[];
      /** They get none, though some are missing, until none is. */
      readonly avoided: readonly PeerId[];
      /** When it was decided, by the clock of who led the group. */
      readonly atMillis?: number;
    }
  /** The group has exactly those of this placement: nothing is left of a move. */
  | { readonly kind: "settled"; readonly group: string; readonly placement: number }
  /** The group goes on without it: its data may go. Of another placement than the last it says nothing. */
  | {
      readonly kind: "release";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly placement: number;
    }
  /** Its data is gone. */
  | { readonly kind: "erased"; readonly replica: ReplicaId }
  /** It may have lost what it voted: another one on the same server takes its place. */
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

/** Null: this is no entry, or one of a later version. */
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
