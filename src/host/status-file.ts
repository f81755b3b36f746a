// Shares a line of text between a running server and a command, through a file in memory that the
// command finds in /proc. It needs no writable directory and no cleanup, and only the server's user
// and root can read it. Only Linux has such files.

import { FFIType } from "bun:ffi";
import { ftruncateSync, readdirSync, readFileSync, readlinkSync, writeSync } from "node:fs";
import { cFunctions } from "./c-library.ts";
import { system } from "./system/system.ts";

const fileName = "midge-status";
/** MFD_CLOEXEC. */
const closeOnExec = 1;

/** Returns a function that replaces the line. It does nothing if the system has no such files. */
export function createStatusFile(): (line: string) => void {
  const library = system.isLinux
    ? cFunctions({ memfd_create: { args: [FFIType.ptr, FFIType.u32], returns: FFIType.i32 } })
    : null;
  const descriptor = library?.memfd_create(Buffer.from(`${fileName}\0`), closeOnExec) ?? -1;
  return (line) => {
    if (descriptor >= 0) {
      orNull(() => ftruncateSync(descriptor, writeSync(descriptor, `${line}\n`, 0)));
    }
  };
}

/**
 * Returns null if the process has no such file, or this user may not read it. Otherwise it returns
 * a function that reads the line, or null once the process has exited.
 */
export function statusFileOf(pid: number): (() => string | null) | null {
  const directory = `/proc/${pid}/fd`;
  const found = orNull(() => readdirSync(directory))?.find(
    (entry) =>
      orNull(() => readlinkSync(`${directory}/${entry}`)) === `/memfd:${fileName} (deleted)`,
  );
  const read = (): string => readFileSync(`${directory}/${found}`, "utf8").split("\n")[0] ?? "";
  return found === undefined ? null : (): string | null => orNull(read);
}

function orNull<T>(attempt: () => T): T | null {
  try {
    return attempt();
  } catch {
    return null;
  }
}
