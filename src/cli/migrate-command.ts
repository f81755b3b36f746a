// Implements the `migrate` command, which moves the streams of an account between two running
// servers or clusters.

import { plural } from "../base/plural.ts";
import { messageOf, messageOrRethrow } from "../base/server-error.ts";
import { nameHash } from "../config/account-hashes.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { claimAccounts, isClaimed } from "../migrate/account-claim.ts";
import { Interruption } from "../migrate/interruption.ts";
import {
  closedAdvice,
  copyStreams,
  cutOver,
  deleteTemporaries,
  reopenStreams,
  reportOrphanedCopies,
  undoMigration,
} from "../migrate/migration.ts";
import {
  hasErrors,
  isClosed,
  type Plan,
  planMigration,
  type Selection,
  type Stage,
  selectedNames,
} from "../migrate/migration-plan.ts";
import { rehearsed } from "../migrate/rehearsal.ts";
import { migrationError, Side } from "../migrate/side.ts";
import { replicasOf } from "../migrate/stream-configs.ts";
import type { MoveDeps } from "../migrate/stream-move.ts";
import type { Host } from "../ports/host.ts";
import { logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  operands,
  printable,
  requireUsage,
} from "./command.ts";
import type { Flag } from "./flag-scanner.ts";
import { loginFlags } from "./login-settings.ts";

/**
 * After a lost connection, the command tries to connect for this long, and then repeats its action.
 */
const maxReconnectMillis = 60_000;
const reconnectMillis = 500;
const maxLostConnections = 10;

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
  {
    names: ["allow-duplicates"],
    help: "move a stream although a source will then store messages again",
  },
];

