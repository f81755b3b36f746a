// Implements `backup replay`, which publishes the messages that a point has and a live stream
// lacks.

import { BackupApi } from "../backup/backup-api.ts";
import { BackupDirectory, timeText } from "../backup/backup-directory.ts";
import { type ReplayPlan, replayStream } from "../backup/stream-replay.ts";
import { plural } from "../base/plural.ts";
import { announcedPoint, streamNames, timeMillisOf } from "./backup-arguments.ts";
import type { BackupOutput } from "./backup-output.ts";
import { logIn } from "./client-login.ts";
import { type CommandDeps, type CommandLine, operands } from "./command.ts";

const maxShownNames = 20;

export async function replay(
  line: CommandLine,
  out: BackupOutput,
  deps: CommandDeps,
): Promise<object> {
  const { flags } = line;
  const [root = "", name = ""] = operands(line, "DIR", "STREAM");
  const [stream = "", savedName = ""] = streamNames([name, flags.get("from") ?? name]);
  const filter = flags.get("subject") ?? ">";
  const isDryRun = flags.has("dry-run");
  const timeMillis = timeMillisOf(line, deps);
  using directory = new BackupDirectory(out.backupDeps, root, "read");
  const point = announcedPoint(directory, timeMillis, out);
  using login = await logIn(deps.host, flags);
  const api = new BackupApi(out.backupDeps, login);
  const onPlan = (plan: ReplayPlan): void => printPlan(out, stream, plan);
  const request = { point, stream, savedName, filter, isDryRun, onPlan };
  const { counts, receivers, replayed, error } = await replayStream(directory, api, request);
  if (error !== null) {
    out.error(`the replay has stopped: ${error}. Repeat the command to continue`);
  }
  if (!isDryRun) {
    out.line(`replayed ${plural(replayed, "message")} into ${stream}`);
  }
  const time = timeText(point);
  return { time, stream, dry_run: isDryRun, ...counts, replayed, receivers, error };
}

function printPlan(out: BackupOutput, stream: string, { counts, receivers }: ReplayPlan): void {
  const { missing, present, finished, expired, skipped } = counts;
  const others = [
    `${present} present`,
    finished > 0 && `${finished} replayed earlier`,
    expired > 0 && `${expired} expired`,
    skipped > 0 && `${skipped} skipped as rollups or schedules, or to keep a schedule`,
  ].filter((text) => text !== false);
  out.line(`${plural(missing, "message")} to replay; ${others.join(", ")}`);
  if (missing === 0) {
    return;
  }
  const { consumers, streams, republish } = receivers;
  const lines = [
    consumers.length > 0 && `the consumers of ${stream}: ${namesText(consumers)}`,
    streams.length > 0 && `its mirrors and sourcing streams: ${namesText(streams)}`,
    republish !== null && `the subscribers of its republished subject ${republish}`,
    "every subscriber of their subjects, and any mirror or source in another account or domain",
  ].filter((text) => text !== false);
  out.line("they will be new messages for:");
  for (const text of lines) {
    out.line(`  ${text}`);
  }
  out.line("a job that was finished after the point may run again");
}

function namesText(names: readonly string[]): string {
  const rest = names.length > maxShownNames ? ` and ${names.length - maxShownNames} more` : "";
  return names.slice(0, maxShownNames).join(", ") + rest;
}
