// What stands in the log of a group. Entries are never changed; one with the same index and term is the same everywhere.

import { VarintReader } from "../base/varint-reader.ts";
import { VarintWriter } from "../base/varint-writer.ts";
import { type MemberId, type Members, noMember } from "./members.ts";

export const entryKind = {
  /** Was here and cannot be read: it may be what a majority relies on. Index and term are known. */
  damaged: 0,
  /** What a leader begins with. */
  first: 1,
  /** Bytes that the group was given. */
  data: 2,
  members: 3,
} as const;

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: number;
  readonly bytes: Uint8Array;
}

/** All up to this entry, and with it, is in the state and no longer in the log. */
export interface SnapshotPoint {
  readonly index: number;
  readonly term: number;
  readonly members: Members;
}

export const noBytes: Uint8Array = new Uint8Array(0);

/** More members than that are no members. */
export const maxMembers = 256;

export function writeMembers(writer: VarintWriter, members: Members): void {
  for (const ids of [members.voters, members.leaving, members.learners]) {
    writer.number(ids.length);
    for (const id of ids) {
      writer.text(id);
    }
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

/** Null: these are no members. */
export function decodeMembers(bytes: Uint8Array): Members | null {
  const reader = new VarintReader(bytes);
  const members = readMembers(reader);
  return reader.isBroken || !reader.isAtEnd ? null : members;
}
