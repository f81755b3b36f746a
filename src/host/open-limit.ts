// Manages the process's file descriptor limit. When it is reached, a file that can be reopened
// later is closed. Some descriptors are reserved for files, so that sockets cannot use them all,
// and the last few stay free, so that a listener can still accept a connection in order to close
// it.

import { closeSync, openSync } from "node:fs";
import { devNull } from "node:os";
import { system } from "./system/system.ts";

/** Used if the limit cannot be read. Most systems allow at least this many. */
const defaultLimit = 256;
/** Where sockets need no descriptors, the C runtime still has only this many for files. */
const runtimeFileLimit = 8192;

/** Descriptors kept free for other uses, including the monitoring port and outgoing connections. */
const spareDescriptors = 16;
/**
 * An operator can raise the limit of a running process, so a limit that was reached is read again
 * after this time.
 */
const limitValidMillis = 1000;

let known: { readonly limit: number; readonly atMillis: number } | null = null;

/** The process's limit on open files, as it was last read. */
export function descriptorLimit(): number {
  known ??= { limit: limitOfProcess(), atMillis: performance.now() };
  return known.limit;
}

/**
 * Whether all descriptors but the spare ones are in use. The system always assigns the lowest free
 * number.
 */
export function isSpare(descriptor: number): boolean {
  if (!system.hasDescriptorLimit || descriptor < descriptorLimit() - spareDescriptors) {
    return false;
  }
  if (known !== null && performance.now() - known.atMillis > limitValidMillis) {
    known = null;
  }
  return descriptor >= descriptorLimit() - spareDescriptors;
}

/** Opens /dev/null. Returns null if that fails or would take a spare descriptor. */
function openPlaceholder(): number | null {
  if (!system.hasDescriptorLimit) {
    return null;
  }
  try {
    const descriptor = openSync(devNull, "r");
    if (!isSpare(descriptor)) {
      return descriptor;
    }
    closeSync(descriptor);
  } catch {
    // No descriptor is left.
  }
  return null;
}

/** Whether a descriptor other than the spare ones is free. */
export function hasFreeDescriptor(): boolean {
  if (!system.hasDescriptorLimit) {
    return true;
  }
  const free = openPlaceholder();
  if (free !== null) {
    closeSync(free);
  }
  return free !== null;
}

type GiveUp = () => boolean;

export class OpenLimit {
  readonly max: number;
  readonly #waiters: Set<GiveUp> = new Set();
  /** Reserved descriptors, open on /dev/null. One is closed when a file needs a descriptor. */
  readonly #kept: number[] = [];
  #wanted = 0;

  constructor(max: number = descriptorLimit()) {
    this.max = max;
  }

  /** Implements `Disk.shareFiles`. */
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

  /**
   * Call after closing a file, so that its descriptor is reserved again before a socket takes it.
   */
  closed(): void {
    this.#keep();
  }

  /**
   * Returns the result of `open`. If descriptors have run out, frees one and retries for as long as
   * that is possible.
   */
  within<T>(open: () => T): T {
    if (!this.hasFree()) {
      this.#evictOne();
    }
    for (;;) {
      try {
        const opened = open();
        this.#keep();
        return opened;
      } catch (failure) {
        if (!isReached(failure) || !this.#evictOne()) {
          throw failure;
        }
      }
    }
  }

  hasFree(): boolean {
    return hasFreeDescriptor();
  }

  /** Occupies a free descriptor, if there is one, until the first call of the returned function. */
  reserve(): () => void {
    let descriptor = openPlaceholder();
    return (): void => {
      if (descriptor !== null) {
        closeSync(descriptor);
        descriptor = null;
      }
    };
  }

  #evictOne(): boolean {
    return this.#waiters.values().some((giveUp) => giveUp()) || this.releaseKept();
  }

  /**
   * Adjusts the reserve to the requested size, or to as many descriptors as the system currently
   * grants.
   */
  #keep(): void {
    while (this.#kept.length > this.#wanted) {
      this.releaseKept();
    }
    while (this.#kept.length < this.#wanted) {
      const descriptor = openPlaceholder();
      if (descriptor === null) {
        // The reserve is refilled the next time a file is opened.
        return;
      }
      this.#kept.push(descriptor);
    }
  }

  /** Frees a reserved descriptor. Returns false if there is none. */
  releaseKept(): boolean {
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

/** Returns the soft limit (`ulimit -n`), which Bun raises to the hard limit at start-up. */
function limitOfProcess(): number {
  if (!system.hasDescriptorLimit) {
    return runtimeFileLimit;
  }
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
