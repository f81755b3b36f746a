// Keeps a reload or a log rotation from ending a server that is still loading its code. systemd
// takes an exit by SIGHUP for a clean one, and does not restart the service. src/node/bun.sh does
// the same for the command of the package.

import { FFIType } from "bun:ffi";
import { constants } from "node:os";
import { cFunctions } from "./c-library.ts";

/** SIG_IGN. */
const ignore = 1;

/**
 * Ignores SIGHUP and SIGUSR1 until a handler is installed, even across `execve`. Nothing is lost,
 * because the server has yet to read its configuration and open its log. A subcommand is left
 * alone, so that it ends with its terminal.
 */
export function ignoreEarlySignals(): void {
  const [first = "-"] = process.argv.slice(2);
  if (first.startsWith("-")) {
    const library = cFunctions({
      signal: { args: [FFIType.i32, FFIType.u64], returns: FFIType.ptr },
    });
    library?.signal(constants.signals.SIGHUP, ignore);
    library?.signal(constants.signals.SIGUSR1, ignore);
  }
}
