// Encodes and decodes Raft messages: the kind, the term, then the fields in the order of message.ts
// as varints. Indexes and terms of entries are delta-encoded. Malformed input decodes to null.

import { unreachable } from "../base/assert.ts";
import { entryBuffers } from "../base/buffer-pool.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import type { VarintWriter } from "../formats/varint-writer.ts";
import {
  decodeMembers,
  type Entry,
  entryKind,
  readMembers,
  type SnapshotPoint,
  writeMembers,
} from "./entry.ts";
import type { EntryPosition, Message, PreVoteRequest } from "./message.ts";
import { spareAppends, spareResponses } from "./spare-messages.ts";

const kinds: Readonly<Record<Message["kind"], number>> = {
  requestPreVote: 1,
  preVote: 2,
  requestVote: 3,
  vote: 4,
  append: 5,
  appended: 6,
  installSnapshot: 7,
  timeoutNow: 8,
  fetch: 9,
  fetched: 10,
};

/**
 * Higher terms are invalid, since they could exhaust the range. At one term per microsecond,
 * reaching this takes over thirty years.
 */
const maxTerm = 2 ** 50;

export function writeMessage(writer: VarintWriter, message: Message): void {
  writer.byte(kinds[message.kind]);
  writer.number(message.term);
  switch (message.kind) {
    case "requestPreVote":
    case "requestVote":
      writer.number(message.lastIndex);
      writer.number(message.lastTerm);
      writer.byte(
        message.kind === "requestVote" ? Number(message.isTransfer) : preVoteFlagsOf(message),
      );
      break;
    case "preVote":
    case "vote":
      writer.byte(message.isGranted ? 1 : 0);
      break;
    case "append":
      writer.number(message.previousIndex);
      writer.number(message.previousTerm);
      writer.number(message.committed);
      writer.number(message.round);
      writeEntries(writer, message.entries);
      break;
    case "appended":
      writer.byte(message.isAccepted ? 1 : 0);
      writer.number(message.index);
      writer.number(message.hintIndex);
      writer.number(message.hintTerm);
      writer.number(message.committed);
      writer.number(message.round);
      break;
    case "installSnapshot":
      writeSnapshotPoint(writer, message.snapshotPoint);
      break;
    case "timeoutNow":
      break;
    case "fetch":
      writePositions(writer, message.wanted);
      break;
    case "fetched":
      writeEntries(writer, message.entries);
      writePositions(writer, message.absent);
      writer.byte(message.snapshotPoint === null ? 0 : 1);
      if (message.snapshotPoint !== null) {
        writeSnapshotPoint(writer, message.snapshotPoint);
      }
      break;
    default:
      unreachable(message);
  }
}

/** The caller may reuse `bytes` afterwards, because the entries are copied. */
export function readMessage(bytes: Uint8Array): Message | null {
  return readMessageFrom(new VarintReader(bytes), bytes.length);
}

/** Like `readMessage`, for the reader's next `length` bytes. */
export function readMessageFrom(reader: VarintReader, length: number): Message | null {
  const end = reader.offset + length;
  const kind = reader.byte();
  const term = reader.number();
  const message = readKind(reader, kind, term);
  return reader.isBroken || reader.offset !== end || message === null || !isSound(message)
    ? null
    : message;
}

/**
 * Checks that indexes and terms are in order, and that no appended entry has a higher term than the
 * leader.
 */
function isSound(message: Message): boolean {
  if (message.term > maxTerm) {
    return false;
  }
  if (message.kind === "fetch") {
    return areAscending(message.wanted);
  }
  if (message.kind !== "append") {
    return true;
  }
  let { previousIndex: index, previousTerm: term } = message;
  for (const entry of message.entries) {
    if (entry.index !== ++index || entry.term < term) {
      return false;
    }
    term = entry.term;
  }
  return term <= message.term;
}

function areAscending(positions: readonly EntryPosition[]): boolean {
  return positions.every((position, at) => {
    const before = positions[at - 1];
    return before === undefined || (before.index < position.index && before.term <= position.term);
  });
}

