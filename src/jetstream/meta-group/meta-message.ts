// Encodes the messages that servers exchange about the meta group: bootstrap messages, join
// requests and reports to the leader. Received bytes are untrusted and are validated.

import type { PeerId, ReplicaId } from "../../replication/replica-id.ts";
import {
  bytes,
  type Codec,
  configuredName,
  decode,
  encode,
  flag,
  list,
  nullable,
  record,
  text,
  trailing,
  variants,
} from "../codec.ts";
import type { Bootstrap, BootstrapMessage, FoundGroup, SavedBootstrap } from "./bootstrap.ts";
import { encodeMetaEntry, type MetaEntry, readMetaEntry } from "./meta-entry.ts";

export type MemberMessage =
  /** The sender has a replica of the group and asks to become a member. */
  | { readonly kind: "join"; readonly group: string; readonly replica: ReplicaId }
  /** Precedes a `join` if the sender's log lists it as a voter. */
  | { readonly kind: "voter"; readonly group: string }
  | { readonly kind: "report"; readonly group: string; readonly entry: MetaEntry };

export type DissolutionMessage =
  /** The sender belongs to another group than the receiver, and that group has a leader. */
  | { readonly kind: "rival"; readonly group: string; readonly isEmpty: boolean }
  /** To the leader: the sender is a leaf node of a hub that belongs to this other group. */
  | { readonly kind: "hub"; readonly group: string }
  /** The group has committed its dissolution. */
  | { readonly kind: "dissolved"; readonly group: string };

export type SurveyMessage =
  /** Which of these streams does the receiver have without a Raft group? */
  | { readonly kind: "askStreams"; readonly account: string; readonly names: readonly string[] }
  /** The response. `group` is the sender's meta group, or "" if it would join any other. */
  | { readonly kind: "localStreams"; readonly group: string; readonly names: readonly string[] };

export type MetaMessage = BootstrapMessage | MemberMessage | DissolutionMessage | SurveyMessage;

/** Names are restricted because they become parts of subjects and file paths. */
function name<T extends string>(): Codec<T> {
  return text(/^[0-9A-Za-z_-]{1,100}$/);
}

const nameOrNone = text(/^[0-9A-Za-z_-]{0,100}$/);
const bootstrap = record<Bootstrap>({ id: name(), peers: list(name()) });
const foundGroup = record<FoundGroup>({ id: name(), peers: list(name()), replicas: list(name()) });

const nestedEntry: Codec<MetaEntry> = {
  write: (writer, entry) => bytes.write(writer, encodeMetaEntry(entry)),
  read: (reader) => {
    const entry = readMetaEntry(reader.range());
    reader.isBroken ||= entry === null;
    return entry as MetaEntry;
  },
};

const messageCodec = variants<MetaMessage>({
  ask: [0, {}],
  tell: [1, { group: nameOrNone, isFree: flag, isAlone: flag }],
  propose: [2, { bootstrap }],
  promise: [3, { id: name(), replica: name() }],
  found: [4, { group: foundGroup }],
  askVoid: [5, { bootstrap }],
  voided: [6, { id: name() }],
  join: [100, { group: name(), replica: name() }],
  report: [101, { group: name(), entry: nestedEntry }],
  voter: [102, { group: name() }],
  rival: [103, { group: name(), isEmpty: flag }],
  dissolved: [104, { group: name() }],
  hub: [105, { group: name() }],
  askStreams: [110, { account: configuredName, names: list(configuredName) }],
  localStreams: [111, { group: nameOrNone, names: list(configuredName) }],
});

export function encodeMetaMessage(message: MetaMessage): Uint8Array {
  return encode(messageCodec, message);
}

/** Returns null for a malformed message or one of a later version. */
export function readMetaMessage(encoded: Uint8Array): MetaMessage | null {
  return decode(messageCodec, encoded);
}

/** The bootstrap state on disk, with the peer ID of the server that owns it. */
interface OwnedBootstrap {
  readonly owner: PeerId;
  readonly saved: SavedBootstrap;
}

const savedCodec = record<OwnedBootstrap>({
  owner: name(),
  saved: record<SavedBootstrap>({
    group: nameOrNone,
    voided: list(name()),
    promised: nullable(bootstrap),
    begun: nullable(foundGroup),
    dissolved: trailing(list(name())),
  }),
});

export function encodeBootstrap(owner: PeerId, saved: SavedBootstrap): Uint8Array {
  return encode(savedCodec, { owner, saved });
}

export function readSavedBootstrap(encoded: Uint8Array): OwnedBootstrap | null {
  return decode(savedCodec, encoded);
}
