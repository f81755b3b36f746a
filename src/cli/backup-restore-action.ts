// Implements `backup restore`, which creates streams from a point.

import { BackupApi } from "../backup/backup-api.ts";
import { BackupDirectory, timeText } from "../backup/backup-directory.ts";
import { type RestoreOutcome, restorePoint } from "../backup/point-restore.ts";
import { plural } from "../base/plural.ts";
import { announcedPoint, streamNames, timeMillisOf, withNames } from "./backup-arguments.ts";
import type { BackupOutput } from "./backup-output.ts";
import { logIn } from "./client-login.ts";
import { type CommandDeps, type CommandLine, integerFlag } from "./command.ts";

const maxReplicas = 5;

export async function restore(
  line: CommandLine,
  out: BackupOutput,
  deps: CommandDeps,
): Promise<object> {
  const { flags } = line;
  const [root, names] = withNames(line);
  const [copyName = null] = streamNames(flags.has("as") ? [flags.get("as") ?? ""] : []);
  const options = {
    names: streamNames(names),
    copyName,
    replicas: integerFlag(flags, "replicas", 1, maxReplicas),
    keepsExpired: flags.has("keep-expired"),
    dropsSchedules: flags.has("no-schedules"),
    dropsPlacement: flags.has("no-placement"),
  };
  const timeMillis = timeMillisOf(line, deps);
  using directory = new BackupDirectory(out.backupDeps, root, "read");
  const point = announcedPoint(directory, timeMillis, out);
  using login = await logIn(deps.host, flags);
  const streams: RestoreOutcome[] = [];
  const onOutcome = (outcome: RestoreOutcome): void => {
    streams.push(outcome);
    if ("error" in outcome) {
      out.error(`cannot restore stream ${outcome.stream}: ${outcome.error}`);
    } else {
      const { stream, messages, consumers, gap } = outcome;
      const skipped =
        gap === null
          ? ""
          : `; it continues at sequence ${gap.last + 1}, because another point has used ${gap.first} to ${gap.last}`;
      out.line(
        `restored ${stream}: ${plural(messages, "message")}, ${plural(consumers, "consumer")}${skipped}`,
      );
    }
  };
  const api = new BackupApi(out.backupDeps, login);
  await restorePoint(directory, api, {
    ...options,
    point,
    hasTime: timeMillis !== null,
    onOutcome,
  });
  return { time: timeText(point), streams };
}
