// Finds the streams that earlier points have, and that the account has lost since the last backup.

import { DamagedFileError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import type { Manifest } from "./manifest.ts";
import { earlierPoint } from "./point-choice.ts";

/**
 * Returns the last point that has each such stream, by its name. Only a point for which the user
 * has chosen no streams shows that one is gone.
 */
export function vanishedStreams(
  directory: BackupDirectory,
  point: Point,
  manifest: Manifest,
): ReadonlyMap<string, Point> {
  const vanished = new Map<string, Point>();
  const present = new Set([...manifest.streams.map(({ name }) => name), ...manifest.missing]);
  const earlier = directory.points().filter(({ serial }) => serial < point.serial);
  for (const one of manifest.selected ? [] : earlier.toReversed()) {
    const former = directory.tryRead(one);
    if (former instanceof DamagedFileError) {
      continue;
    }
    for (const { name } of former.streams.filter((stream) => !present.has(stream.name))) {
      vanished.getOrInsert(name, one);
    }
    for (const name of former.missing.filter((other) => !present.has(other))) {
      const last = earlierPoint(directory, one, ({ streams }) =>
        streams.some((stream) => stream.name === name),
      );
      if (last !== undefined) {
        vanished.getOrInsert(name, last);
      }
    }
    if (!former.selected) {
      break;
    }
  }
  return vanished;
}
