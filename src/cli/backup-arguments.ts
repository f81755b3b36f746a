// Reads the arguments that several actions of the `backup` command share.

import { type BackupDirectory, type Point, timeText } from "../backup/backup-directory.ts";
import { choosePoint } from "../backup/point-choice.ts";
import { parseTimeMillis } from "../formats/age.ts";
import type { BackupOutput } from "./backup-output.ts";
import { type CommandDeps, type CommandLine, operands, requireUsage } from "./command.ts";
import type { Flag } from "./flag-scanner.ts";

const streamNameForm = /^[^\s\p{Cc}.*>/\\]+$/u;

export const atFlag: Flag = {
  names: ["at"],
  value: "TIME",
  help: "use the last point up to this time: 2027-01-05T09:30:00Z, or 2h for two hours ago",
};

/** Returns the directory and the words after it. */
export function withNames(line: CommandLine): readonly [string, readonly string[]] {
  const [root = ""] = operands({ ...line, words: line.words.slice(0, 1) }, "DIR");
  return [root, line.words.slice(1)];
}

export function streamNames(names: readonly string[]): readonly string[] {
  requireUsage(
    names.every((name) => streamNameForm.test(name)),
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
  const millis = parseTimeMillis(text, host.clock.wallMillis());
  requireUsage(
    millis !== null,
    "--at takes a time with its zone, such as 2027-01-05T09:30:00Z, or an age, such as 2h",
  );
  return millis;
}

/** Chooses the point for the result of `timeMillisOf`, and prints it. Throws ServerError. */
export function announcedPoint(
  directory: BackupDirectory,
  timeMillis: number | null,
  out: BackupOutput,
): Point {
  const point = choosePoint(directory, timeMillis);
  out.line(`using the point from ${timeText(point)}`);
  return point;
}
