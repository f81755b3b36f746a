// Applies the settings of runtime-settings.sh to the executable. The runtime reads them only from
// the environment at startup, so the executable replaces itself once, with the same process ID. It
// does so only where nothing else about the process would change.

import { FFIType, ptr } from "bun:ffi";
import { readdirSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { basename } from "node:path";
import { cFunctions } from "./c-library.ts";
import script from "./runtime-settings.sh" with { type: "text" };
import { system } from "./system/system.ts";

const jitThreshold = "BUN_JSC_thresholdForFTLOptimizeAfterWarmUp";

export const runtimeSettings: ReadonlyMap<string, string> = new Map(
  script
    .matchAll(/^export (\w+)="\$\{\w+:-(\d+)\}"$/gm)
    .map(([, name = "", value = ""]) => [name, value] as const),
);

/** Linux shortens the name of a process to this many bytes. */
const processNameLength = 15;
/** F_SETFD. */
const setDescriptorFlags = 2;
/** The descriptors that the runtime opens for itself. */
const runtimeFile = /^(?:anon_inode:|\/dev\/urandom$|\/proc\/\d+\/)/;

/**
 * Returns only if the process continues with the settings that it has. Setting the JIT threshold
 * prevents the restart.
 */
export function restartWithRuntimeSettings(): void {
  if (!Bun.isStandaloneExecutable || !system.isLinux || jitThreshold in process.env) {
    return;
  }
  try {
    const path = invokedPath();
    if (path !== undefined) {
      const missing = [...runtimeSettings].filter(([name]) => !(name in process.env));
      replaceProcess(path, missing.map(([name, value]) => `${name}=${value}\0`).join(""));
    }
  } catch {
    // /proc may be missing, or a sandbox may forbid the call. The server is then only a little
    // slower.
  }
}

/**
 * A path of this executable that gives the process its present name, which is that of a link if it
 * was started through one.
 */
function invokedPath(): string | undefined {
  const { argv0, execPath } = process;
  const name = readFileSync("/proc/self/comm", "utf8").slice(0, -1);
  return [Bun.which(argv0) ?? execPath, execPath].find(
    (path) =>
      basename(path).slice(0, processNameLength) === name && realpathSync(path) === execPath,
  );
}

function inheritedDescriptors(): number[] {
  return readdirSync("/proc/self/fd")
    .map(Number)
    .filter((descriptor) => {
      try {
        return descriptor > 2 && !runtimeFile.test(readlinkSync(`/proc/self/fd/${descriptor}`));
      } catch {
        // This was the descriptor that listed the directory.
        return false;
      }
    });
}

/**
 * Calls the C library, because `process.execve` closes inherited descriptors. They may refer to a
 * lock, or the file of `-c <(...)`.
 */
function replaceProcess(path: string, variables: string): void {
  const { i32, ptr: pointer } = FFIType;
  const library = cFunctions({
    fcntl: { args: [i32, i32, i32], returns: i32 },
    execve: { args: [pointer, pointer, pointer], returns: i32 },
  });
  if (library === null) {
    return;
  }
  const { fcntl, execve } = library;
  // The runtime has marked them as close-on-exec.
  if (
    inheritedDescriptors().every((descriptor) => fcntl(descriptor, setDescriptorFlags, 0) === 0)
  ) {
    const environment = [readFileSync("/proc/self/environ"), Buffer.from(variables)];
    execve(
      Buffer.from(`${path}\0`),
      wordList(readFileSync("/proc/self/cmdline")),
      wordList(Buffer.concat(environment)),
    );
  }
}

/**
 * Turns null-terminated words into a null-terminated array of pointers. The words follow it in the
 * same buffer, which keeps them alive.
 */
function wordList(words: Uint8Array): Uint8Array {
  const starts: number[] = [];
  for (let at = 0; at < words.length; at = words.indexOf(0, at) + 1 || words.length) {
    starts.push(at);
  }
  const wordsAt = (starts.length + 1) * BigUint64Array.BYTES_PER_ELEMENT;
  const buffer = new ArrayBuffer(wordsAt + words.length + 1);
  const list = new Uint8Array(buffer);
  list.set(words, wordsAt);
  const address = ptr(list) + wordsAt;
  new BigUint64Array(buffer, 0, starts.length).set(starts.map((start) => BigInt(address + start)));
  return list;
}
