// Encodes and decodes a replica's progress file: its position in the Raft log, and its state other
// than the messages.

import { VarintReader } from "../../formats/varint-reader.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import { TermHistory } from "../../replication/replicated-state.ts";
import type { Stream } from "../stream/stream.ts";
import { isConfiguration, isErasure } from "./log/entry-layout.ts";

/** The first byte of the progress file's sequence record. No log entry has version 0. */
const sequenceRecordTag = 0;

/** Both are 0 unless the stream is tiered. */
export interface TierProgress {
  readonly epoch: number;
  readonly uploadedSequence: number;
}

export const noTier: TierProgress = { epoch: 0, uploadedSequence: 0 };

export function tierProgressOf({ store: { tier } }: Stream): TierProgress {
  return tier?.archive
    ? { epoch: tier.archive.epoch, uploadedSequence: tier.uploadedSequence }
    : noTier;
}

export interface ReplicaProgress {
  /** The log index that the saved consumer state reflects. */
  readonly index: number;
  /** The message store reflects at least the entries up to this log index. */
  readonly stored: number;
  /** The stream's last sequence at index `stored`. */
  readonly lastSequence: number;
  /** The index of the last synced checkpoint of message ids, if there is one. */
  readonly idsIndex?: number;
  /** How many sequences up to `lastSequence` had been removed at index `stored`. */
  readonly removals?: number;
  /** The store's tier at index `stored`. */
  readonly tier?: TierProgress;
  /**
   * Damage was found and the replica has not been compared with its peers since. A rewritten
   * segment no longer shows the damage.
   */
  readonly isUnverified?: boolean;
  /**
   * Above 0 only in the file of a volatile or discarded replica, which has nothing but
   * configurations. It tells whose are the latest: the time of the write in milliseconds, or a log
   * index if they were taken over from a replica on disk.
   */
  readonly recency?: number;
  /** The terms of the applied entries. It is empty if an earlier release wrote the file. */
  readonly terms?: TermHistory;
  /**
   * The last `configure` entry up to `index`. Null if the group has committed none, or if an
   * earlier release wrote the file.
   */
  readonly configuration: Uint8Array | null;
  /** Entries that restore the rest of the replica's state other than its messages. */
  readonly entries: readonly Uint8Array[];
}

export type SavedProgress = Required<ReplicaProgress> & {
  readonly erasures: readonly Uint8Array[];
};

export function readProgress(bytes: Uint8Array): SavedProgress {
  const reader = new VarintReader(bytes);
  const [index, stored] = [reader.number(), reader.number()];
  const entries: Uint8Array[] = [];
  const erasures: Uint8Array[] = [];
  let configuration: Uint8Array | null = null;
  let lastSequence = 0;
  let idsIndex = 0;
  let removals = 0;
  let isUnverified = false;
  let tier = noTier;
  let recency = 0;
  let terms = new TermHistory();
  while (!reader.isAtEnd) {
    const entry = reader.range();
    if (entry[0] === sequenceRecordTag) {
      const numbers = new VarintReader(entry.subarray(1));
      const next = (): number => (numbers.isAtEnd ? 0 : numbers.number());
      lastSequence = next();
      idsIndex = next();
      removals = next();
      isUnverified = next() === 1;
      tier = { epoch: next(), uploadedSequence: next() };
      recency = next();
      terms = TermHistory.read(numbers);
    } else if (isConfiguration(entry)) {
      configuration = entry;
    } else {
      (isErasure(entry) ? erasures : entries).push(entry);
    }
  }
  const counters = { index, stored, lastSequence, idsIndex, removals, tier, recency };
  return { ...counters, terms, isUnverified, configuration, entries, erasures };
}

/** Encodes the contents of a replica's progress file. */
export function progressOf(progress: ReplicaProgress): Uint8Array {
  const writer = new VarintWriter();
  writeProgress(writer, progress);
  return writer.bytes;
}

export function writeProgress(writer: VarintWriter, progress: ReplicaProgress): void {
  const { index, stored, configuration, entries, tier = noTier, recency = 0 } = progress;
  const sequence = new VarintWriter();
  sequence.byte(sequenceRecordTag);
  sequence.number(progress.lastSequence);
  sequence.number(progress.idsIndex ?? 0);
  sequence.number(progress.removals ?? 0);
  sequence.number(progress.isUnverified === true ? 1 : 0);
  sequence.number(tier.epoch);
  sequence.number(tier.uploadedSequence);
  sequence.number(recency);
  progress.terms?.write(sequence);
  writer.number(index);
  writer.number(stored);
  writer.range(sequence.bytes, 0, sequence.length);
  for (const entry of configuration === null ? entries : [configuration, ...entries]) {
    writer.range(entry, 0, entry.length);
  }
}
