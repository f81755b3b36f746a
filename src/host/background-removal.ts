// Takes a folder away with all that is in it, off the main thread: on a busy disk each name may take the system
// milliseconds. Large files go one by one, with pauses, since the system gives their room back at the cost of others.

import { readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";

const largeBytes = 1024 * 1024;
/** So much may go in each millisecond. */
const bytesAMilli = 1024 * 1024;

/** Rejects with what the system says. A folder that is not there is gone already. */
export async function removeInBackground(directory: string): Promise<void> {
  const entries = await readdir(directory, { recursive: true }).catch(() => []);
  for (const entry of entries) {
    // One by one: there may be very many.
    const path = join(directory, entry);
    const found = await stat(path).catch(() => null);
    if (found?.isFile() && found.size >= largeBytes) {
      await rm(path, { force: true });
      await Bun.sleep(found.size / bytesAMilli);
    }
  }
  await rm(directory, { recursive: true, force: true });
}
