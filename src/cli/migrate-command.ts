// Implements the `migrate` command, which moves the streams of an account between two running servers or clusters.

import { plural } from "../base/plural.ts";
import { messageOf } from "../base/server-error.ts";
import { claimAccounts } from "../client/migrate/account-claim.ts";
import {
  copyStreams,
  cutOver,
  deleteTemporaries,
  reopenStreams,
  reportOrphanedCopies,
  undoMigration,
} from "../client/migrate/migration.ts";
import {
  type Plan,
  planMigration,
  type Selection,
  type Stage,
  selectedNames,
} from "../client/migrate/migration-plan.ts";
import { migrationError, Side } from "../client/migrate/side.ts";
import { replicasOf } from "../client/migrate/stream-configs.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import type { Host } from "../ports/host.ts";
import { logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type FlagValues,
  operands,
  printable,
  requireUsage,
} from "./command.ts";
import type { Flag } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

const sideSettings: readonly string[] = ["context", "creds", "tlsca", "tlscert", "tlskey"];
const moveFlags: readonly Flag[] = [
  {
    names: ["replace"],
    help: "delete the closed streams that an earlier migration left at the target",
  },
  {
    names: ["no-guard"],
    help: "create no guard stream, so that a client's update can open a closed stream",
  },
];

export const migrateCommand: Command = {
  name: "migrate",
  summary: "move an account's streams between running servers, from nats-server or back",
  forms: [
    "plan|copy|cutover|undo --from URL --to URL [flags]",
    "reopen --from URL [--force] [flags]",
  ],
  description: `plan is a dry run: it lists what will move, what it needs, and what cannot move.
copy copies and verifies the streams, buckets and object stores while applications keep using the origin.
cutover stops writes at the origin, copies the rest and the consumers, and opens the target.
undo deletes the copies and reopens the origin, unless the target has opened. reopen needs only the origin.

An interrupted action continues when it is run again. The origin's data is never deleted.
To move back, swap --from and --to, and add --replace.`,
  flags: [
    ...sideFlags("from", "origin"),
    ...sideFlags("to", "target"),
    { names: ["stream"], value: "NAME", help: "only this stream; can be repeated" },
    { names: ["exclude"], value: "NAME", help: "leave this stream out; can be repeated" },
  ],
  actions: {
    plan: moveFlags,
    copy: moveFlags,
    cutover: moveFlags,
    undo: [],
    reopen: [
      {
        names: ["force"],
        help: "also reopen streams that have moved, without the target's newer messages",
      },
    ],
  },
  run,
};

const stageTexts: Readonly<Record<Stage, string>> = {
  new: "will move",
  copying: "has a copy, and is open at the origin",
  closed: "is closed on both sides: run cutover or undo",
  committed: "is verified, and closed on both sides: run cutover or undo",
  moved: "has moved",
  elsewhere: "has moved to another target",
};

type Report = (line: string) => void;

function sideFlags(prefix: string, role: string): readonly Flag[] {
  return [
    {
      names: [prefix],
      value: "URL,...",
      help: `servers of the ${role}, with a user and password or a token`,
    },
    ...loginFlags
      .filter(({ name }) => sideSettings.includes(name))
      .map(({ name, value = "", help }) => ({
        names: [`${prefix}-${name}`],
        value,
        help: `${role}: ${help.split(" ($")[0]}`,
      })),
  ];
}

