// Removes files and directory trees without blocking the event loop. A file is unlinked immediately
// and its space is freed in the background, because freeing a large file takes tens of
// milliseconds. Files are freed one at a time, so that a pool thread remains available for syncs.

import { closeSync, constants, openSync, rmSync, statSync } from "node:fs";
import { join, sep } from "node:path";
import { system } from "../system/system.ts";
import { fileCall, startFileCall } from "./disk-threads.ts";

type Close = (descriptor: number, onClosed: () => void) => void;

const close: Close = (descriptor, onClosed) => startFileCall("close", [descriptor], onClosed);

/** Smaller files are removed synchronously, which is as fast as passing them to a thread. */
const largeBytes = 1024 * 1024;
/**
 * The limit on unlinked files waiting to be freed, each of which uses a descriptor. Beyond it,
 * removal is synchronous.
 */
const maxWaiting = 1024;
/** The largest share of the process's descriptor limit that waiting files may use. */
const largestShare = 1 / 16;

/** The rate limit for removing large files, in bytes per millisecond. */
const bytesAMilli = 1024 * 1024;

export class FileRemoval {
  readonly #close: Close;
  readonly #max: number;
  readonly #waiting: number[] = [];
  #isFreeing = false;

  /** `maxOpenFiles` is the process's file descriptor limit. */
  constructor(maxOpenFiles: number, closeInBackground: Close = close) {
    this.#max = Math.min(maxWaiting, Math.floor(maxOpenFiles * largestShare));
    this.#close = closeInBackground;
  }

  /** Throws the system error if the file cannot be removed. */
  remove(path: string): void {
    const descriptor = this.keepOpen(path);
    try {
      rmSync(path);
    } catch (failure) {
      if (descriptor !== null) {
        closeSync(descriptor);
      }
      throw failure;
    }
    this.release(descriptor);
  }

  /**
   * Opens a file that is about to be removed, if its space should be freed in the background. Pass
   * the result to `release`. Never open the target of a rename, because an SMB share refuses to
   * replace an open file.
   */
  keepOpen(path: string): number | null {
    return system.unlinksOpenFiles && this.#waiting.length < this.#max ? openLarge(path) : null;
  }

  release(descriptor: number | null): void {
    if (descriptor !== null) {
      this.#waiting.push(descriptor);
      this.#free();
    }
  }

  /**
   * Closes the next descriptor in the background. Closing the last descriptor of an unlinked file
   * frees its space.
   */
  #free(): void {
    const descriptor = this.#isFreeing ? undefined : this.#waiting.shift();
    if (descriptor !== undefined) {
      this.#isFreeing = true;
      this.#close(descriptor, () => {
        this.#isFreeing = false;
        this.#free();
      });
    }
  }
}

/** Returns a descriptor for a large file, or null if the file is small or cannot be opened. */
function openLarge(path: string): number | null {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    return found?.isFile() && found.size >= largeBytes ? openSync(path, "r") : null;
  } catch {
    return null;
  }
}

/**
 * Removes a directory tree off the main thread, because on a busy disk each unlink can take
 * milliseconds. Large files are removed one at a time with pauses, because freeing their space
 * slows down other disk I/O. Rejects with the system error. A missing directory is not an error.
 */
export async function removeInBackground(directory: string): Promise<void> {
  await emptyInBackground(directory);
  await fileCall("rm", directory, { recursive: true, force: true });
}

/** Like `removeInBackground`, but leaves the empty directory. */
export async function emptyInBackground(directory: string): Promise<void> {
  const entries = await fileCall("readdir", directory, { recursive: true }).catch(() => []);
  for (const entry of entries) {
    // Entries are processed sequentially, because there may be very many.
    const path = join(directory, entry);
    const found = await fileCall("stat", path).catch(() => null);
    if (found !== null && isFile(found.mode) && found.size >= largeBytes) {
      await fileCall("rm", path, { force: true });
      await Bun.sleep(found.size / bytesAMilli);
    }
  }
  for (const entry of entries.filter((path) => !path.includes(sep))) {
    await fileCall("rm", join(directory, entry), { recursive: true, force: true });
  }
}

function isFile(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}
