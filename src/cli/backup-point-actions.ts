// Implements the actions of the `backup` command that create, list, verify and prune points.

import { BackupApi } from "../backup/backup-api.ts";
import { DamagedFileError } from "../backup/backup-deps.ts";
import { BackupDirectory, type Point, timeText } from "../backup/backup-directory.ts";
import type { Manifest } from "../backup/manifest.ts";
import { createPoint } from "../backup/point-creation.ts";
import { prunePoints } from "../backup/point-pruning.ts";
import { verifyPoints } from "../backup/point-verification.ts";
import { plural } from "../base/plural.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { parseAgeMillis } from "../formats/age.ts";
import { streamNames, withNames } from "./backup-arguments.ts";
import type { BackupOutput } from "./backup-output.ts";
import { logIn } from "./client-login.ts";
import { type CommandDeps, type CommandLine, operands, requireUsage } from "./command.ts";
import type { Flag } from "./flag-scanner.ts";

export const streamsFlag: Flag = {
  names: ["streams"],
  value: "NAMES",
  help: "save only these streams, separated by commas",
};

export async function create(
  line: CommandLine,
  out: BackupOutput,
  { host }: CommandDeps,
): Promise<object> {
  const lists = line.given
    .filter(({ flag }) => flag === streamsFlag)
    .map(({ value }) => `${value}`);
  const [root, further] = lists.length > 0 ? withNames(line) : [operands(line, "DIR")[0] ?? "", []];
  const selection = streamNames([...lists.flatMap((names) => names.split(",")), ...further]);
  using login = await logIn(host, line.flags);
  using directory = new BackupDirectory(out.backupDeps, root, "create");
  const api = new BackupApi(out.backupDeps, login);
  const { point, manifest, storedBytes, failures } = await createPoint(directory, api, selection);
  for (const [name, reason] of failures) {
    out.error(`cannot save stream ${name}: ${reason}`);
  }
  for (const { name } of manifest.streams.filter(({ exact }) => !exact)) {
    out.warn(`stream ${name} is inexact: messages were removed faster than it could be copied`);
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
  const errors = [...failures].map(([stream, error]) => ({ stream, error }));
  return { ...pointJson(point, manifest), stored_bytes: storedBytes, errors };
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
  const keptMillis = parseAgeMillis(line.flags.get("keep") ?? "");
  requireUsage(keptMillis !== null, "prune needs --keep with an age, such as 14d or 36h");
  using directory = new BackupDirectory(out.backupDeps, root, "update");
  const { removed, kept, freedBytes } = prunePoints(
    directory,
    host.clock.wallMillis() - keptMillis,
  );
  out.line(
    `removed ${plural(removed.length, "point")}, kept ${kept.length}; ${friendlyBytes(freedBytes)} freed`,
  );
  return { removed: removed.map(timeText), kept: kept.map(timeText), freed_bytes: freedBytes };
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

function pointJson(point: Point, { streams, ...manifest }: Manifest): object {
  return {
    time: timeText(point),
    ...manifest,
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
