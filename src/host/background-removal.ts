// Removes a directory tree off the main thread, because on a busy disk each unlink can take milliseconds. Large files are removed
// one at a time with pauses, because freeing their space slows down other disk I/O.

import { readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";

const largeBytes = 1024 * 1024;
/** The rate limit for removing large files, in bytes per millisecond. */
const bytesAMilli = 1024 * 1024;

/** Rejects with the system error. A missing directory is not an error. */
export async function removeInBackground(directory: string): Promise<void> {
  const entries = await readdir(directory, { recursive: true }).catch(() => []);
  for (const entry of entries) {
    // Entries are processed sequentially, because there may be very many.
    const path = join(directory, entry);
    const found = await stat(path).catch(() => null);
    if (found?.isFile() && found.size >= largeBytes) {
      await rm(path, { force: true });
      await Bun.sleep(found.size / bytesAMilli);
    }
  }
  await rm(directory, { recursive: true, force: true });
}
