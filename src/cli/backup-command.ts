// Declares the `backup` command, which saves an account's streams as points in a directory, and
// restores them. It is a client, and works with nats-server too.

import { atFlag } from "./backup-arguments.ts";
import { BackupOutput } from "./backup-output.ts";
import {
  allowInexactFlag,
  create,
  list,
  prune,
  streamsFlag,
  verify,
} from "./backup-point-actions.ts";
import { replay } from "./backup-replay-action.ts";
import { restore } from "./backup-restore-action.ts";
import { rollback } from "./backup-rollback-action.ts";
import { type Command, type CommandDeps, type CommandLine, jsonFlag } from "./command.ts";
import type { Flag } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

const dryRunFlag: Flag = { names: ["dry-run"], help: "only print what would change" };

export const backupCommand: Command = {
  name: "backup",
  summary: "back up an account incrementally, and return it to an earlier time",
  forms: [
    "create DIR [--streams NAMES] [--allow-inexact NAME]",
    "list|verify DIR",
    "prune DIR --keep AGE",
    "restore DIR [STREAM...] [--at TIME] [--as NAME]",
    "replay DIR STREAM [--at TIME] [--subject FILTER] [--from NAME] [--dry-run]",
    "rollback DIR BUCKET --at TIME [--keys FILTER] [--dry-run]",
  ],
  description: `create adds a point with every stream and its consumers to DIR, and transfers only what is new.
restore creates streams from a point, and never replaces one.
replay publishes the messages that a point has and a live stream lacks. rollback writes a point's values to a live key-value bucket.
list, verify and prune need no server.`,
  flags: [jsonFlag, ...loginFlags],
  actions: {
    create: [streamsFlag, allowInexactFlag],
    list: [],
    verify: [],
    prune: [
      {
        names: ["keep"],
        value: "AGE",
        help: "keep the points of this period, such as 4w or 1d12h",
      },
      {
        names: ["upload-lag"],
        value: "AGE",
        help: "the time that a mounted remote may need to upload a file (default: 1h on FUSE, else 0)",
      },
    ],
    restore: [
      atFlag,
      {
        names: ["as"],
        value: "NAME",
        help: "restore a passive copy of one stream under this name",
      },
      { names: ["replicas"], value: "N", help: "restore with this number of replicas" },
      { names: ["keep-expired"], help: "restore without max_age and message TTLs" },
      { names: ["no-schedules"], help: "restore without running the stored schedules" },
      { names: ["no-placement"], help: "restore without the placement's cluster and tags" },
    ],
    replay: [
      atFlag,
      { names: ["subject"], value: "FILTER", help: "replay only the messages on these subjects" },
      { names: ["from"], value: "NAME", help: "the stream's name in the point, if it differs" },
      dryRunFlag,
    ],
    rollback: [
      atFlag,
      { names: ["keys"], value: "FILTER", help: "roll back only these keys, such as 'user.>'" },
      dryRunFlag,
    ],
  },
  run,
};

/** Returns the result for `--json`. */
type Action = (line: CommandLine, out: BackupOutput, deps: CommandDeps) => object | Promise<object>;

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const actions: Readonly<Record<string, Action>> = {
    create,
    verify,
    prune,
    restore,
    replay,
    rollback,
  };
  const out = new BackupOutput(deps, line.flags.has("json"));
  return out.finish(await (actions[line.action] ?? list)(line, out, deps));
}
