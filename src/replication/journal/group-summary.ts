// What a batch of the journal says of a group that it touches: all but the entries themselves. It stands twice in the batch, so
// that a vote, a mark and what the log should have are never lost with one sector.

import type { VarintReader } from "../../base/varint-reader.ts";
import type { VarintWriter } from "../../base/varint-writer.ts";
import { readMembers, type SnapshotPoint, writeMembers } from "../../raft/entry.ts";
import type { SavedState } from "../../raft/member-store.ts";
import type { MemberId } from "../../raft/members.ts";

export interface GroupSummary {
  readonly group: string;
  /** The replica that this journal belongs to; nobody: the group is no longer here. */
  readonly member: MemberId;
  readonly state: SavedState;
  readonly marker: SnapshotPoint;
  /** All entries behind the marker stand in this batch: nothing before it is needed. */
  readonly isComplete: boolean;
  /** Where the log ends behind the batch. */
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
