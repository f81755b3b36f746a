// Implements `backup rollback`, which writes the values of a point to a live key-value bucket.

import { BackupApi } from "../backup/backup-api.ts";
import { BackupDirectory, timeText } from "../backup/backup-directory.ts";
import { isKeyFilter, type KeyOutcome, rollBackBucket } from "../backup/bucket-rollback.ts";
import { plural } from "../base/plural.ts";
import { announcedPoint, streamNames, timeMillisOf } from "./backup-arguments.ts";
import type { BackupOutput } from "./backup-output.ts";
import { logIn } from "./client-login.ts";
import { type CommandDeps, type CommandLine, operands, requireUsage } from "./command.ts";

export async function rollback(
  line: CommandLine,
  out: BackupOutput,
  deps: CommandDeps,
): Promise<object> {
  const [root = "", ...names] = operands(line, "DIR", "BUCKET");
  const [bucket = ""] = streamNames(names);
  const timeMillis = timeMillisOf(line, deps);
  requireUsage(timeMillis !== null, "rollback needs --at");
  const keyFilter = line.flags.get("keys") ?? null;
  requireUsage(
    keyFilter === null || isKeyFilter(keyFilter),
    "--keys takes a key, or a pattern such as 'user.*' or 'user.>'",
  );
  const isDryRun = line.flags.has("dry-run");
  using directory = new BackupDirectory(out.backupDeps, root, "read");
  const point = announcedPoint(directory, timeMillis, out);
  using login = await logIn(deps.host, line.flags);
  const listKey = out.list("keys");
  let [done, failures] = [0, 0];
  const onKey = (outcome: KeyOutcome): void => {
    const { key, action, error } = outcome;
    listKey(outcome);
    if (error === null) {
      done++;
      out.line(`${action} ${key}`);
    } else {
      failures++;
      out.error(`cannot ${action} key ${key}: ${error}`);
    }
  };
  const api = new BackupApi(out.backupDeps, login);
  const unchanged = await rollBackBucket(directory, api, {
    point,
    bucket,
    keyFilter,
    isDryRun,
    onKey,
  });
  const failed = failures > 0 ? `, ${failures} failed` : "";
  out.line(
    `${plural(done, "key")} ${isDryRun ? "to roll back" : "rolled back"}, ${unchanged} unchanged${failed}`,
  );
  return { time: timeText(point), dry_run: isDryRun, unchanged };
}