export const migrateCommand: Command = {
  name: "migrate",
  summary: "move an account's streams between running servers, from nats-server or back",
  forms: [
    "plan|copy|cutover|undo --from URL --to URL [flags]",
    "reopen --from URL [--force] [flags]",
  ],
  description: `plan is a dry run: it lists what will move, what will differ, and what cannot move.
copy copies and verifies the streams, buckets and object stores while applications keep using the origin.
cutover stops writes at the origin, copies the rest and the consumers, and opens the target.
undo deletes the copies and reopens the origin, unless the target has opened. reopen needs only the origin.

Ctrl-C leaves one side open. An action continues when it is run again. The origin's data is never deleted.
To move back, swap --from and --to, and add --replace.`,
  flags: [
    ...sideFlags("from", "origin"),
    ...sideFlags("to", "target"),
    { names: ["stream"], value: "NAME", help: "only this stream; can be repeated" },
    { names: ["exclude"], value: "NAME", help: "leave this stream out; can be repeated" },
  ],
  actions: {
    plan: [...moveFlags, { names: ["json"], help: "print the plan as JSON" }],
    copy: moveFlags,
    cutover: moveFlags,
    undo: [{ names: ["partial"], help: "if some streams have moved, undo the others" }],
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

interface Run {
  readonly host: Host;
  readonly line: CommandLine;
  readonly selection: Selection;
  readonly interruption: Interruption;
  readonly report: Report;
  print(text: string): void;
}

async function run(line: CommandLine, { host, print, interrupted }: CommandDeps): Promise<number> {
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
    allowsDuplicates: flags.has("allow-duplicates"),
  };
  const report: Report = (text) => {
    if (!flags.has("json")) {
      print(`${printable(text)}\n`);
    }
  };
  const interruption = new Interruption();
  void interrupted().then(() => {
    interruption.isRequested = true;
    report("interrupted: stopping as soon as one side is open");
  });
  return await runReconnecting({ host, line, selection, interruption, report, print });
}

/** Every action can be repeated, so a lost connection only starts it again. */
async function runReconnecting(context: Run): Promise<number> {
  const { line, interruption, report } = context;
  let loss: string | null = null;
  for (let losses = 0; ; losses++) {
    using resources = new DisposableStack();
    interruption.defer();
    const origin: Side = await connect(context, "origin", resources, loss);
    const target: Side | null =
      line.action === "reopen" ? null : await connect(context, "target", resources, loss);
    try {
      return target === null
        ? await reopen(context, origin)
        : await act(context, { origin, target, report });
    } catch (failure) {
      if (interruption.isStopping) {
        throw migrationError(
          "interrupted before any stream was closed: run the command again to continue",
        );
      }
      if (!(origin.client.isClosed || target?.client.isClosed) || losses === maxLostConnections) {
        throw failure;
      }
      loss = messageOrRethrow(failure);
      report(`reconnecting after a lost connection: ${loss}`);
    }
  }
}

async function reopen({ line, selection, report }: Run, origin: Side): Promise<number> {
  await claimAccounts([origin]);
  await reopenStreams({ origin, report }, selection, line.flags.has("force"));
  report("the origin accepts writes");
  return 0;
}

async function act(context: Run, deps: MoveDeps): Promise<number> {
  const { line, selection, report } = context;
  const { origin, target } = deps;
  if (line.action === "plan") {
    return await dryRun(context, deps);
  }
  await claimAccounts([origin, target]);
  await deleteTemporaries(target);
  await reportOrphanedCopies(deps);
  if (line.action === "undo") {
    await undoMigration(deps, selection, line.flags.has("partial"));
    report("the origin accepts writes");
    return 0;
  }
  const plan = await rehearsed(target, await planMigration(deps, selection));
  if (hasErrors(plan)) {
    reportErrors(plan, report);
    return 1;
  }
  if (line.action === "copy") {
    await copyStreams(deps, plan);
    report("the copy is complete: run copy again to catch up, or cutover to switch");
    return 0;
  }
  await cutOver(deps, plan);
  const moved = new Set(plan.streams.map(({ stream }) => stream.name));
  const added = (await selectedNames(origin, selection)).filter((name) => !moved.has(name));
  if (added.length > 0) {
    throw migrationError(
      `run cutover again for the streams that were created meanwhile: ${added.join(", ")}`,
    );
  }
  report(
    `moved ${plural(moved.size, "stream")}: connect the applications to the target; those with both addresses switch when the origin stops`,
  );
  const risks = origin.isNatsServer
    ? "can read outdated values, and their purges and deletions do not reach the target"
    : "can watch and list outdated values";
  report(`the origin must be stopped once all its accounts have moved: its clients ${risks}`);
  return 0;
}

async function dryRun({ line, selection, report, print }: Run, deps: MoveDeps): Promise<number> {
  await reportOrphanedCopies(deps);
  const isBusy = await isClaimed(deps.target);
  if (!isBusy) {
    await deleteTemporaries(deps.target);
  }
  const examined = await planMigration(deps, selection);
  const untried =
    "another migrate command is running, so the settings were not tried at the target";
  const plan = isBusy
    ? { ...examined, notes: [...examined.notes, untried] }
    : await rehearsed(deps.target, examined);
  if (line.flags.has("json")) {
    const streams = plan.streams.map(({ stream, stage, errors, notes, differences }) => ({
      name: stream.name,
      stage,
      errors,
      notes,
      differences,
    }));
    print(`${JSON.stringify({ errors: plan.errors, notes: plan.notes, streams })}\n`);
  } else {
    reportPlan(plan, report);
    reportErrors(plan, report);
  }
  return hasErrors(plan) ? 1 : 0;
}

/**
 * `loss` is the failure with which an earlier connection ended. Without one, there is only one
 * attempt.
 */
async function connect(
  context: Run,
  role: Side["role"],
  resources: DisposableStack,
  loss: string | null,
): Promise<Side> {
  const { clock, timers } = context.host;
  const end = clock.monotonicMillis() + maxReconnectMillis;
  for (;;) {
    try {
      return await reach(context, role, resources);
    } catch (failure) {
      if (loss === null) {
        throw failure;
      }
      if (context.interruption.isRequested || clock.monotonicMillis() > end) {
        throw migrationError(`${messageOrRethrow(failure)}, after: ${loss}`);
      }
    }
    await new Promise<void>((resolve) => timers.after(reconnectMillis, resolve));
  }
}

/** Environment variables are ignored, because they would send one side's credentials to both. */
async function reach(
  { host, line: { flags }, interruption }: Run,
  role: Side["role"],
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
  const { timers, clock, random, compression } = host;
  const hashOf = (name: string): string => nameHash(host.crypto, name);
  return new Side(
    { timers, clock, random, compression, interruption, hashOf },
    role,
    resources.use(login),
  );
}

function reportPlan({ streams, notes }: Plan, report: Report): void {
  const needed = { file: 0, memory: 0, transferred: 0 };
  for (const { stream, stage, consumers, errors, differences, notes: own } of streams) {
    const { name, messages, bytes, config } = stream;
    const replicas = replicasOf(config);
    const contents = `${plural(messages, "message")}, ${friendlyBytes(bytes)}, ${plural(replicas, "replica")}, ${plural(consumers.length, "consumer")}`;
    report(`${name} (${contents}) ${errors.length > 0 ? "cannot move" : stageTexts[stage]}`);
    for (const { consumer, text } of differences) {
      report(consumer === undefined ? `  ${text}` : `  consumer ${consumer}: ${text}`);
    }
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

function reportErrors(plan: Plan, report: Report): void {
  const errors = plan.streams.flatMap(({ stream, errors: own }) =>
    own.map((error) => `stream ${stream.name} cannot move: ${error}`),
  );
  for (const error of [...plan.errors, ...errors]) {
    report(`error: ${error}`);
  }
  if (errors.length > 0) {
    report("nothing was changed: fix the errors, or leave those streams out with --exclude");
  }
  if (hasErrors(plan) && plan.streams.some(isClosed)) {
    report(closedAdvice);
  }
}
