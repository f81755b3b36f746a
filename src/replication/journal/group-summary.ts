// Encodes the summary that a journal batch holds for each group it changes: all Raft state except the entries. It is stored twice
// per batch, so that one bad sector cannot lose a vote, a snapshot point or the position of the log's end.

import type { VarintReader } from "../../formats/varint-reader.ts";
import type { VarintWriter } from "../../formats/varint-writer.ts";
import { readMembers, type SnapshotPoint, writeMembers } from "../../raft/entry.ts";
import type { SavedState } from "../../raft/member-store.ts";
import type { MemberId } from "../../raft/members.ts";

export interface GroupSummary {
  readonly group: string;
  /** The local replica's ID, or `noMember` if the replica was removed. */
  readonly member: MemberId;
  readonly state: SavedState;
  readonly marker: SnapshotPoint;
  /** True if this batch holds all entries after the snapshot point, so that the group needs no earlier batch. */
  readonly isComplete: boolean;
  /** The end of the log after this batch. */
  readonly lastIndex: number;
  readonly lastTerm: number;
}

export function writeSummary(writer: VarintWriter, summary: GroupSummary): void {
  const { state, marker } = summary;
  writer.text(summary.group);
  writer.text(summary.member);
  writer.number(state.term);
  writer.text(state.vote);
  writer.number(state.lostTerm);
  writer.number(marker.index);
  writer.number(marker.term);
  writeMembers(writer, marker.members);
  writer.byte(summary.isComplete ? 1 : 0);
  writer.number(summary.lastIndex);
  writer.number(summary.lastTerm);
}

export function readSummary(reader: VarintReader): GroupSummary {
  return {
    group: reader.text(),
    member: reader.text() as MemberId,
    state: { term: reader.number(), vote: reader.text() as MemberId, lostTerm: reader.number() },
    marker: { index: reader.number(), term: reader.number(), members: readMembers(reader) },
    isComplete: reader.byte() === 1,
    lastIndex: reader.number(),
    lastTerm: reader.number(),
  };
}
