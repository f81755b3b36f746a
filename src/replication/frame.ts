// Encodes and decodes the frames that servers exchange for replication. A frame contains typed
// items for many groups. Decoding stops at the first invalid item.

import { copyBytes } from "../base/bytes.ts";
import { Spares } from "../base/spares.ts";
import { isTextAt } from "../base/text.ts";
import { TextCache } from "../base/text-cache.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import { noBytes, type SnapshotPoint } from "../raft/entry.ts";
import { type MemberId, noMember } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import {
  readMessageFrom,
  readSnapshotPoint,
  writeMessage,
  writeSnapshotPoint,
} from "../raft/message-layout.ts";
import { noMessage } from "../raft/spare-messages.ts";

const frameVersion = 1;
/** Further numbers in a heartbeat's fitness report are ignored. */
const maxFitnessNumbers = 32;
/**
 * An entry or a snapshot chunk of this size is sent from where it is, and not copied into the
 * frame.
 */
const minBorrowedBytes = 32 * 1024;

/**
 * A server ignores the rest of a frame after an unknown item. Heartbeats carry the protocol level
 * as an entry for a group without a name.
 */
const itemKind = {
  heartbeat: 1,
  message: 2,
  chunkRequest: 3,
  chunk: 4,
  request: 5,
  response: 6,
  askReadIndex: 7,
  readIndex: 8,
  ping: 9,
  pong: 10,
  fragment: 11,
  snapshotRequest: 12,
  snapshotStatus: 13,
  digestRequest: 14,
  digest: 15,
} as const;

/** Identifies the group and the sending and receiving replicas of an item. */
export interface Address {
  readonly group: string;
  readonly from: MemberId;
  readonly to: MemberId;
}

export interface NotLeading {
  readonly group: string;
  readonly from: MemberId;
  readonly term: number;
}

/** Shows that the sending server is alive. A different incarnation means a different process. */
export interface Heartbeat {
  readonly kind: "heartbeat";
  readonly incarnation: number;
  readonly level: number;
  /**
   * The sender's wall clock. Like the level, it is encoded as a group
   * without a name.
   */
  readonly wallMillis: number;
  /**
   * The sender's fitness (fitness.ts). It takes the place of the member in the level's entry.
   */
  readonly fitness: readonly number[];
  /** Groups that the sender used to lead and whose current leader it does not know. */
  readonly notLeading: readonly NotLeading[];
}

/** Measures the round trip, and shows how much of the sender's data has arrived. */
export interface Ping {
  readonly kind: "ping";
  readonly id: number;
  /** If false, the pong may wait for the next heartbeat. */
  readonly isUrgent: boolean;
}

export interface Pong {
  readonly kind: "pong";
  readonly id: number;
  /** The time between the arrival of the ping and this response. */
  readonly replyDelayMillis: number;
}

/** A part of a frame that contains one item. */
export interface Fragment {
  readonly kind: "fragment";
  /** Consecutive for each receiver, which thus notices a loss. */
  readonly serial: number;
  /** The serial number of that frame's first fragment. */
  readonly first: number;
  readonly isLast: boolean;
  readonly bytes: Uint8Array;
}

export interface RaftItem extends Address {
  readonly kind: "message";
  readonly message: Message;
}

/** Opens a snapshot transfer. */
export interface SnapshotRequest extends Address {
  readonly kind: "snapshotRequest";
  readonly snapshotId: number;
  /** The requester's `ReplicatedState.snapshotPosition`. */
  readonly position: number;
}

/** Tells a waiting receiver that its transfer is still open. */
export interface SnapshotStatus extends Address {
  readonly kind: "snapshotStatus";
  readonly snapshotId: number;
  /** At least this many chunks were sent before this item. */
  readonly position: number;
}

/** Confirms the chunks of a snapshot before this one. */
export interface ChunkRequest extends Address {
  readonly kind: "chunkRequest";
  /** Chosen randomly by the requester. */
  readonly snapshotId: number;
  readonly chunk: number;
}

export interface SnapshotChunk extends Address {
  readonly kind: "chunk";
  readonly snapshotId: number;
  readonly chunk: number;
  readonly isLast: boolean;
  /** The log position and membership of the snapshot. */
  readonly snapshotPoint: SnapshotPoint;
  /** A view into the frame, not a copy. */
  readonly bytes: Uint8Array;
}

/** A request from one replica's state machine to another's, outside the log. */
interface ReplicaRequest extends Address {
  readonly kind: "request";
  /** A view into the frame, not a copy. */
  readonly bytes: Uint8Array;
}

interface ReplicaResponse extends Address {
  readonly kind: "response";
  /** A view into the frame, not a copy. */
  readonly bytes: Uint8Array;
}

export type ReplicaMessage = ReplicaRequest | ReplicaResponse;

