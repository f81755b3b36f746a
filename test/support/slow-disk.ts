// A preload script for a server that runs from source. While its working directory has a file named `slow`, each sync takes a second.

import { existsSync } from "node:fs";
import { BunDiskFile } from "../../src/host/disk/bun-disk-file.ts";

const delayMillis = 1000;
const { sync } = BunDiskFile.prototype;

BunDiskFile.prototype.sync = function slowSync(onDone): void {
  const isSlow = existsSync("slow");
  sync.call(this, isSlow ? (failure) => void setTimeout(onDone, delayMillis, failure) : onDone);
};