async function run(line: CommandLine, { host, print }: CommandDeps): Promise<number> {
  const { action, flags, given } = line;
  operands(line);
  for (const prefix of action === "reopen" ? ["from"] : ["from", "to"]) {
    requireUsage(
      Boolean(flags.get(prefix) || flags.get(`${prefix}-context`)),
      `give --${prefix} or --${prefix}-context`,
    );
  }
  const valuesOf = (name: string): string[] =>
    given.filter(({ flag }) => flag.names.includes(name)).map(({ value }) => `${value}`);
  const selection: Selection = {
    included: valuesOf("stream"),
    excluded: valuesOf("exclude"),
    replaces: flags.has("replace"),
    createsGuards: !flags.has("no-guard"),
  };
  const report: Report = (text) => print(`${printable(text)}\n`);
  using resources = new DisposableStack();
  const origin = await reach(host, "origin", flags, resources);
  if (action === "reopen") {
    await claimAccounts([origin]);
    await reopenStreams({ origin, report }, selection, flags.has("force"));
    report("the origin accepts writes");
    return 0;
  }
  const deps = { origin, target: await reach(host, "target", flags, resources), report };
  if (action !== "plan") {
    await claimAccounts([origin, deps.target]);
    await deleteTemporaries(deps.target);
  }
  await reportOrphanedCopies(deps);
  if (action === "undo") {
    await undoMigration(deps, selection);
    report("the origin accepts writes");
    return 0;
  }
  const plan = await planMigration(deps, selection);
  if (action === "plan") {
    reportPlan(plan, report);
  }
  if (reportErrors(plan, report)) {
    return 1;
  }
  if (action === "copy") {
    await copyStreams(deps, plan);
    report("the copy is complete: run copy again to catch up, or cutover to switch");
  } else if (action === "cutover") {
    await cutOver(deps, plan);
    const moved = new Set(plan.streams.map(({ stream }) => stream.name));
    const added = (await selectedNames(origin, selection)).filter((name) => !moved.has(name));
    if (added.length > 0) {
      throw migrationError(
        `run cutover again for the streams that were created meanwhile: ${added.join(", ")}`,
      );
    }
    report(`moved ${plural(moved.size, "stream")}: connect the applications to the target`);
  }
  return 0;
}

/** Environment variables are ignored, because they would send one side's credentials to both. */
async function reach(
  host: Host,
  role: Side["role"],
  flags: FlagValues,
  resources: DisposableStack,
): Promise<Side> {
  const prefix = role === "origin" ? "from" : "to";
  const settings = new Map(
    loginFlags.map(({ name }) => [
      name,
      flags.get(name === "server" ? prefix : `${prefix}-${name}`) ?? "",
    ]),
  );
  const login = await logIn(host, settings).catch((failure: unknown) => {
    throw migrationError(`${role}: ${messageOf(failure)}`);
  });
  return new Side(host, role, resources.use(login));
}

function reportPlan({ streams, notes }: Plan, report: Report): void {
  const needed = { file: 0, memory: 0, transferred: 0 };
  for (const { stream, stage, consumers, errors, notes: own } of streams) {
    const { name, messages, bytes, config } = stream;
    const replicas = replicasOf(config);
    const contents = `${plural(messages, "message")}, ${friendlyBytes(bytes)}, ${plural(replicas, "replica")}, ${plural(consumers, "consumer")}`;
    report(`${name} (${contents}) ${errors.length > 0 ? "cannot move" : stageTexts[stage]}`);
    for (const note of own) {
      report(`  ${note}`);
    }
    if (stage !== "moved") {
      needed[config["storage"] === "memory" ? "memory" : "file"] += bytes * replicas;
      needed.transferred += 2 * bytes;
    }
  }
  report(
    `space: the target needs ${friendlyBytes(needed.file)} of disk and ${friendlyBytes(needed.memory)} of memory for all replicas`,
  );
  report(
    `link: none between the servers; this command exchanges about ${friendlyBytes(needed.transferred)} with each side, and must outpace the publishers`,
  );
  for (const note of notes) {
    report(`note: ${note}`);
  }
}

/** Returns whether there are any. */
function reportErrors(plan: Plan, report: Report): boolean {
  const errors = plan.streams.flatMap(({ stream, errors: own }) =>
    own.map((error) => `stream ${stream.name} cannot move: ${error}`),
  );
  for (const error of [...plan.errors, ...errors]) {
    report(`error: ${error}`);
  }
  if (errors.length > 0) {
    report("nothing was changed: fix the errors, or leave those streams out with --exclude");
  }
  return plan.errors.length + errors.length > 0;
}
