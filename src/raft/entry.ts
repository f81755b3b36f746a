// Defines Raft log entries and encodes member lists. Entries are immutable, and index and term
// identify an entry on every member.

import { VarintReader } from "../formats/varint-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import { type MemberId, type Members, noMember } from "./members.ts";

export const entryKind = {
  /**
   * An entry that was stored but is unreadable. A quorum may depend on it. Its index and term are
   * known.
   */
  damaged: 0,
  /** The empty entry with which a leader starts its term. */
  first: 1,
  /** A proposal for the state machine. */
  data: 2,
  members: 3,
} as const;

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: number;
  readonly bytes: Uint8Array;
}

/**
 * The last entry that was compacted: the state includes all entries up to and including it, and the
 * log no longer does.
 */
export interface SnapshotPoint {
  readonly index: number;
  readonly term: number;
  readonly members: Members;
}

export const noBytes: Uint8Array = new Uint8Array(0);

/** A longer member list is invalid. */
export const maxMembers = 256;

export function writeMembers(writer: VarintWriter, members: Members): void {
  writeIds(writer, members.voters);
  writeIds(writer, members.leaving);
  writeIds(writer, members.learners);
}

function writeIds(writer: VarintWriter, ids: readonly MemberId[]): void {
  writer.number(ids.length);
  for (const id of ids) {
    writer.text(id);
  }
}

export function readMembers(reader: VarintReader): Members {
  const lists = [0, 1, 2].map(() => {
    const count = reader.number();
    reader.isBroken ||= count > maxMembers;
    const ids: MemberId[] = [];
    while (!reader.isBroken && ids.length < count) {
      const id = reader.text() as MemberId;
      reader.isBroken ||= id === noMember || ids.includes(id);
      ids.push(id);
    }
    return ids;
  });
  const [voters = [], leaving = [], learners = []] = lists;
  return { voters, leaving, learners };
}

export function encodeMembers(members: Members): Uint8Array {
  const writer = new VarintWriter();
  writeMembers(writer, members);
  return writer.bytes.slice();
}

/** Returns null if the bytes are not a valid member list. */
export function decodeMembers(bytes: Uint8Array): Members | null {
  const reader = new VarintReader(bytes);
  const members = readMembers(reader);
  return reader.isBroken || !reader.isAtEnd ? null : members;
}

/** The total size of the entries' payloads. */
export function sizeOf(entries: readonly Entry[]): number {
  let size = 0;
  for (const { bytes } of entries) {
    size += bytes.length;
  }
  return size;
}
