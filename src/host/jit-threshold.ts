// Raises the number of calls after which the runtime compiles a function with its most expensive JIT tier. The runtime reads this
// setting only from the environment at startup, so the executable replaces itself once, with the same process ID. It does so only
// where nothing else about the process would change. See docs/decisions/0032-the-top-jit-tier-starts-late.md.

import { readdirSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { basename } from "node:path";

/** package.json and src/node/bun.sh set the same value, for a server that runs from source. */
export const jitThreshold = {
  name: "BUN_JSC_thresholdForFTLOptimizeAfterWarmUp",
  value: "1000000",
} as const;

/** Linux shortens the name of a process to this many bytes. */
const processNameLength = 15;
/** The descriptors that the runtime opens for itself. */
const runtimeFile = /^(?:anon_inode:|\/dev\/urandom$|\/proc\/\d+\/)/;

/** Returns only if the process continues with the threshold that it has. */
export function restartWithJitThreshold(): void {
  if (
    !Bun.isStandaloneExecutable ||
    process.platform !== "linux" ||
    jitThreshold.name in process.env
  ) {
    return;
  }
  try {
    const path = invokedPath();
    if (path !== undefined && !hasInheritedFiles()) {
      const pairs = wordsOf("/proc/self/environ").map((word) => {
        const [name = "", ...value] = word.split("=");
        return [name, value.join("=")];
      });
      const environment = Object.fromEntries([...pairs, [jitThreshold.name, jitThreshold.value]]);
      process.execve?.(path, wordsOf("/proc/self/cmdline"), environment);
    }
  } catch {
    // /proc may be missing, or a sandbox may forbid the call. The server then only warms up more slowly.
  }
}

/** A path of this executable that gives the process its present name, which is that of a link if it was started through one. */
function invokedPath(): string | undefined {
  const { argv0, execPath } = process;
  const name = readFileSync("/proc/self/comm", "utf8").slice(0, -1);
  return [Bun.which(argv0) ?? execPath, execPath].find(
    (path) =>
      basename(path).slice(0, processNameLength) === name && realpathSync(path) === execPath,
  );
}

/** The restart would close them, and they may hold a lock or the configuration, as in `-c <(...)`. */
function hasInheritedFiles(): boolean {
  return readdirSync("/proc/self/fd").some((descriptor) => {
    try {
      return (
        Number(descriptor) > 2 && !runtimeFile.test(readlinkSync(`/proc/self/fd/${descriptor}`))
      );
    } catch {
      // This was the descriptor that listed the directory.
      return false;
    }
  });
}

/** Throws if a word is not UTF-8, because it could not be passed on unchanged. */
function wordsOf(path: string): string[] {
  const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(
    readFileSync(path),
  );
  return text.split("\0").slice(0, -1);
}
