// Implements the `doctor` command, which reports problems and data loss in a store or a running server and suggests fixes.

import { plural } from "../base/plural.ts";
import { DiskError, messageOf, ServerError } from "../base/server-error.ts";
import { type ConfigPorts, configure } from "../config/load.ts";
import { withoutLogin } from "../config/options/link-url.ts";
import { defaultJetStreamOptions } from "../config/options/options.ts";
import { examineServerAndMemory } from "../doctor/server-examination.ts";
import { examineStore, requireOwnStore } from "../doctor/store-examination.ts";
import type { Diagnostic } from "../monitor/diagnosis/diagnostic.ts";
import type { Host } from "../ports/host.ts";
import { storeDirectoryOf } from "../server/jetstream-settings.ts";

export const doctorUsage = `Usage: PROGRAM doctor DIR [-c FILE] [--quick] [--json]   check a store_dir that no server is using
       PROGRAM doctor URL [--json]                       check a running server through its monitoring port
`;

interface DoctorArguments {
  readonly target: string;
  readonly config: string | null;
  readonly isQuick: boolean;
  readonly isJson: boolean;
}

/** Returns the exit code, which is 1 if there is any error. */
export async function doctorCommand(
  args: readonly string[],
  host: Host,
  ports: ConfigPorts,
  print: (text: string) => void,
): Promise<number> {
  const parsed = parseArguments(args);
  if (parsed === null) {
    print(doctorUsage);
    return 1;
  }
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

function parseArguments(args: readonly string[]): DoctorArguments | null {
  const words = [...args];
  const take = (name: string): boolean => {
    const at = words.indexOf(name);
    return at >= 0 && words.splice(at, 1).length > 0;
  };
  const [isQuick, isJson] = [take("--quick"), take("--json")];
  const at = words.indexOf("-c");
  const [, config = null] = at < 0 ? [] : words.splice(at, 2);
  const [target = "", ...others] = words;
  const isMisused = target === "" || target.startsWith("-") || others.length > 0;
  return isMisused ? null : { target, config, isQuick, isJson };
}

function isUrl(target: string): boolean {
  return /^https?:\/\//i.test(target);
}

function examine(
  { target, config, isQuick }: DoctorArguments,
  host: Host,
  ports: ConfigPorts,
): AsyncIterable<Diagnostic> {
  if (isUrl(target)) {
    return examineServerAndMemory(host.httpClient, target, host.clock.wallMillis());
  }
  const path = host.disk.absolute(target);
  const inner = storeDirectoryOf({ ...defaultJetStreamOptions, storeDir: path }, host).path;
  const directory = host.disk.isDirectory(inner) ? inner : path;
  requireOwnStore(host, directory);
  return examineStore(host, {
    directory,
    options:
      config === null ? defaultJetStreamOptions : configure({ config }, ports).options.jetStream,
    isThorough: !isQuick,
  });
}

function textOf({ severity, subject, problem, advice }: Diagnostic): string {
  return `${severity}: ${subject}: ${problem}\n${advice === "" ? "" : `  ${advice}\n`}`;
}
