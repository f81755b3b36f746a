// Implements the actions of the `backup` command that create, list, verify and prune points.

import { BackupApi } from "../backup/backup-api.ts";
import { DamagedFileError } from "../backup/backup-deps.ts";
import { BackupDirectory, type Point, timeText } from "../backup/backup-directory.ts";
import { inexactText, mayLackSubjects } from "../backup/inexact-streams.ts";
import type { Manifest } from "../backup/manifest.ts";
import { createPoint } from "../backup/point-creation.ts";
import { prunePoints } from "../backup/point-pruning.ts";
import { verifyPoints } from "../backup/point-verification.ts";
import { vanishedStreams } from "../backup/vanished-streams.ts";
import { plural } from "../base/plural.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { minutesOrMonthsIn, parseAgeMillis } from "../formats/age.ts";
import { goDuration } from "../formats/go-time.ts";
import { streamNames, withNames } from "./backup-arguments.ts";
import type { BackupOutput } from "./backup-output.ts";
import { logIn } from "./client-login.ts";
import { type CommandDeps, type CommandLine, operands, requireUsage } from "./command.ts";
import { type Flag, UsageError } from "./flag-scanner.ts";

const maxDaysPerMonth = 31;
/** How long a file system in user space, such as `rclone mount`, may take to upload a file. */
const defaultUploadLagMillis = 3_600_000;

export const streamsFlag: Flag = {
  names: ["streams"],
  value: "NAMES",
  help: "save only these streams, separated by commas",
};

export const allowInexactFlag: Flag = {
  names: ["allow-inexact"],
  value: "NAME",
  help: "succeed although keys of this stream may be missing; can be repeated",
};

export async function create(
  line: CommandLine,
  out: BackupOutput,
  { host }: CommandDeps,
): Promise<object> {
  const lists = valuesOf(line, streamsFlag);
  const [root, further] = lists.length > 0 ? withNames(line) : [operands(line, "DIR")[0] ?? "", []];
  const selection = streamNames([...lists, ...further]);
  streamNames(lists.flatMap((names) => names.split(",")));
  const allowed = streamNames(valuesOf(line, allowInexactFlag)).flatMap((names) => [
    names,
    ...names.split(","),
  ]);
  using login = await logIn(host, line.flags);
  using directory = new BackupDirectory(out.backupDeps, root, "create");
  const api = new BackupApi(out.backupDeps, login);
  const { point, manifest, storedBytes, failures } = await createPoint(directory, api, selection);
  const errors = [...failures].map(([stream, error]) => ({ stream, error }));
  for (const { stream, error } of errors) {
    out.error(`cannot save stream ${stream}: ${error}`);
  }
  for (const saved of manifest.streams.filter(({ exact }) => !exact)) {
    const { name } = saved;
    if (mayLackSubjects(saved) && !allowed.includes(name)) {
      errors.push({ stream: name, error: inexactText(saved) });
      out.error(`${inexactText(saved)}; --allow-inexact ${name} accepts that`);
    } else {
      out.warn(inexactText(saved));
    }
  }
  const vanished = vanishedStreams(directory, point, manifest);
  for (const [name, last] of vanished) {
    out.warn(
      `the account no longer has stream ${name}: its last copy is in the point from ${timeText(last)}, until that is pruned`,
    );
  }
  if (manifest.streams.some(({ incremental }) => !incremental)) {
    out.warn(
      "nats-server and Midge 1.x support only full transfers, and cannot keep jobs that move between streams during a backup",
    );
  } else if (!manifest.consistent && failures.size === 0) {
    out.warn(
      "the point may lack jobs that were moving between streams: a queue was nearly full, changed its leader or took too long to copy",
    );
  }
  out.line(`created ${pointText(point, manifest)}; ${friendlyBytes(storedBytes)} added`);
  const json = { stored_bytes: storedBytes, errors, vanished: [...vanished.keys()] };
  return { ...pointJson(point, manifest), ...json };
}

function valuesOf({ given }: CommandLine, wanted: Flag): readonly string[] {
  return given.filter(({ flag }) => flag === wanted).map(({ value }) => `${value}`);
}