/** A follower's request for a read index, or the leader's response. */
export interface ReadIndexItem extends Address {
  readonly kind: "askReadIndex" | "readIndex";
  /** Chosen by the follower. */
  readonly id: number;
  /** The sender's term. */
  readonly term: number;
  /** 0 in a request. */
  readonly index: number;
}

/** A request for the digest of a replica's state at a log index, or the response. */
export interface DigestItem extends Address {
  readonly kind: "digestRequest" | "digest";
  readonly index: number;
  /** 0 in a request. */
  readonly digest: number;
}

export type FrameItem = PeerItem | GroupItem;

type PeerItem = Heartbeat | Ping | Pong | Fragment;

export type GroupItem =
  | SnapshotRequest
  | SnapshotStatus
  | RaftItem
  | ChunkRequest
  | SnapshotChunk
  | ReplicaMessage
  | ReadIndexItem
  | DigestItem;

const spareItems: Spares<{ -readonly [Key in keyof RaftItem]: RaftItem[Key] }> = new Spares(() => ({
  kind: "message",
  group: "",
  from: noMember,
  to: noMember,
  message: noMessage,
}));

export function raftItem(group: string, from: MemberId, to: MemberId, message: Message): RaftItem {
  const item = spareItems.take();
  item.group = group;
  item.from = from;
  item.to = to;
  item.message = message;
  return item;
}

/**
 * May be called once for an item that has been encoded or delivered. Its message is not recycled.
 */
export function recycleItem(item: RaftItem): void {
  const spare: ReturnType<typeof spareItems.take> = item;
  spare.message = noMessage;
  spareItems.give(spare);
}

export class FrameWriter {
  readonly #writer: VarintWriter = new VarintWriter(copyBytes, minBorrowedBytes);

  get isEmpty(): boolean {
    return this.#writer.length === 0;
  }

  get length(): number {
    return this.#writer.length;
  }

  /**
   * True if the frame refers to the bytes of an item, so that it must be sent before they are
   * reused. `length` omits them.
   */
  get hasBorrowed(): boolean {
    return this.#writer.hasBorrowed;
  }

  /** The encoded frame as consecutive parts, valid until the next item is added. */
  get parts(): readonly Uint8Array[] {
    return this.#writer.parts;
  }

  /** Empties the frame and releases any buffer larger than `max` bytes. */
  clear(max: number): void {
    this.#writer.trim(max);
  }

  add(item: FrameItem): void {
    const writer = this.#writer;
    if (writer.length === 0) {
      writer.byte(frameVersion);
    }
    writer.byte(itemKind[item.kind]);
    if (!("group" in item)) {
      this.#peerItem(item);
      return;
    }
    writer.text(item.group);
    writer.text(item.from);
    writer.text(item.to);
    if (item.kind === "message") {
      const start = writer.beginRange();
      writeMessage(writer, item.message);
      writer.endRange(start);
      return;
    }
    if (item.kind === "request" || item.kind === "response") {
      writer.range(item.bytes, 0, item.bytes.length);
      return;
    }
    if ("digest" in item) {
      writer.number(item.index);
      writer.number(item.digest);
      return;
    }
    if ("id" in item) {
      writer.number(item.id);
      writer.number(item.term);
      writer.number(item.index);
      return;
    }
    writer.number(item.snapshotId);
    writer.number("chunk" in item ? item.chunk : item.position);
    if (item.kind === "chunk") {
      const { snapshotPoint, bytes } = item;
      writer.byte(item.isLast ? 1 : 0);
      writeSnapshotPoint(writer, snapshotPoint);
      writer.range(bytes, 0, bytes.length);
    }
  }

  #peerItem(item: PeerItem): void {
    const writer = this.#writer;
    if (item.kind === "heartbeat") {
      this.#heartbeat(item);
    } else if (item.kind === "fragment") {
      writer.number(item.serial);
      writer.number(item.first);
      writer.byte(item.isLast ? 1 : 0);
      writer.range(item.bytes, 0, item.bytes.length);
    } else {
      writer.number(item.id);
      writer.number(item.kind === "ping" ? Number(item.isUrgent) : item.replyDelayMillis);
    }
  }

  #heartbeat({ incarnation, level, wallMillis, fitness, notLeading }: Heartbeat): void {
    const writer = this.#writer;
    writer.number(incarnation);
    // The sender's own numbers take the form of two groups without a name.
    writer.number(2 + notLeading.length);
    this.#heartbeatRow("", fitness.join(), level);
    this.#heartbeatRow("", "", wallMillis);
    for (const { group, from, term } of notLeading) {
      this.#heartbeatRow(group, from, term);
    }
  }

  #heartbeatRow(group: string, from: string, term: number): void {
    this.#writer.text(group);
    this.#writer.text(from);
    this.#writer.number(term);
  }
}

const frameReader: VarintReader = new VarintReader(noBytes);

