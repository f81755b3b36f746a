// Lists the commands, and runs one of them.

import { messageOrRethrow } from "../base/server-error.ts";
import { applyCommand } from "./apply-command.ts";
import { backupCommand } from "./backup-command.ts";
import { clusterCommand } from "./cluster-command.ts";
import {
  allFlagsOf,
  type Command,
  type CommandDeps,
  commandLineOf,
  flagValues,
} from "./command.ts";
import { completionCommand } from "./completion-command.ts";
import { configCommand } from "./config-command.ts";
import { deadLettersCommand } from "./dead-letters-command.ts";
import { definitionsCommand } from "./definitions-command.ts";
import { devCommand } from "./dev-command.ts";
import { doctorCommand } from "./doctor-command.ts";
import { scanFlags, UsageError } from "./flag-scanner.ts";
import { importCommand } from "./import-command.ts";
import { migrateCommand } from "./migrate-command.ts";
import { oidcCommand } from "./oidc-command.ts";
import { rebalanceCommand } from "./rebalance-command.ts";
import { tierCommand } from "./tier-command.ts";
import { topCommand } from "./top-command.ts";
import { commandHelp, synopsis } from "./usage.ts";
import { verifyCommand } from "./verify-command.ts";

export const commands: readonly Command[] = [
  devCommand,
  clusterCommand,
  applyCommand,
  definitionsCommand,
  configCommand,
  doctorCommand,
  topCommand,
  importCommand,
  backupCommand,
  migrateCommand,
  verifyCommand,
  tierCommand,
  deadLettersCommand,
  rebalanceCommand,
  oidcCommand,
  completionCommand(() => commands),
];

/** Returns the exit code, or null if the arguments name no command and are thus the server's. */
export async function runCommand(
  args: readonly string[],
  deps: CommandDeps,
): Promise<number | null> {
  const [name, ...rest] = args[0] === "help" ? [...args.slice(1), "--help"] : args;
  const command = commands.find((one) => one.name === name);
  if (command === undefined) {
    return null;
  }
  try {
    const scan = scanFlags(rest, allFlagsOf(command), "command");
    if (flagValues(scan.given).has("help")) {
      deps.print(commandHelp(deps.program, command));
      return 0;
    }
    return await command.run(commandLineOf(command, scan), deps);
  } catch (failure) {
    if (failure instanceof UsageError) {
      deps.print(synopsis(deps.program, command));
    }
    deps.fail(failure instanceof UsageError ? failure.message : messageOrRethrow(failure));
    return 1;
  }
}
