// Implements `bun run server`: prepares the clone, and runs the program from its sources with the
// runtime's settings. It needs no Unix shell.

import { resolve } from "node:path";
import { ignoreEarlySignals } from "../src/host/early-signals.ts";
import { runtimeSettings } from "../src/host/runtime-settings.ts";
import { setUp } from "./setup.ts";

ignoreEarlySignals();
setUp();
const main: string = resolve(import.meta.dir, "../src/cli/main.ts");
const command: string[] = [process.execPath, main, ...process.argv.slice(2)];
const env: Record<string, string | undefined> = { ...process.env };
for (const [name, value] of runtimeSettings) {
  env[name] ||= value;
}

if (process.platform !== "win32") {
  // The server keeps this process's ID, so it receives the signals and sets the exit code itself.
  process.execve?.(process.execPath, command, env);
}
// Windows cannot replace a process. Its console sends these events to the server too.
for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"]) {
  process.on(signal, () => undefined);
}
process.exit(await Bun.spawn(command, { env, stdio: ["inherit", "inherit", "inherit"] }).exited);
