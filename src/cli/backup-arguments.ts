// Reads the arguments that several actions of the `backup` command share.

import { type BackupDirectory, type Point, timeText } from "../backup/backup-directory.ts";
import { choosePoint } from "../backup/point-choice.ts";
import { parseTimeMillis } from "../formats/age.ts";
import { assetNameForm } from "../formats/asset-name.ts";
import type { BackupOutput } from "./backup-output.ts";
import { type CommandDeps, type CommandLine, operands, requireUsage } from "./command.ts";
import { type Flag, UsageError } from "./flag-scanner.ts";

const timeErrors = {
  invalid:
    '--at takes a time with its zone, such as 2027-01-05T09:30:00Z, a local time as in the log, such as "2027/01/05 10:30:00", or an age, such as 2h',
  skipped: "daylight saving time skips the local time of --at: write the time with its zone",
  repeated: "daylight saving time repeats the local time of --at: write the time with its zone",
} as const;

export const atFlag: Flag = {
  names: ["at"],
  value: "TIME",
  help: "use the last point up to this time: 2027-01-05T09:30:00Z, a timestamp of the log, or 2h for two hours ago",
};

/** Returns the directory and the words after it. */
export function withNames(line: CommandLine): readonly [string, readonly string[]] {
  const [root = ""] = operands({ ...line, words: line.words.slice(0, 1) }, "DIR");
  return [root, line.words.slice(1)];
}

export function streamNames(names: readonly string[]): readonly string[] {
  requireUsage(
    names.every((name) => assetNameForm.test(name)),
    "a name cannot be empty, or contain a space or any of . * > / \\",
  );
  return names;
}

/** Returns null without `--at`. */
export function timeMillisOf({ flags }: CommandLine, { host }: CommandDeps): number | null {
  const text = flags.get("at");
  if (text === undefined) {
    return null;
  }
  const {
    clock,
    process: { localOffsetMinutes = (): number => 0 },
  } = host;
  const time = parseTimeMillis(text, clock.wallMillis(), localOffsetMinutes);
  if (!time.ok) {
    throw new UsageError(timeErrors[time.refusal]);
  }
  return time.value;
}

/** Chooses the point for the result of `timeMillisOf`, and prints it. Throws ServerError. */
export function announcedPoint(
  directory: BackupDirectory,
  timeMillis: number | null,
  out: BackupOutput,
): Point {
  if (timeMillis !== null) {
    out.line(`--at is ${timeText({ timeMillis: Math.floor(timeMillis) })}`);
  }
  const point = choosePoint(directory, timeMillis);
  out.line(`using the point from ${timeText(point)}`);
  return point;
}
