// Loads functions of the system's C library, for the system calls that Bun does not offer.

import { dlopen, type FFIFunction, FFIType, type Library, read } from "bun:ffi";

const isDarwin: boolean = process.platform === "darwin";
/** The loader of musl resolves the name of glibc to itself. */
export const libraryName: string = isDarwin ? "libSystem.dylib" : "libc.so.6";
export const errnoFunction: string = isDarwin ? "__error" : "__errno_location";

/** Returns null if the library or one of the functions is missing. */
export function cFunctions<Functions extends Record<string, FFIFunction>>(
  functions: Functions,
): Library<Functions>["symbols"] | null {
  try {
    // Windows has no such library, and would search for it in the working directory.
    return process.platform === "win32" ? null : dlopen(libraryName, functions).symbols;
  } catch {
    return null;
  }
}

/**
 * Returns a function that reads errno. Its address is looked up in advance, because the lookup
 * could overwrite the value.
 */
export function errnoReader(): (() => number) | null {
  const found = cFunctions({ [errnoFunction]: { args: [], returns: FFIType.ptr } });
  const address = found?.[errnoFunction]?.() ?? null;
  return address === null ? null : () => read.i32(address, 0);
}
