// Recognizes ext4 without a journal, where a write to the page cache has no commit to wait for.

import { fstatSync, readFileSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { deviceName } from "./volume-space.ts";

const byDevice: Map<number, boolean> = new Map();

/** Returns true unless the file is known to be on such a file system. */
export function mayHaveJournal(descriptor: number): boolean {
  try {
    const { dev } = fstatSync(descriptor);
    if (!byDevice.has(dev)) {
      byDevice.set(dev, true);
      const name = basename(readlinkSync(`/sys/dev/block/${deviceName(dev)}`));
      byDevice.set(dev, readFileSync(`/sys/fs/ext4/${name}/journal_task`, "utf8") !== "<none>\n");
    }
    return byDevice.get(dev) !== false;
  } catch {
    return true;
  }
}
