// Finds the point that a restore or a rollback uses.

import { backupError, DamagedFileError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import type { Manifest } from "./manifest.ts";

/** Allows for the clocks of the server and of this machine to differ. */
const maxFutureMillis = 60_000;

/** Returns the last point up to the time, or the last of all for null. Throws ServerError. */
export function choosePoint(directory: BackupDirectory, timeMillis: number | null): Point {
  const points = directory.points();
  const latestMillis = points.reduce(
    (latest, one) => Math.max(latest, one.timeMillis),
    directory.deps.clock.wallMillis(),
  );
  // A local time that is written as UTC would otherwise select a point from after the mistake.
  if (timeMillis !== null && timeMillis > latestMillis + maxFutureMillis) {
    throw backupError(
      `${timeText({ timeMillis })} is in the future: check its zone, because the log has local time unless logtime_utc is set`,
    );
  }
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
  point: Point,
  isSuitable: (manifest: Manifest) => boolean,
): string {
  const found = earlierPoint(directory, point, isSuitable);
  return found === undefined ? "" : `: try --at ${timeText(found)}`;
}

/** Returns the last suitable point before this one. */
export function earlierPoint(
  directory: BackupDirectory,
  { serial }: Point,
  isSuitable: (manifest: Manifest) => boolean,
): Point | undefined {
  return directory.points().findLast((point) => {
    const manifest = point.serial < serial ? directory.tryRead(point) : null;
    return manifest !== null && !(manifest instanceof DamagedFileError) && isSuitable(manifest);
  });
}

export function absenceText(directory: BackupDirectory, point: Point, name: string): string {
  const buckets = [`KV_${name}`, `OBJ_${name}`];
  const bucket = directory.read(point).streams.find((stream) => buckets.includes(stream.name));
  const advice =
    earlierPointAdvice(directory, point, ({ streams }) =>
      streams.some((stream) => stream.name === name),
    ) || (bucket === undefined ? "" : `: the stream of that bucket is ${bucket.name}`);
  return `the point from ${timeText(point)} has no stream ${name}${advice}`;
}
