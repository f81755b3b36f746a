// How many files and sockets the process may have open, and what happens when that is reached: a file that can be opened
// again is closed, and some places are kept for files, so that sockets never take them all.

import { closeSync, openSync } from "node:fs";
import { devNull } from "node:os";

/** What most systems allow at least. */
const defaultLimit = 256;

type GiveUp = () => boolean;

export class OpenLimit {
  readonly max: number;
  readonly #waiters: Set<GiveUp> = new Set();
  /** Descriptors of nothing, each closed when its place is needed. */
  readonly #kept: number[] = [];
  #wanted = 0;

  constructor(max: number = limitOfProcess()) {
    this.max = max;
  }

  /** As the disk's `shareFiles`. */
  share(kept: number, giveUp: GiveUp): Disposable {
    this.#waiters.add(giveUp);
    this.#wanted += kept;
    this.#keep();
    return {
      [Symbol.dispose]: (): void => {
        if (this.#waiters.delete(giveUp)) {
          this.#wanted -= kept;
          this.#keep();
        }
      },
    };
  }

  /** A file was closed: its place is kept, before a socket takes it. */
  closed(): void {
    this.#keep();
  }

  /** What `open` gives; it is called again after each failure for which something could be closed. */
  within<T>(open: () => T): T {
    for (;;) {
      try {
        const opened = open();
        this.#keep();
        return opened;
      } catch (failure) {
        if (!isReached(failure) || !this.#makePlace()) {
          throw failure;
        }
      }
    }
  }

  #makePlace(): boolean {
    for (const giveUp of this.#waiters) {
      if (giveUp()) {
        return true;
      }
    }
    return this.#closeKept();
  }

  /** As many as are wanted, or as the system gives now. */
  #keep(): void {
    while (this.#kept.length > this.#wanted) {
      this.#closeKept();
    }
    try {
      while (this.#kept.length < this.#wanted) {
        this.#kept.push(openSync(devNull, "r"));
      }
    } catch {
      // Tried again with the next file that is opened.
    }
  }

  #closeKept(): boolean {
    const descriptor = this.#kept.pop();
    if (descriptor !== undefined) {
      closeSync(descriptor);
    }
    return descriptor !== undefined;
  }
}

function isReached(failure: unknown): boolean {
  return (
    failure instanceof Error &&
    "code" in failure &&
    (failure.code === "EMFILE" || failure.code === "ENFILE")
  );
}

/** What `ulimit -n` says: Bun raises it to the hard limit when it starts. */
function limitOfProcess(): number {
  const report: unknown = process.report?.getReport();
  const soft = fieldOf(fieldOf(fieldOf(report, "userLimits"), "open_files"), "soft");
  if (soft === "unlimited") {
    return Number.MAX_SAFE_INTEGER;
  }
  return typeof soft === "number" && soft > 0 ? soft : defaultLimit;
}

function fieldOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}
