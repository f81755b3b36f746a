// Defines the manifest, which describes one point of a backup directory, and converts it to and
// from JSON. docs/internals/backups.md describes the format.

import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";

export const formatVersion = 1;
export const packIdForm: RegExp = /^[0-9a-f]{32}$/;

/** A zstd frame in a pack. */
export interface Blob {
  readonly pack: string;
  readonly offset: number;
  readonly length: number;
  /** The XXH64 of the frame, in base 16. */
  readonly hash: string;
}

/** A blob of messages, of which some may have been removed before the point. */
export interface Block extends Blob {
  readonly first: number;
  /** Any later messages of the blob do not belong to the point. */
  readonly last: number;
  /** The number and uncompressed size of all messages in the blob. */
  readonly count: number;
  readonly size: number;
}

export interface SavedState {
  readonly messages: number;
  readonly bytes: number;
  readonly first_seq: number;
  readonly first_ts: string;
  readonly last_seq: number;
  readonly last_ts: string;
}

export interface SavedStream {
  readonly name: string;
  /** Identifies a full copy and its increments. Within them, a sequence has only one message. */
  readonly chain: string;
  readonly created: string;
  /** JSON text, because it may have integers beyond 2^53. */
  readonly config: string;
  readonly state: SavedState;
  /** The stream's positions in its mirror or sources, as the server reported them. */
  readonly origins: JsonObject | null;
  /** The messages are those that the stream had at one moment. */
  readonly exact: boolean;
  /** How many messages were removed before they could be read; 0 if that is not recorded. */
  readonly unread: number;
  /** The server can transfer only the new messages. */
  readonly incremental: boolean;
  /** Identifies the newest message; see `anchorOf`. */
  readonly anchor: string;
  /** Null if there are none. */
  readonly consumers: Blob | null;
  /** The sequences that have a message: a whole set, followed by changes to it. */
  readonly live: readonly Blob[];
  /** In the order of their sequences. */
  readonly blocks: readonly Block[];
}

export interface Manifest {
  /** "" if the server does not report it. */
  readonly account: string;
  /** The user has chosen the streams. */
  readonly selected: boolean;
  /** No job that was moving between the streams is missing. */
  readonly consistent: boolean;
  /** The streams that could not be read. */
  readonly missing: readonly string[];
  /** When a prune wrote this manifest in place of another; 0 for the first one of a point. */
  readonly rewritten_ms: number;
  readonly streams: readonly SavedStream[];
}

export function blobsOf({ consumers, live, blocks }: SavedStream): readonly Blob[] {
  return [...(consumers === null ? [] : [consumers]), ...live, ...blocks];
}

export function blobKey({ pack, offset }: Blob): string {
  return `${pack} ${offset}`;
}

/** Whether the point has every stream of its account. */
export function isWhole({ selected, missing }: Manifest): boolean {
  return !selected && missing.length === 0;
}

export function savedStateOf(state: Fields): SavedState {
  return {
    messages: state.integer("messages", 0),
    bytes: state.integer("bytes", 0),
    first_seq: state.integer("first_seq", 0),
    first_ts: state.string("first_ts", ""),
    last_seq: state.integer("last_seq", 0),
    last_ts: state.string("last_ts", ""),
  };
}

/** Returns null if the object is not a manifest of this version. */
export function manifestOf(object: JsonObject): Manifest | null {
  const fields = new Fields(object);
  const streams = fields.array("streams").map(savedStreamOf);
  const manifest = {
    account: fields.string("account", ""),
    selected: fields.boolean("selected", false),
    consistent: fields.boolean("consistent", false),
    missing: fields.strings("missing"),
    rewritten_ms: fields.integer("rewritten_ms", 0),
  };
  return fields.problem === null && streams.every((stream) => stream !== null)
    ? { ...manifest, streams }
    : null;
}

function savedStreamOf(value: unknown): SavedStream | null {
  const fields = new Fields(isJsonObject(value) ? value : {});
  const state = new Fields(fields.object("state") ?? {});
  const consumers = fields.object("consumers");
  const live = fields.array("live");
  const blocks = fields.array("blocks");
  const stream = {
    name: fields.string("name", ""),
    chain: fields.string("chain", ""),
    created: fields.string("created", ""),
    config: fields.string("config", ""),
    state: savedStateOf(state),
    origins: fields.object("origins"),
    exact: fields.boolean("exact", false),
    unread: fields.integer("unread", 0),
    incremental: fields.boolean("incremental", false),
    anchor: fields.string("anchor", ""),
  };
  const isValid = stream.name !== "" && fields.problem === null && state.problem === null;
  const hasBlobs = (consumers === null || isBlob(consumers)) && live.every(isBlob);
  return isValid && hasBlobs && blocks.every(isBlock)
    ? { ...stream, consumers, live, blocks }
    : null;
}

function isBlob(value: unknown): value is Blob {
  const { pack, offset, length, hash }: JsonObject = isJsonObject(value) ? value : {};
  const hasNames = typeof pack === "string" && packIdForm.test(pack) && typeof hash === "string";
  return hasNames && [offset, length].every(isCount);
}

function isBlock(value: unknown): value is Block {
  const { first, last, count, size }: JsonObject = isJsonObject(value) ? value : {};
  return isBlob(value) && [first, last, count, size].every(isCount);
}

function isCount(value: unknown): boolean {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
