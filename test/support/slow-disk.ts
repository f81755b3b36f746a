// A preload script for a server that runs from source. While its working directory has a file named
// `slow`, each sync takes a second.

import { existsSync } from "node:fs";
import { BunDiskFile } from "../../src/host/disk/bun-disk-file.ts";
import type { OnSynced } from "../../src/ports/disk.ts";

const delayMillis = 1000;
const { sync, overwrite } = BunDiskFile.prototype;

function delayed(onDone: OnSynced): OnSynced {
  return existsSync("slow") ? (failure) => void setTimeout(onDone, delayMillis, failure) : onDone;
}

BunDiskFile.prototype.sync = function slowSync(onDone): void {
  sync.call(this, delayed(onDone));
};

BunDiskFile.prototype.overwrite = function slowOverwrite(bytes, length, position, onDone): void {
  overwrite.call(this, bytes, length, position, delayed(onDone));
};
