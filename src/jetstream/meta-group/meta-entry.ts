// Defines and encodes the entries of the meta group's log: which servers and streams exist, and
// where the replicas are assigned. A replica's data is erased only by an entry that names the
// replica, and the meta state lists it until the erasure is confirmed.

import { equalBytes } from "../../base/bytes.ts";
import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";
import {
  bytes,
  type Codec,
  configuredName,
  decode,
  encode,
  flag,
  limit,
  list,
  number,
  record,
  text,
  trailing,
  variants,
} from "../codec.ts";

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
  /**
   * The name of the stream's Raft group. It is never reused, not even for a stream of the same
   * name.
   */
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
  /**
   * An operator is removing the server from the cluster; its replicas are moved to other servers.
   */
  | { readonly kind: "serverLeaving"; readonly peer: PeerId }
  /** The server has been removed. It returns only if it asks to join again. */
  | { readonly kind: "serverLeft"; readonly peer: PeerId }
  /** The group has no streams and ends, so that its servers can join another. */
  | { readonly kind: "dissolved" }
  /** A stream was created, or its configuration was updated. */
  | { readonly kind: "stream"; readonly stream: MetaStream }
  | { readonly kind: "streamGone"; readonly group: string }
  /**
   * Registers an unreplicated stream that a server already had, for example from before it joined
   * the cluster.
   */
  | { readonly kind: "brought"; readonly stream: MetaStream }
  /** Assigns a stream's replicas. */
  | {
      readonly kind: "replicas";
      readonly group: string;
      readonly replicas: readonly ReplicaId[];
      /**
       * Servers that must not get a replica, even though the stream has too few. The list applies
       * until it has them all.
       */
      readonly avoided: readonly PeerId[];
      /** The time of the assignment, by the meta leader's clock. */
      readonly atMillis?: number;
    }
  /** The group's members match this placement, so the move is complete. */
  | { readonly kind: "settled"; readonly group: string; readonly placement: number }
  /**
   * The replica has left its group, and its data may be erased. Ignored unless `placement` is the
   * latest one.
   */
  | {
      readonly kind: "release";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly placement: number;
    }
  /** The replica's data has been erased. */
  | { readonly kind: "erased"; readonly replica: ReplicaId }
  /**
   * The stream's only replica is empty, and a server that has its messages takes over without
   * copying anything.
   */
  | {
      readonly kind: "reclaimed";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly by: ReplicaId;
    }
  /** The replica may have lost its votes, so a new replica on the same server replaces it. */
  | {
      readonly kind: "replaced";
      readonly group: string;
      readonly replica: ReplicaId;
      readonly by: ReplicaId;
    };

export const serverCodec: Codec<MetaServer> = record<MetaServer>({
  peer: text(),
  name: configuredName,
  cluster: configuredName,
  tags: list(configuredName),
  fileBytes: limit,
  memoryBytes: limit,
});

export const streamCodec: Codec<MetaStream> = record<MetaStream>({
  group: text(),
  account: configuredName,
  name: text(),
  initialMembers: list(text()),
  isInMemory: flag,
  maxBytes: number,
  description: bytes,
});

const entryCodec = variants<MetaEntry>({
  server: [0, { server: serverCodec }],
  serverGone: [1, { peer: text() }],
  stream: [2, { stream: streamCodec }],
  streamGone: [3, { group: text() }],
  replicas: [
    4,
    { group: text(), replicas: list(text()), avoided: list(text()), atMillis: trailing(number) },
  ],
  release: [5, { group: text(), replica: text(), placement: number }],
  erased: [6, { replica: text() }],
  replaced: [7, { group: text(), replica: text(), by: text() }],
  brought: [8, { stream: streamCodec }],
  serverLeaving: [9, { peer: text() }],
  serverLeft: [10, { peer: text() }],
  settled: [11, { group: text(), placement: number }],
  reclaimed: [12, { group: text(), replica: text(), by: text() }],
  dissolved: [13, {}],
});

export function encodeMetaEntry(entry: MetaEntry): Uint8Array {
  return encode(entryCodec, entry);
}

/** Returns null for a malformed entry or one of a later version. */
export function readMetaEntry(encoded: Uint8Array): MetaEntry | null {
  return decode(entryCodec, encoded);
}

export function isSameServer(one: MetaServer, other: MetaServer): boolean {
  // The encoding rounds the limits, so records that differ may still be stored alike.
  return (
    hasEqualFields(one, other) || equalBytes(encode(serverCodec, one), encode(serverCodec, other))
  );
}

function hasEqualFields(one: MetaServer, other: MetaServer): boolean {
  return (
    one.peer === other.peer &&
    one.name === other.name &&
    one.cluster === other.cluster &&
    one.fileBytes === other.fileBytes &&
    one.memoryBytes === other.memoryBytes &&
    one.tags.length === other.tags.length &&
    one.tags.every((tag, at) => tag === other.tags[at])
  );
}
