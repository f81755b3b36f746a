// Implements the `import` command, which checks a nats-server store, or imports it without starting
// a server.

import { plural } from "../base/plural.ts";
import { ServerError } from "../base/server-error.ts";
import { trimEnd } from "../base/trim.ts";
import { configure } from "../config/load.ts";
import { defaultJetStreamOptions } from "../config/options/jetstream-options.ts";
import { acceptClusterPlan } from "../server/import-directory.ts";
import {
  declareServerLost,
  describeStream,
  describeTotals,
  type ImportListener,
  StoreImport,
  type StoreImportDeps,
} from "../server/store-import.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  operands,
  requireAtMostOne,
  requireUsage,
} from "./command.ts";

export const importCommand: Command = {
  name: "import",
  summary: "import the store of a stopped nats-server, or only check it",
  forms: ["[--check | --skip-damaged | --accept | --without SERVER] DIR [-c FILE]"],
  description: `Imports now, instead of when the server starts. DIR is the store_dir of a stopped nats-server.

A cluster's import stops if it would leave out a stream with messages, or if replicas differ without a majority.
To accept the choices in its log, run --accept on every server. To choose differently, move the unwanted replica
out of its server's DIR/jetstream and delete DIR/midge-data there. In both cases, restart every server.

A cluster's import waits for every server of nats-server's meta group. Run --without on any one waiting server, with
the name or peer ID that its log shows. Also remove the lost server from the routes of every configuration.`,
  flags: [
    { names: ["check"], help: "report what would be imported; changes nothing" },
    {
      names: ["skip-damaged"],
      help: "import everything that is readable, although there are errors",
    },
    { names: ["accept"], help: "accept the choices that stopped a cluster's import" },
    {
      names: ["without"],
      value: "SERVER",
      help: "stop waiting for a server that no longer exists",
    },
    {
      names: ["c", "config"],
      value: "FILE",
      help: "the server's configuration, for an encryption key",
    },
  ],
  run,
};

/**
 * Returns the exit code, which is 1 if the check found an error. Throws ServerError if the import
 * fails.
 */
async function run(line: CommandLine, { host, ports, print }: CommandDeps): Promise<number> {
  const { flags } = line;
  const [target = ""] = operands(line, "DIR");
  const [lost, config] = [flags.get("without"), flags.get("config")];
  requireAtMostOne(flags, "check", "skip-damaged", "accept", "without");
  requireUsage(lost !== "", "--without needs the name of a server");
  requireUsage(config !== "", "-c needs the name of a file");
  const configured = config === undefined ? null : configure({ config }, ports).options;
  const options = configured?.jetStream ?? defaultJetStreamOptions;
  const listener: ImportListener = {
    note: (text) => print(`${text}\n`),
    stream: (summary) => print(`${describeStream(summary)}\n`),
    problem: ({ severity, subject, text }) => print(`${severity}: ${subject}: ${text}\n`),
  };
  const work = importOf(target, { host, options, listener, configuration: configured });
  if (lost !== undefined) {
    const server = declareServerLost(host, options, work.imported, lost);
    print(`the import will continue without ${server}, unless that server has responded\n`);
    return 0;
  }
  if (flags.has("accept")) {
    acceptClusterPlan(host, work.imported);
    print("accepted: do the same on every server, then restart them\n");
    return 0;
  }
  return checkOrImport(work, flags.has("check"), flags.has("skip-damaged"), print);
}

async function checkOrImport(
  work: StoreImport,
  isCheck: boolean,
  skipsDamaged: boolean,
  print: (text: string) => void,
): Promise<number> {
  await (isCheck ? work.check() : work.run(skipsDamaged));
  const { errors, warnings } = work.totals;
  const outcome = isCheck
    ? `${errors > 0 ? "readable" : "would import"}:`
    : `imported into ${work.imported}:`;
  print(
    `${outcome} ${describeTotals(work.totals)}; ${plural(errors, "error")}, ${plural(warnings, "warning")}\n`,
  );
  if (isCheck && work.isImported) {
    work.requireUnchanged();
    print(`the store is already imported into ${work.imported}, and has not changed since\n`);
  }
  return isCheck && errors > 0 ? 1 : 0;
}

/** Throws ServerError if `target` has no readable nats-server store. */
function importOf(target: string, deps: Omit<StoreImportDeps, "directory">): StoreImport {
  const { disk } = deps.host;
  const path = trimEnd(disk.absolute(target), "/");
  // nats-server logs the `jetstream` directory within its store_dir, so either is accepted.
  const work = [
    path,
    ...(path.endsWith("/jetstream") ? [path.slice(0, path.lastIndexOf("/"))] : []),
  ]
    .map((directory) => new StoreImport({ ...deps, directory }))
    .find(({ hasOriginal }) => hasOriginal);
  if (work !== undefined) {
    return work;
  }
  if (disk.isDirectory(`${path}/jetstream`)) {
    // An unreadable store is not recognized. Listing it throws the reason.
    disk.list(`${path}/jetstream`);
  }
  throw new ServerError("ENOENT", `${target}: no nats-server store found`);
}
