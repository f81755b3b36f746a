// Finds the streams that earlier points have, and that the account has lost since.

import { plural } from "../base/plural.ts";
import { DamagedFileError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import type { Manifest } from "./manifest.ts";
import { earlierPoint } from "./point-choice.ts";

const maxNamesShown = 5;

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

/**
 * A schedule also takes points after a loss. Returns a warning that names the earlier point with
 * the most streams that this one lacks, or null if there is none.
 */
export function lackingStreamsText(
  directory: BackupDirectory,
  point: Point,
  { streams, missing }: Manifest,
): string | null {
  const present = new Set([...streams.map(({ name }) => name), ...missing]);
  let [fullest, lacking]: [Point, readonly string[]] = [point, []];
  for (const one of directory.points().filter(({ serial }) => serial < point.serial)) {
    const former = directory.tryRead(one);
    const saved = former instanceof DamagedFileError ? [] : former.streams;
    const names = saved.map(({ name }) => name).filter((name) => !present.has(name));
    if (names.length >= lacking.length) {
      [fullest, lacking] = [one, names];
    }
  }
  const shown = lacking.slice(0, maxNamesShown).join(", ");
  return lacking.length === 0
    ? null
    : `the point from ${timeText(point)} lacks ${plural(lacking.length, "stream")} of an earlier point (${shown}${lacking.length > maxNamesShown ? ", ..." : ""}): unless they were deleted on purpose, try --at ${timeText(fullest)}`;
}