export function list(line: CommandLine, out: BackupOutput): object {
  using directory = new BackupDirectory(out.backupDeps, operands(line, "DIR")[0] ?? "", "read");
  const points = directory.points().map((point) => {
    const manifest = directory.tryRead(point);
    if (manifest instanceof DamagedFileError) {
      out.error(`the point from ${timeText(point)} is unusable: ${manifest.message}`);
      return { time: timeText(point), error: manifest.message };
    }
    out.line(pointText(point, manifest));
    return pointJson(point, manifest);
  });
  return { points };
}

export function verify(line: CommandLine, out: BackupOutput): object {
  using directory = new BackupDirectory(out.backupDeps, operands(line, "DIR")[0] ?? "", "read");
  const { points, bytes, damage } = verifyPoints(directory);
  const damaged = [...damage].map(([file, found]) => ({
    file,
    reason: found.reason,
    points: [...new Set([...found.points].map(timeText))],
    streams: [...found.streams],
  }));
  for (const { file, reason, points: times, streams } of damaged) {
    const what = streams.length === 0 ? "the points" : `${streams.join(", ")} in the points`;
    const effect = times.length === 0 ? "no point" : `${what} from ${times.join(", ")}`;
    out.error(`${file} is damaged (${reason}), which affects ${effect}`);
  }
  const result = damaged.length === 0 ? "no damage" : plural(damaged.length, "damaged file");
  out.line(`checked ${plural(points, "point")} in ${friendlyBytes(bytes)}: ${result}`);
  return { points, bytes, damaged };
}

export function prune(line: CommandLine, out: BackupOutput, { host }: CommandDeps): object {
  const [root = ""] = operands(line, "DIR");
  const keptMillis = keptMillisOf(line.flags.get("keep") ?? "");
  const lagText = line.flags.get("upload-lag");
  const givenLagMillis = lagText === undefined ? undefined : parseAgeMillis(lagText);
  requireUsage(givenLagMillis !== null, "--upload-lag takes an age, such as 6h, or 0");
  using directory = new BackupDirectory(out.backupDeps, root, "update");
  const lagMillis = givenLagMillis ?? (host.disk.isUserSpace?.(root) ? defaultUploadLagMillis : 0);
  const { removed, kept, freedBytes } = prunePoints(directory, keptMillis, lagMillis);
  if (lagMillis > 0) {
    out.line(
      `allowing ${goDuration(lagMillis * nanosPerMilli)} for uploads (--upload-lag): a later prune removes the files that newer ones have replaced`,
    );
  }
  out.line(
    `removed ${plural(removed.length, "point")}, kept ${kept.length}; ${friendlyBytes(freedBytes)} freed`,
  );
  return { removed: removed.map(timeText), kept: kept.map(timeText), freed_bytes: freedBytes };
}

function keptMillisOf(text: string): number {
  const millis = parseAgeMillis(text);
  requireUsage(millis !== null, "prune needs --keep with an age, such as 14d or 36h");
  const count = minutesOrMonthsIn(text);
  if (count !== null) {
    const months = `${Math.ceil(count * maxDaysPerMonth)}d for ${plural(count, "month")}`;
    const minutes = `${count}m0s for ${plural(count, "minute")}`;
    throw new UsageError(`the m in --keep is ambiguous: write ${months}, or ${minutes}`);
  }
  return millis;
}

function pointText(point: Point, { streams, selected, consistent, missing }: Manifest): string {
  const total = (key: "messages" | "bytes"): number =>
    streams.reduce((sum, { state }) => sum + state[key], 0);
  const inexact = streams.filter(({ exact }) => !exact).map(({ name }) => name);
  const notes = [
    plural(streams.length, selected ? "selected stream" : "stream"),
    plural(total("messages"), "message"),
    friendlyBytes(total("bytes")),
    ...(inexact.length === 0 ? [] : [`inexact: ${inexact.join(" ")}`]),
    ...(missing.length === 0 ? [] : [`missing: ${missing.join(" ")}`]),
    ...(consistent ? [] : ["not consistent across streams"]),
  ];
  return `${timeText(point)}  ${notes.join(", ")}`;
}

function pointJson(point: Point, manifest: Manifest): object {
  const { account, selected, consistent, missing, streams } = manifest;
  return {
    time: timeText(point),
    account,
    selected,
    consistent,
    missing,
    streams: streams.map(({ name, state: { messages, bytes, last_seq }, exact, incremental }) => ({
      name,
      messages,
      bytes,
      last_seq,
      exact,
      incremental,
    })),
  };
}
