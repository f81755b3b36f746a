// Makes the sockets of a killed process close at once, instead of after Linux has released its memory and its queue of disk writes.
// Until they close, clients keep sending requests that get no response (decision 0090).

import { cc, FFIType } from "bun:ffi";
import { closeSync, writeFileSync } from "node:fs";
import { cFunctions } from "./c-library.ts";
import source from "./exit-thread.c" with { type: "text" };

/** Holds the compiled code, which the thread runs until the process ends. */
const libraries: object[] = [];

/** Does nothing where the system lacks or denies a call. Store locks must outlast the sockets: see `LockOptions`. */
export function startExitThread(): void {
  const { i32, ptr } = FFIType;
  const system = cFunctions({
    dlsym: { args: [ptr, ptr], returns: ptr },
    memfd_create: { args: [ptr, i32], returns: i32 },
  });
  // The compiler cannot read a file inside the executable.
  const descriptor = system?.memfd_create(Buffer.from("source\0"), 0) ?? -1;
  if (system === null || descriptor < 0) {
    return;
  }
  try {
    writeFileSync(descriptor, source);
    const library = cc({
      source: `/proc/self/fd/${descriptor}`,
      flags: "-nostdlib -nostdinc",
      symbols: { startExitThread: { args: [ptr] } },
    });
    libraries.push(library);
    library.symbols.startExitThread(system.dlsym(null, Buffer.from("dlsym\0")));
  } catch {
    // /proc may be missing, or a sandbox may forbid executable memory.
  } finally {
    closeSync(descriptor);
  }
}
