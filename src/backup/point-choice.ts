// Finds the point that a restore or a rollback uses.

import { backupError, DamagedFileError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import type { Manifest } from "./manifest.ts";

/** Returns the last point up to the time, or the last of all for null. Throws ServerError. */
export function choosePoint(directory: BackupDirectory, timeMillis: number | null): Point {
  const points = directory.points();
  const point = points.findLast((one) => timeMillis === null || one.timeMillis <= timeMillis);
  if (point !== undefined) {
    return point;
  }
  const [oldest] = points;
  throw backupError(
    oldest === undefined
      ? `${directory.root} has no points`
      : `there is no point that early: the oldest is from ${timeText(oldest)}`,
  );
}

/**
 * Returns advice for a user whose point is unsuitable, which names the last suitable one before it.
 * Returns "" if there is none.
 */
export function earlierPointAdvice(
  directory: BackupDirectory,
  { serial }: Point,
  isSuitable: (manifest: Manifest) => boolean,
): string {
  const found = directory.points().findLast((point) => {
    const manifest = point.serial < serial ? directory.tryRead(point) : null;
    return manifest !== null && !(manifest instanceof DamagedFileError) && isSuitable(manifest);
  });
  return found === undefined ? "" : `: try --at ${timeText(found)}`;
}

export function absenceText(directory: BackupDirectory, point: Point, name: string): string {
  const advice = earlierPointAdvice(directory, point, ({ streams }) =>
    streams.some((stream) => stream.name === name),
  );
  return `the point from ${timeText(point)} has no stream ${name}${advice}`;
}
