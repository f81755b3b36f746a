// Defines the messages with which the replicas of a stream fetch lost messages and compare their
// contents, and encodes them with MessagePack. They travel as the questions and answers of a
// replica group.
//
// Every message starts with eight bytes 0xff, which distinguish it from the other messages between
// replicas.

import { Decoder, Encoder } from "@msgpack/msgpack";
import { isJsonObject } from "../../../formats/json-fields.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { StoreIntegrity } from "../../store/store-integrity.ts";
import type { Stream } from "../../stream/stream.ts";

/** Ascending, disjoint ranges of sequences, as a flat list: first, last, first, last. */
export type Runs = readonly number[];

/** Limits every list in a message. */
const maxListLength = 16_384;

/** Asks for messages that the sender has lost. */
export interface Fetch {
  readonly kind: "fetch";
  readonly wanted: Runs;
}

/**
 * The state of the wanted sequences below `next`. About a sequence that is not listed, the sender
 * can say nothing now.
 */
export interface Fetched {
  readonly kind: "fetched";
  /** Log entries of one message each. */
  readonly messages: readonly Uint8Array[];
  readonly lost: Runs;
  readonly removed: Runs;
  readonly next: number;
}

/** Asks whether a range has this digest, once the receiver has applied the log up to `index`. */
export interface Compare {
  readonly kind: "compare";
  readonly round: number;
  readonly index: number;
  readonly from: number;
  readonly below: number;
  /** The digest covers the contents of the messages, not only which of them are present. */
  readonly isDeep: boolean;
  readonly digest: number;
}

/** What a replica has in a range. Sequences that are neither present nor lost are removed. */
export interface Inventory {
  readonly below: number;
  readonly present: Runs;
  readonly lost: Runs;
  /** One for each present message in a deep comparison, otherwise empty. */
  readonly hashes: readonly number[];
}

export interface Compared {
  readonly kind: "compared";
  readonly round: number;
  /** The inventory reflects no log entry after this one. */
  readonly index: number;
  readonly hasSeenDamage: boolean;
  /** Null when the digests are equal. */
  readonly inventory: Inventory | null;
}

/** Asks the leader of a tiered stream to upload its backlog now. */
export interface Upload {
  readonly kind: "upload";
}

export type RepairMessage = Fetch | Fetched | Compare | Compared | Upload;

const prefixBytes = 8;
const prefixByte = 0xff;
const encoder: Encoder = new Encoder();
const decoder: Decoder = new Decoder({ maxArrayLength: maxListLength, maxMapLength: 32 });

/**
 * Declares what fetching lost messages and comparing digests both need from the replica they work
 * for.
 */
export interface RepairContext {
  readonly stream: Stream;
  readonly integrity: StoreIntegrity;
  /**
   * Whether this replica has found its own files damaged or incomplete since the server started.
   */
  hasSeenDamage(): boolean;
  /** The other members of the replica group. */
  peers(): readonly ReplicaId[];
  send(to: ReplicaId, message: RepairMessage): void;
  roundTripMillis(peer: ReplicaId): number;
  /** See `PeerPath.isOverdue`. */
  isOverdue(peer: ReplicaId, waitedMillis: number, timeoutMillis: number): boolean;
  /** Removes a present message that a committed entry is known to have removed. */
  drop(sequence: number): void;
  /** Names the stream in log lines. */
  readonly where: string;
}

export function encodeRepair(message: RepairMessage): Uint8Array {
  const body = encoder.encodeSharedRef(message);
  const bytes = new Uint8Array(prefixBytes + body.length).fill(prefixByte, 0, prefixBytes);
  bytes.set(body, prefixBytes);
  return bytes;
}

/** Returns null for malformed bytes and for kinds that a later release may add. */
export function decodeRepair(bytes: Uint8Array): RepairMessage | null {
  if (!bytes.subarray(0, prefixBytes).every((byte) => byte === prefixByte)) {
    return null;
  }
  let value: unknown;
  try {
    value = decoder.decode(bytes.subarray(prefixBytes));
  } catch {
    return null;
  }
  return isMessage(value) ? value : null;
}

type Shape = Readonly<Record<string, (value: unknown) => boolean>>;

const inventoryShape: Shape = {
  below: isCount,
  present: isRuns,
  lost: isRuns,
  hashes: (value) => Array.isArray(value) && value.every(isCount),
};

const shapes: ReadonlyMap<unknown, Shape> = new Map<RepairMessage["kind"], Shape>([
  ["fetch", { wanted: isRuns }],
  ["upload", {}],
  [
    "fetched",
    {
      messages: (value) => Array.isArray(value) && value.every((one) => one instanceof Uint8Array),
      lost: isRuns,
      removed: isRuns,
      next: isCount,
    },
  ],
  [
    "compare",
    {
      round: isCount,
      index: isCount,
      from: isCount,
      below: isCount,
      isDeep: isBoolean,
      digest: isCount,
    },
  ],
  [
    "compared",
    {
      round: isCount,
      index: isCount,
      hasSeenDamage: isBoolean,
      inventory: (value) => value === null || hasShape(value, inventoryShape),
    },
  ],
]);

function isMessage(value: unknown): value is RepairMessage {
  const shape = isJsonObject(value) ? shapes.get(value["kind"]) : undefined;
  return shape !== undefined && hasShape(value, shape);
}

function hasShape(value: unknown, shape: Shape): boolean {
  return isJsonObject(value) && Object.entries(shape).every(([key, is]) => is(value[key]));
}

function isBoolean(value: unknown): boolean {
  return typeof value === "boolean";
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function isRuns(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.length % 2 === 0 &&
    value.every((one, at) => isCount(one) && (at === 0 || one >= value[at - 1] + ((at + 1) % 2)))
  );
}

export function* eachRun(runs: Runs): Generator<readonly [first: number, last: number]> {
  for (let at = 0; at < runs.length; at += 2) {
    yield [runs[at] ?? 0, runs[at + 1] ?? 0];
  }
}

/** Appends a range that comes after all others, joining it to the last one if they touch. */
export function addRun(runs: number[], first: number, last: number): void {
  if (runs.at(-1) === first - 1) {
    runs[runs.length - 1] = last;
  } else {
    runs.push(first, last);
  }
}
