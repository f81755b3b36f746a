// Reads the memory limit of the process's control group, in version 1 and 2, and the socket buffers
// that count towards it.

import { dirname, join } from "node:path";
import { kernelText } from "./system/kernel-files.ts";

/** Version 1 shows the absence of a limit as a number near 2^63. */
const unlimitedBytes: number = 2 ** 60;

export class MemoryCgroup {
  /** The lowest limit of the group and its ancestors, or infinity. */
  readonly limitBytes: number;
  /** The directory of the group that has this limit. */
  readonly #directory: string = "";

  /** Tests pass another `root` for /proc and /sys. */
  constructor(root = "/") {
    let limitBytes = Number.POSITIVE_INFINITY;
    for (const directory of groupDirectories(root)) {
      // Above memory.high the kernel stalls the process instead of killing it, which is no better
      // for a server.
      for (const name of ["memory.max", "memory.high", "memory.limit_in_bytes"]) {
        const bytes = Number.parseInt(kernelText(join(directory, name)), 10);
        if (bytes < Math.min(limitBytes, unlimitedBytes)) {
          limitBytes = bytes;
          this.#directory = directory;
        }
      }
    }
    this.limitBytes = limitBytes;
  }

  /** Only version 2 charges socket buffers to the limit, and lists them. */
  socketBytes(): number {
    const listed = this.#directory === "" ? "" : kernelText(join(this.#directory, "memory.stat"));
    return Number(/^sock (\d+)/m.exec(listed)?.[1] ?? 0);
  }
}

/**
 * A container may see only its own group, at the top of the hierarchy, although /proc shows its
 * whole path.
 */
function* groupDirectories(root: string): Iterable<string> {
  for (const line of kernelText(join(root, "proc/self/cgroup")).split("\n")) {
    const [, controllers, ...path] = line.split(":");
    if (controllers === "" || controllers?.split(",").includes("memory")) {
      const top = join(root, "sys/fs/cgroup", controllers === "" ? "" : "memory");
      for (let group = join("/", path.join(":")); group !== "/"; group = dirname(group)) {
        yield join(top, group);
      }
      yield top;
    }
  }
}

let own: MemoryCgroup | undefined;

export function ownCgroup(): MemoryCgroup {
  own ??= new MemoryCgroup();
  return own;
}
