// Stores a stream's live set, which is the set of sequences that have a message. Each blob has the
// sequences that were removed since the previous blob, and then those that were added.

import { SequenceSet } from "../base/sequence-set.ts";
import { eachEncodedRun, encodeRuns } from "../formats/sequence-runs.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";
import { DamagedFileError } from "./backup-deps.ts";
import type { Blob } from "./manifest.ts";
import { type Packs, packFileOf } from "./packs.ts";

/** After this many blobs, or once the changes are larger than the set, it is stored whole again. */
const maxLiveBlobs = 64;

export interface LiveChange {
  readonly removed: SequenceSet;
  readonly added: SequenceSet;
}

export function without(set: SequenceSet, others: SequenceSet): SequenceSet {
  const rest = set.copy();
  others.eachRun((first, last) => void rest.removeRange(first, last));
  return rest;
}

/** Throws DamagedFileError. */
export function readLiveSet(packs: Packs, blobs: readonly Blob[]): SequenceSet {
  const live = new SequenceSet();
  for (const blob of blobs) {
    readLiveChange(
      packs,
      blob,
      (first, last) => live.removeRange(first, last),
      (first, last) => live.addRange(first, last),
    );
  }
  return live;
}

type VisitRun = (first: number, last: number) => unknown;

/** Throws DamagedFileError. */
export function readLiveChange(
  packs: Packs,
  blob: Blob,
  onRemoved: VisitRun,
  onAdded: VisitRun,
): void {
  const reader = new VarintReader(packs.read(blob));
  const isValid =
    eachEncodedRun(reader.range(), onRemoved) && eachEncodedRun(reader.range(), onAdded);
  if (!isValid || reader.isBroken) {
    throw new DamagedFileError(packFileOf(blob.pack), "it has an invalid set of sequences");
  }
}

/** `change` leads from the set in `former` to `live`. */
export function writeLiveSet(
  packs: Packs,
  former: readonly Blob[],
  live: SequenceSet,
  change: LiveChange,
): readonly Blob[] {
  if (change.removed.size + change.added.size === 0) {
    return former;
  }
  const [whole, ...changes] = former;
  const changeBytes = changes.reduce((sum, { length }) => sum + length, 0);
  return whole !== undefined && former.length < maxLiveBlobs && changeBytes < whole.length
    ? [...former, writeChange(packs, change)]
    : [writeChange(packs, { removed: new SequenceSet(), added: live })];
}

function writeChange(packs: Packs, { removed, added }: LiveChange): Blob {
  const out = new VarintWriter();
  for (const runs of [encodeRuns(removed), encodeRuns(added)]) {
    out.range(runs, 0, runs.length);
  }
  return packs.add("state", out.bytes);
}
