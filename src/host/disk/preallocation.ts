// Allocates disk space to a file without writing it. Only Linux has a call for that which never
// falls back to writing zeros.

import { FFIType } from "bun:ffi";
import { closeSync, constants, openSync, statSync, truncateSync } from "node:fs";
import type { Preallocation } from "../../ports/disk.ts";
import { cFunctions } from "../c-library.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { system } from "../system/system.ts";
import { fileMode } from "./bun-disk-file.ts";
import { attempt } from "./disk-failure.ts";
import { startFileCall } from "./disk-threads.ts";

/** The unit of `st_blocks`. */
const blockBytes = 512;
const { i32, i64 } = FFIType;

type Allocate = (descriptor: number, mode: number, offset: number, length: number) => unknown;

class LinuxPreallocation implements Preallocation {
  #allocate: Allocate | undefined;

  allocatedBytes(path: string): number {
    return allocatedIn(attempt("stat", path, () => statSync(path, { throwIfNoEntry: false })));
  }

  measure(path: string, onDone: (allocatedBytes: number) => void): void {
    startFileCall("stat", [path], (_, found) => exitingOnError(() => onDone(allocatedIn(found))));
  }

  grow(path: string, length: number): void {
    this.#allocate ??= cFunctions({
      fallocate: { args: [i32, i32, i64, i64], returns: i32 },
    })?.fallocate;
    const from = this.allocatedBytes(path);
    const flags = constants.O_WRONLY | constants.O_CREAT;
    const descriptor = attempt("open", path, () => openSync(path, flags, fileMode));
    // The result proves nothing: ZFS reports success and allocates no block.
    this.#allocate?.(descriptor, 0, from, length - from);
    attempt("close", path, () => closeSync(descriptor));
  }

  shrink(path: string, length: number): void {
    attempt("truncate", path, () => truncateSync(path, length));
  }
}

function allocatedIn(
  found: { readonly size: number; readonly blocks: number } | undefined,
): number {
  return found ? Math.min(found.size, found.blocks * blockBytes) : 0;
}

export const preallocation: Preallocation | null = system.isLinux ? new LinuxPreallocation() : null;
