// Implements the `doctor` command, which reports problems and data loss in a store or a running
// server and suggests fixes.

import { atOnce } from "../base/gradual.ts";
import { plural } from "../base/plural.ts";
import { DiskError, messageOf, ServerError } from "../base/server-error.ts";
import { type ConfigPorts, loadOptionsFromFile } from "../config/load.ts";
import { defaultJetStreamOptions } from "../config/options/jetstream-options.ts";
import { withoutLogin } from "../config/options/link-url.ts";
import { examineServerAndMemory } from "../doctor/server-examination.ts";
import { examineStore, requireOwnStore } from "../doctor/store-examination.ts";
import { maxClusterSize } from "../embedded/local-cluster.ts";
import type { Diagnostic } from "../monitor/diagnosis/diagnostic.ts";
import type { Host } from "../ports/host.ts";
import { storeIn } from "../server/store-location.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  jsonFlag,
  operands,
  requireUsage,
} from "./command.ts";

export const doctorCommand: Command = {
  name: "doctor",
  summary: "diagnose a store or a running server and suggest fixes",
  forms: ["DIR [-c FILE] [--quick] [--json]", "URL|HOST:PORT [--json]"],
  description: `Checks a store_dir that no server is using, or a running server and its cluster through the monitoring port.
For http_auth, put the user into the URL, and the password into $MIDGE_HTTP_PASSWORD. The exit code is 1 if there is an error.`,
  flags: [
    {
      names: ["c", "config"],
      value: "FILE",
      help: "the server's configuration, for an encryption key",
    },
    { names: ["quick"], help: "do not read every message" },
    jsonFlag,
  ],
  run,
};

interface DoctorArguments {
  readonly target: string;
  readonly config: string | null;
  readonly isQuick: boolean;
  readonly isJson: boolean;
}

async function run(line: CommandLine, { host, ports, print }: CommandDeps): Promise<number> {
  const parsed = argumentsOf(line, host);
  const diagnostics: Diagnostic[] = [];
  try {
    for await (const diagnostic of examine(parsed, host, ports)) {
      diagnostics.push(diagnostic);
      if (!parsed.isJson) {
        print(textOf(diagnostic));
      }
    }
  } catch (failure) {
    if (!(failure instanceof ServerError) && !isUrl(parsed.target)) {
      throw failure;
    }
    print(`${withoutLogin(parsed.target)}: ${reasonOf(failure)}\n`);
    return 1;
  }
  const count = (severity: Diagnostic["severity"]): number =>
    diagnostics.filter((diagnostic) => diagnostic.severity === severity).length;
  const [errors, warnings] = [count("error"), count("warning")];
  print(
    parsed.isJson
      ? `${JSON.stringify({ errors, warnings, findings: diagnostics }, null, 2)}\n`
      : `${withoutLogin(parsed.target)}: ${errors + warnings === 0 ? "no problems found" : `${plural(errors, "error")}, ${plural(warnings, "warning")}`}\n`,
  );
  return errors > 0 ? 1 : 0;
}

function reasonOf(failure: unknown): string {
  if (failure instanceof DiskError && failure.code === "EWOULDBLOCK") {
    return "the store is in use by a running server; run doctor with that server's monitoring URL instead";
  }
  return messageOf(failure);
}

function argumentsOf(line: CommandLine, { disk }: Host): DoctorArguments {
  const { flags } = line;
  const [word = ""] = operands(line, "DIR|URL");
  requireUsage(
    isUrl(word) || !word.includes("://"),
    "doctor needs the URL of the monitoring port, such as http://127.0.0.1:8222",
  );
  const isAddress = /:\d{1,5}$/.test(word.split("/")[0] ?? "") && !disk.exists(word);
  return {
    target: isAddress ? `http://${word.replace(/^:/, "127.0.0.1:")}` : word,
    config: flags.get("config") ?? null,
    isQuick: flags.has("quick"),
    isJson: flags.has("json"),
  };
}

function isUrl(target: string): boolean {
  return /^https?:\/\//i.test(target);
}

/** Other users of the machine can read a command's arguments, but not its environment. */
function withPassword(target: string, { process }: Host): string {
  const url = new URL(target);
  if (url.username !== "" && url.password === "") {
    url.password = encodeURIComponent(process.environment("MIDGE_HTTP_PASSWORD") ?? "");
  }
  return url.href;
}

async function* examine(
  { target, config, isQuick }: DoctorArguments,
  host: Host,
  ports: ConfigPorts,
): AsyncIterable<Diagnostic> {
  if (isUrl(target)) {
    yield* examineServerAndMemory(
      host.httpClient,
      withPassword(target, host),
      host.clock.wallMillis(),
    );
    return;
  }
  const path = host.disk.absolute(target);
  const existingStore = (storeDir: string): string | null => {
    const inner = storeIn(host.disk, storeDir).path;
    return host.disk.isDirectory(inner) ? inner : null;
  };
  // The directory of `midge cluster` has a store_dir for each member.
  const members = Array.from({ length: maxClusterSize }, (_, at) => `n${at + 1}`).flatMap(
    (name) => {
      const directory = existingStore(`${path}/${name}`);
      return directory === null ? [] : [{ prefix: `${name}: `, directory }];
    },
  );
  const own = existingStore(path);
  const stores =
    own === null && members.length > 0 ? members : [{ prefix: "", directory: own ?? path }];
  const options =
    config === null
      ? defaultJetStreamOptions
      : atOnce(loadOptionsFromFile(config, ports)).options.jetStream;
  for (const { prefix, directory } of stores) {
    requireOwnStore(host, directory);
    for await (const found of examineStore(host, { directory, options, isThorough: !isQuick })) {
      yield { ...found, subject: prefix + found.subject };
    }
  }
}

function textOf({ severity, subject, problem, advice }: Diagnostic): string {
  return `${severity}: ${subject}: ${problem}\n${advice === "" ? "" : `  ${advice}\n`}`;
}
