// Finds the running servers that `-sl` can signal. It reads /proc, so it needs no tools in a container, and runs `ps` on systems
// without /proc.

import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { basename, resolve } from "node:path";

interface ListedProcess {
  readonly pid: number;
  /** The program and its arguments. */
  readonly words: readonly string[];
}

const bunPattern = /^bun(?:\.exe)?$/;

/**
 * Returns the IDs of the processes that run an executable called `name`, or in which Bun runs the file `script`. Wrappers that
 * only have the name among their arguments, such as `npm exec midge`, do not match. Throws if processes cannot be listed.
 */
export function findProcesses(name: string, script: string | null): number[] {
  const listed = existsSync("/proc/self/cmdline") ? listFromProc() : listFromPs();
  return listed
    .filter(({ pid, words: [program = "", ...args] }) => {
      // npm replaces its whole command line with one word, which may end in a path: "npm exec midge -sd /var/lib/midge".
      if (program.startsWith("npm ")) {
        return false;
      }
      if (!bunPattern.test(basename(program))) {
        return basename(program) === name;
      }
      const file = args.find((word) => word !== "run" && !word.startsWith("-"));
      return file !== undefined && script !== null && realPathIn(pid, file) === script;
    })
    .map(({ pid }) => pid);
}

/** Resolves a path as the process does. Returns null if the file does not exist or the process belongs to another user. */
function realPathIn(pid: number, path: string): string | null {
  try {
    return realpathSync(
      path.startsWith("/") ? path : resolve(realpathSync(`/proc/${pid}/cwd`), path),
    );
  } catch {
    return null;
  }
}

function listFromProc(): ListedProcess[] {
  return readdirSync("/proc")
    .filter((entry) => /^\d+$/.test(entry))
    .flatMap((pid) => {
      try {
        return {
          pid: Number(pid),
          words: readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0"),
        };
      } catch {
        // The process has ended since the directory was read.
        return [];
      }
    });
}

/** `ps` separates arguments with spaces, so a program whose path contains a space is not found. */
function listFromPs(): ListedProcess[] {
  const { stdout } = Bun.spawnSync(["ps", "-A", "-ww", "-o", "pid=", "-o", "args="], {
    stdin: "ignore",
    stderr: "ignore",
  });
  return stdout
    .toString()
    .split("\n")
    .map((line) => {
      const [pid, ...words] = line.trim().split(" ");
      return { pid: Number(pid), words };
    });
}
