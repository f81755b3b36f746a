// Runs a command of the executable within the test's process.

import type { CommandDeps } from "../../src/cli/command.ts";
import { runCommand } from "../../src/cli/commands.ts";
import type { Host } from "../../src/ports/host.ts";

export interface CommandOptions extends Partial<CommandDeps> {
  readonly errorPrefix?: string;
  /**
   * The command sees no other variables, so the developer's own context and NATS_URL have no
   * effect.
   */
  readonly variables?: Readonly<Record<string, string>>;
}

/** The text has the output and the errors, in the order in which they were printed. */
export async function commandResult(
  host: Host,
  args: readonly string[],
  { errorPrefix = "error: ", variables = {}, ...deps }: CommandOptions = {},
): Promise<{ readonly text: string; readonly code: number | null }> {
  let text = "";
  const print = (more: string): void => {
    text += more;
  };
  const environment = (name: string): string | undefined => variables[name];
  const code = await runCommand(args, {
    program: "midge",
    print,
    fail: (error) => print(errorPrefix === "" ? error : `${errorPrefix}${error}\n`),
    host: replacing(host, "process", replacing(host.process, "environment", environment)),
    ports: { disk: host.disk, crypto: host.crypto, environment },
    inputLines: async function* () {
      yield* [];
    },
    interrupted: () => new Promise(() => undefined),
    ...deps,
  });
  return { text, code };
}

function replacing<T extends object, Key extends keyof T>(original: T, key: Key, value: T[Key]): T {
  return new Proxy(original, {
    get: (target, name) => {
      const found: unknown = name === key ? value : Reflect.get(target, name);
      return typeof found === "function" ? found.bind(target) : found;
    },
  });
}