/**
 * Adds the items of a frame to `items`, up to the first one that cannot be decoded, and returns
 * that list.
 */
export function readFrame(bytes: Uint8Array, items: FrameItem[] = []): readonly FrameItem[] {
  const reader = frameReader;
  reader.open(bytes);
  const isKnown = reader.byte() === frameVersion;
  while (isKnown && !reader.isAtEnd) {
    const item = readItem(reader, bytes);
    if (item === null || reader.isBroken) {
      break;
    }
    items.push(item);
  }
  reader.open(noBytes);
  return items;
}

/**
 * Every item repeats the names of its group and members. The cache is created on first use, because
 * only clusters need it.
 */
let names: TextCache | null = null;

/**
 * The names of the previous item, which usually repeat. The cache would need a new DataView for
 * each frame.
 */
const lastNames: string[] = ["", "", ""];

function readName(reader: VarintReader, bytes: Uint8Array, position: number): string {
  const start = reader.skip(reader.number());
  const length = reader.offset - start;
  let name = lastNames[position] ?? "";
  if (!isTextAt(name, bytes, start, length)) {
    names ??= new TextCache();
    name = names.at(bytes, start, length);
    lastNames[position] = name;
  }
  return name;
}

function readItem(reader: VarintReader, bytes: Uint8Array): FrameItem | null {
  const kind = reader.byte();
  switch (kind) {
    case itemKind.heartbeat:
      return readHeartbeat(reader);
    case itemKind.ping:
      return { kind: "ping", id: reader.number(), isUrgent: reader.number() === 1 };
    case itemKind.pong:
      return { kind: "pong", id: reader.number(), replyDelayMillis: reader.number() };
    case itemKind.fragment:
      return {
        kind: "fragment",
        serial: reader.number(),
        first: reader.number(),
        isLast: reader.byte() === 1,
        bytes: reader.range(),
      };
    default:
      return readGroupItem(kind, reader, bytes);
  }
}

function readGroupItem(kind: number, reader: VarintReader, bytes: Uint8Array): GroupItem | null {
  const group = readName(reader, bytes, 0);
  const from = readName(reader, bytes, 1) as MemberId;
  const to = readName(reader, bytes, 2) as MemberId;
  if (kind === itemKind.message) {
    const message = readMessageFrom(reader, reader.size());
    return message === null ? null : raftItem(group, from, to, message);
  }
  const address = { group, from, to };
  switch (kind) {
    case itemKind.snapshotRequest:
    case itemKind.snapshotStatus:
      return {
        kind: kind === itemKind.snapshotStatus ? "snapshotStatus" : "snapshotRequest",
        ...address,
        snapshotId: reader.number(),
        position: reader.number(),
      };
    case itemKind.chunkRequest:
      return {
        kind: "chunkRequest",
        ...address,
        snapshotId: reader.number(),
        chunk: reader.number(),
      };
    case itemKind.chunk:
      return {
        kind: "chunk",
        ...address,
        snapshotId: reader.number(),
        chunk: reader.number(),
        isLast: reader.byte() === 1,
        snapshotPoint: readSnapshotPoint(reader),
        bytes: reader.range(),
      };
    case itemKind.request:
      return { kind: "request", ...address, bytes: reader.range() };
    case itemKind.response:
      return { kind: "response", ...address, bytes: reader.range() };
    case itemKind.digestRequest:
    case itemKind.digest:
      return {
        kind: kind === itemKind.digest ? "digest" : "digestRequest",
        ...address,
        index: reader.number(),
        digest: reader.number(),
      };
    case itemKind.askReadIndex:
    case itemKind.readIndex:
      return {
        kind: kind === itemKind.readIndex ? "readIndex" : "askReadIndex",
        ...address,
        id: reader.number(),
        term: reader.number(),
        index: reader.number(),
      };
    default:
      return null;
  }
}

function readHeartbeat(reader: VarintReader): Heartbeat {
  const incarnation = reader.number();
  const notLeading: NotLeading[] = [];
  let report = "";
  let level = 0;
  let wallMillis = 0;
  const rows = reader.number();
  for (let row = 0; row < rows && !reader.isBroken; row++) {
    const group = reader.text();
    const from = reader.text();
    const term = reader.number();
    const isOwn = group === "" && notLeading.length === 0;
    if (isOwn && row === 0) {
      report = from;
      level = term;
    } else if (isOwn && row === 1) {
      wallMillis = term;
    } else {
      notLeading.push({ group, from: from as MemberId, term });
    }
  }
  return {
    kind: "heartbeat",
    incarnation,
    level,
    wallMillis,
    fitness: fitnessOf(report),
    notLeading,
  };
}

function fitnessOf(report: string): readonly number[] {
  if (report.includes(",")) {
    return report.split(",", maxFitnessNumbers).map((text) => Number(text) >>> 0);
  }
  return report === "" ? [] : [Number(report) >>> 0];
}
