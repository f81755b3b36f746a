// Checks every byte of a backup directory, and finds the points that a damaged file makes unusable.

import { backupError, DamagedFileError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import { readLiveSet } from "./live-sets.ts";
import { blobKey, blobsOf, type Manifest } from "./manifest.ts";
import { liveMessages } from "./message-blocks.ts";
import { choosePoint } from "./point-choice.ts";

export interface Damage {
  readonly reason: string;
  readonly points: Set<Point>;
  readonly streams: Set<string>;
}

export interface Verification {
  readonly points: number;
  readonly bytes: number;
  /** By file. */
  readonly damage: ReadonlyMap<string, Damage>;
}

/** Throws ServerError if there is no point, or if a prune has run meanwhile. */
export function verifyPoints(directory: BackupDirectory): Verification {
  const { packs, deps } = directory;
  const newest = choosePoint(directory, null);
  const files = directory.files();
  const damage = new Map<string, Damage>();
  const damageOf = ({ file, reason }: DamagedFileError): Damage =>
    damage.getOrInsert(file, { reason, points: new Set(), streams: new Set() });
  let bytes = 0;
  for (const id of packs.list()) {
    const failure = damageIn(() => {
      bytes += packs.check(id);
    });
    if (failure !== null) {
      damageOf(failure);
    }
    deps.progress("checking the files", bytes);
  }
  const checked = new Map<string, DamagedFileError | null>();
  for (const point of files) {
    const manifest = directory.tryRead(point);
    if (manifest instanceof DamagedFileError) {
      damageOf(manifest).points.add(point);
      continue;
    }
    for (const saved of manifest.streams) {
      const failures = blobsOf(saved).flatMap(
        (blob) =>
          checked.getOrInsertComputed(blobKey(blob), () => damageIn(() => packs.readFrame(blob))) ??
          [],
      );
      for (const { points, streams } of failures.map(damageOf)) {
        points.add(point);
        streams.add(saved.name);
      }
    }
  }
  const remaining = new Set(directory.files().map(({ file }) => file));
  if (damage.size > 0 && !files.every(({ file }) => remaining.has(file))) {
    throw backupError("the directory was pruned during the check: run it again");
  }
  if (damage.size === 0) {
    readMessages(directory, directory.read(newest));
  }
  return { points: new Set(files.map(({ serial }) => serial)).size, bytes, damage };
}

/** Reads the messages as a restore does. */
function readMessages({ packs, deps }: BackupDirectory, { streams }: Manifest): void {
  let bytes = 0;
  for (const saved of streams) {
    for (const page of liveMessages(packs, saved, readLiveSet(packs, saved.live))) {
      bytes += page.reduce((sum, { content }) => sum + content.length, 0);
      deps.progress("reading the newest point", bytes);
    }
  }
}

function damageIn(work: () => unknown): DamagedFileError | null {
  try {
    work();
    return null;
  } catch (failure) {
    if (failure instanceof DamagedFileError) {
      return failure;
    }
    throw failure;
  }
}