function readKind(reader: VarintReader, kind: number, term: number): Message | null {
  switch (kind) {
    case kinds.requestPreVote:
    case kinds.requestVote: {
      const position = { lastIndex: reader.number(), lastTerm: reader.number() };
      return kind === kinds.requestVote
        ? { kind: "requestVote", term, ...position, isTransfer: readFlag(reader) }
        : { kind: "requestPreVote", term, ...position, ...readPreVoteFlags(reader) };
    }
    case kinds.preVote:
      return { kind: "preVote", term, isGranted: readFlag(reader) };
    case kinds.vote:
      return { kind: "vote", term, isGranted: readFlag(reader) };
    case kinds.append: {
      const message = spareAppends.take();
      message.term = term;
      message.previousIndex = reader.number();
      message.previousTerm = reader.number();
      message.committed = reader.number();
      message.round = reader.number();
      readEntries(reader, message.entries);
      return message;
    }
    case kinds.appended: {
      const message = spareResponses.take();
      message.term = term;
      message.isAccepted = readFlag(reader);
      message.index = reader.number();
      message.hintIndex = reader.number();
      message.hintTerm = reader.number();
      message.committed = reader.number();
      message.round = reader.number();
      return message;
    }
    case kinds.installSnapshot:
      return { kind: "installSnapshot", term, snapshotPoint: readSnapshotPoint(reader) };
    case kinds.timeoutNow:
      return { kind: "timeoutNow", term };
    case kinds.fetch:
      return { kind: "fetch", term, wanted: readPositions(reader) };
    case kinds.fetched:
      return {
        kind: "fetched",
        term,
        entries: readEntries(reader),
        absent: readPositions(reader),
        snapshotPoint: readFlag(reader) ? readSnapshotPoint(reader) : null,
      };
    default:
      return null;
  }
}

type PreVoteFlags = Pick<PreVoteRequest, "hasLostCache" | "hasPartialCopy">;

function preVoteFlagsOf({ hasLostCache, hasPartialCopy }: PreVoteFlags): number {
  return (hasLostCache ? 1 : 0) | (hasPartialCopy ? 2 : 0);
}

function readPreVoteFlags(reader: VarintReader): PreVoteFlags {
  const flags = reader.byte();
  reader.isBroken ||= flags > 3;
  return {
    ...((flags & 1) !== 0 && { hasLostCache: true }),
    ...((flags & 2) !== 0 && { hasPartialCopy: true }),
  };
}

function readFlag(reader: VarintReader): boolean {
  const value = reader.byte();
  reader.isBroken ||= value > 1;
  return value === 1;
}

export function writeSnapshotPoint(
  writer: VarintWriter,
  { index, term, members }: SnapshotPoint,
): void {
  writer.number(index);
  writer.number(term);
  writeMembers(writer, members);
}

export function readSnapshotPoint(reader: VarintReader): SnapshotPoint {
  return { index: reader.number(), term: reader.number(), members: readMembers(reader) };
}

function writePositions(writer: VarintWriter, positions: readonly EntryPosition[]): void {
  writer.number(positions.length);
  for (const { index, term } of positions) {
    writer.number(index);
    writer.number(term);
  }
}

function readPositions(reader: VarintReader): readonly EntryPosition[] {
  const positions: EntryPosition[] = [];
  for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
    positions.push({ index: reader.number(), term: reader.number() });
  }
  return positions;
}

/** Writes each index and term as the difference from that of the previous entry. */
function writeEntries(writer: VarintWriter, entries: readonly Entry[]): void {
  writer.number(entries.length);
  let index = 0;
  let term = 0;
  for (const entry of entries) {
    writer.byte(entry.kind);
    writer.number(entry.index - index);
    writer.number(entry.term - term);
    writer.range(entry.bytes, 0, entry.bytes.length);
    ({ index, term } = entry);
  }
}

function readEntries(reader: VarintReader, entries: Entry[] = []): readonly Entry[] {
  let index = 0;
  let term = 0;
  for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
    const kind = reader.byte();
    const step = reader.number();
    index += step;
    term += reader.number();
    const bytes = reader.copy(entryBuffers);
    reader.isBroken ||= step === 0 || !isEntry(kind, bytes) || !Number.isSafeInteger(index + term);
    entries.push({ index, term, kind, bytes });
  }
  return entries;
}

/** Validates a received entry. Damaged entries are never sent, so that kind is invalid. */
function isEntry(kind: number, bytes: Uint8Array): boolean {
  switch (kind) {
    case entryKind.first:
      return bytes.length === 0;
    case entryKind.data:
      return true;
    case entryKind.members:
      return decodeMembers(bytes) !== null;
    default:
      return false;
  }
}
