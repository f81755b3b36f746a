// Raises a listener's queue of connections that await accept from Bun's 512 to the system's limit, as nats-server has it. When
// thousands of clients reconnect at once, each one that does not fit waits a second or more before it tries again.

import { dlopen, FFIType } from "bun:ffi";

/** The kernel lowers this to net.core.somaxconn. */
const backlog = 65_535;

/** Linux applies a second `listen` to a socket that already listens. Elsewhere the queue stays as it is. */
export function raiseBacklog(listener: object): void {
  if (!("fd" in listener) || typeof listener.fd !== "number") {
    return;
  }
  try {
    const { symbols } = dlopen("libc.so.6", {
      listen: { args: [FFIType.i32, FFIType.i32], returns: FFIType.i32 },
    });
    symbols.listen(listener.fd, backlog);
  } catch {
    // This system has no glibc.
  }
}
