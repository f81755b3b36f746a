// Locks a file. The operating system releases the lock when the process exits, even after a crash.

import { constants } from "node:os";
import type { FileLock } from "../../ports/disk.ts";
import { system } from "../system/system.ts";
import type { LockFile } from "../system/system-traits.ts";
import { fileMode } from "./bun-disk-file.ts";
import { attempt, diskFailure, errnoName } from "./disk-failure.ts";

export interface LockOptions {
  /**
   * Ties the lock to the process's memory, which Linux releases only after the direct writes of a
   * killed process have ended. Its descriptors can close earlier, if another process is inspecting
   * that memory.
   */
  readonly isUntilExit?: boolean;
  /** How long to block while another process owns the lock. */
  readonly waitMillis?: number;
}

/** How long a starting server waits for its predecessor to release a lock. */
export const maxLockWaitMillis = 3000;
const retryMillis = 10;

const { errno } = constants;
/**
 * The errors returned by a file system that does not support locks or whose lock server is
 * unavailable, and by a sandbox.
 */
const unknown: ReadonlySet<number> = new Set([
  errno.ENOSYS,
  errno.ENOTSUP,
  errno.EOPNOTSUPP,
  errno.EINVAL,
  errno.ENOLCK,
  errno.EPERM,
]);

/** Returns 0 on success, or the errno value. */
function acquire(tryLock: () => number, waitMillis: number): number {
  const endMillis = performance.now() + waitMillis;
  for (;;) {
    const code = tryLock();
    if (code === errno.EWOULDBLOCK && performance.now() < endMillis) {
      Bun.sleepSync(retryMillis);
    } else if (code !== errno.EINTR) {
      return code;
    }
  }
}

export class BunFileLock implements FileLock {
  readonly isExclusive: boolean;
  readonly #resources: DisposableStack;

  constructor(
    path: string,
    { isUntilExit, waitMillis = 0 }: LockOptions = {},
    tryLock: (file: LockFile) => number = (file) => file.tryLock(),
  ) {
    using resources = new DisposableStack();
    const file = resources.use(attempt("open", path, () => system.openLockFile(path, fileMode)));
    const code = acquire(() => tryLock(file), waitMillis);
    if (code !== 0 && !unknown.has(code)) {
      throw diskFailure("lock", path, errnoName(code));
    }
    this.isExclusive = code === 0;
    if (isUntilExit) {
      file.keepUntilExit?.();
    }
    this.#resources = resources.move();
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
