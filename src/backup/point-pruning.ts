// Removes old points, and every message that no remaining point has. It first deletes whole files,
// which needs no free space. It then writes new packs and manifests, and deletes the former ones
// last, so that an interruption leaves every remaining point restorable. Where uploads lag, a later
// prune deletes the former ones.

import { DamagedFileError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import { type Chain, chainsOf, compactChain } from "./chain-compaction.ts";
import {
  type Blob,
  type Block,
  blobKey,
  blobsOf,
  isWhole,
  type Manifest,
  type SavedStream,
} from "./manifest.ts";
import type { BlobKind } from "./packs.ts";

export interface Pruning {
  readonly removed: readonly Point[];
  readonly kept: readonly Point[];
  readonly freedBytes: number;
}

/**
 * Keeps the points of the last `keptMillis`. A file may be missing from the storage for `lagMillis`
 * after it was written, so nothing is removed in favour of such a file. Throws ServerError.
 */
export function prunePoints(
  directory: BackupDirectory,
  keptMillis: number,
  lagMillis: number,
): Pruning {
  const { packs, deps } = directory;
  const nowMillis = deps.clock.wallMillis();
  const isUploaded = (millis: number): boolean => lagMillis === 0 || millis < nowMillis - lagMillis;
  const usedBytes = (): number => packs.list().reduce((sum, id) => sum + packs.contentBytes(id), 0);
  const formerBytes = usedBytes();
  const all = directory.points();
  const uploaded = all.filter(({ timeMillis }) => isUploaded(timeMillis));
  const needed = new Set([
    ...all.filter(({ timeMillis }) => timeMillis >= nowMillis - Math.max(keptMillis, lagMillis)),
    ...newestCopies(directory, all),
    ...newestCopies(directory, uploaded),
  ]);
  const { kept = [], removed = [] } = Object.groupBy(all, (point) =>
    needed.has(point) ? "kept" : "removed",
  );
  const lastCopies = lastCopiesIn(directory, removed, kept);
  removeAllBut(directory, keptManifests(directory, kept, isUploaded));
  for (const [name, point] of lastCopies) {
    deps.warn(`removed the last copy of stream ${name}, in the point from ${timeText(point)}`);
  }
  const rewritten = rewrite(directory, kept);
  removeAllBut(directory, keptManifests(directory, rewritten, isUploaded));
  return { removed, kept: rewritten, freedBytes: Math.max(0, formerBytes - usedBytes()) };
}

/**
 * Returns the newest point, the newest exact copy of each stream in it, and the newest point that
 * has the whole account and is not empty.
 */
function newestCopies(directory: BackupDirectory, points: readonly Point[]): ReadonlySet<Point> {
  const kept = new Set<Point>();
  let inexact: Set<string> | null = null;
  let hasWhole = false;
  for (const point of points.toReversed()) {
    const manifest = directory.read(point);
    const isNeededWhole: boolean = !hasWhole && isWhole(manifest) && manifest.streams.length > 0;
    if (inexact === null || isNeededWhole) {
      kept.add(point);
    }
    hasWhole ||= isNeededWhole;
    inexact ??= new Set(manifest.streams.map(({ name }) => name));
    for (const { name, exact } of manifest.streams) {
      if (exact && inexact.delete(name)) {
        kept.add(point);
      }
    }
    if (hasWhole && inexact.size === 0) {
      break;
    }
  }
  return kept;
}

/** Returns the last point of each stream that no kept point has, by the stream's name. */
function lastCopiesIn(
  directory: BackupDirectory,
  removed: readonly Point[],
  kept: readonly Point[],
): ReadonlyMap<string, Point> {
  const namesIn = (point: Point): readonly string[] => {
    const manifest = directory.tryRead(point);
    return manifest instanceof DamagedFileError ? [] : manifest.streams.map(({ name }) => name);
  };
  const last = new Map(removed.flatMap((point) => namesIn(point).map((name) => [name, point])));
  for (const point of kept) {
    for (const name of last.size > 0 ? namesIn(point) : []) {
      last.delete(name);
    }
  }
  return last;
}

/** Returns the points, and their former manifests back to the newest one that is uploaded. */
function keptManifests(
  directory: BackupDirectory,
  points: readonly Point[],
  isUploaded: (writtenMillis: number) => boolean,
): readonly Point[] {
  const versions = new Map(directory.versions().map((files) => [files[0]?.serial, files]));
  return points.flatMap((point) => {
    const others = (versions.get(point.serial) ?? []).filter(({ file }) => file !== point.file);
    const kept = [point];
    let newer = point;
    for (const older of others) {
      if (isUploaded(directory.read(newer).rewritten_ms || newer.timeMillis)) {
        break;
      }
      if (!(directory.tryRead(older) instanceof DamagedFileError)) {
        kept.push(older);
        newer = older;
      }
    }
    return kept;
  });
}

/** Reads all manifests first, because the packs of a damaged one are unknown. */
function removeAllBut(directory: BackupDirectory, kept: readonly Point[]): void {
  const used = new Set<string>();
  for (const point of kept) {
    for (const { pack } of directory.read(point).streams.flatMap(blobsOf)) {
      used.add(pack);
    }
  }
  const files = new Set(kept.map(({ file }) => file));
  directory.remove(directory.files().filter(({ file }) => !files.has(file)));
  for (const id of directory.packs.list().filter((one) => !used.has(one))) {
    directory.packs.remove(id);
  }
}

/** Returns the points, of which some have a new manifest. */
function rewrite(directory: BackupDirectory, points: readonly Point[]): readonly Point[] {
  const { packs, deps } = directory;
  const chains = chainsOf(directory, points);
  const blocks = new Map([...chains].map(([id, chain]) => [id, compactChain(directory, chain)]));
  const moved = moveFromSparsePacks(directory, [...blocks.values()].flat(), [...chains.values()]);
  packs.commit();
  const located = <Kind extends Blob>(blob: Kind): Kind => ({
    ...blob,
    ...moved.get(blobKey(blob)),
  });
  const rewritten = (saved: SavedStream): SavedStream => ({
    ...saved,
    consumers: saved.consumers && located(saved.consumers),
    live: saved.live.map(located),
    blocks: overlapping(blocks.get(saved.chain) ?? [], saved.blocks).map(located),
  });
  return points.map((point) => {
    const former = directory.read(point);
    const manifest: Manifest = { ...former, streams: former.streams.map(rewritten) };
    const isSame = JSON.stringify(manifest) === JSON.stringify(former);
    // The time also orders the manifests of a point, so it must ascend.
    const millis = Math.max(Math.floor(deps.clock.wallMillis()), former.rewritten_ms + 1);
    return isSame ? point : directory.write(point, { ...manifest, rewritten_ms: millis });
  });
}

/** Copies the used blobs of each pack that also has others. Returns their new places, by key. */
function moveFromSparsePacks(
  { packs, deps }: BackupDirectory,
  blocks: readonly Block[],
  chains: readonly Chain[],
): ReadonlyMap<string, Blob> {
  const committed = new Set(packs.list());
  const moved = new Map<string, Blob>();
  const move = (kind: BlobKind, used: readonly Blob[]): void => {
    for (const [id, blobs] of Map.groupBy(used, ({ pack }) => pack)) {
      const usedBytes = blobs.reduce((sum, { length }) => sum + length, 0);
      for (const blob of committed.has(id) && usedBytes < packs.contentBytes(id) ? blobs : []) {
        moved.set(blobKey(blob), packs.addFrame(kind, packs.readFrame(blob)));
        deps.progress("rewriting packs", packs.addedBytes);
      }
    }
  };
  move("messages", blocks);
  move(
    "state",
    chains.flatMap(({ stateBlobs }) => [...stateBlobs.values()]),
  );
  return moved;
}

/** The blocks that have sequences of the former ones, without any later sequence. */
function overlapping(blocks: readonly Block[], former: readonly Block[]): readonly Block[] {
  const end = former.at(-1)?.last ?? 0;
  let at = 0;
  return blocks
    .filter(({ first, last }) => {
      while ((former[at]?.last ?? first) < first) {
        at++;
      }
      return (former[at]?.first ?? Number.POSITIVE_INFINITY) <= last;
    })
    .map((block) => ({ ...block, last: Math.min(block.last, end) }));
}
