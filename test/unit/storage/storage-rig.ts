// Provides the storage layer on a simulated disk, for tests of its components.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import type { MessageContent } from "../../../src/storage/log/record.ts";
import { makeStorage } from "../../../src/storage/make-storage.ts";
import { KeepingLog } from "../../simulation/host/keeping-log.ts";
import { SimulatedDisk } from "../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { compression } from "../../support/compression.ts";

const checksumModule: WebAssembly.Module = new WebAssembly.Module(
  readFileSync(join(import.meta.dir, "../../../wasm/checksum.wasm")),
);

export interface StorageRig {
  readonly time: SimulatedTime;
  readonly disk: SimulatedDisk;
  readonly deps: LogDeps;
  /** How often an end-of-turn callback was requested. */
  readonly wakes: () => number;
}

export interface RigOptions {
  readonly smallFilesBytes?: number;
  /** A rig that loses power. The new rig starts from what remains on its disk. */
  readonly before?: StorageRig;
}

export function storageRig(syncIntervalMillis = 0, options: RigOptions = {}): StorageRig {
  const { smallFilesBytes = 1 << 20, before } = options;
  const time = new SimulatedTime();
  const random = new SimulatedRandom(1);
  const disk = before?.disk.losePower(time) ?? new SimulatedDisk({ random, timers: time });
  disk.makeDirectory("/data");
  let wakes = 0;
  const deps = makeStorage({
    disk,
    clock: time,
    timers: time,
    random,
    log: new KeepingLog(),
    checksumModule,
    compression,
    syncIntervalMillis,
    smallFilesBytes,
    wake: () => {
      wakes++;
    },
  });
  return { time, disk, deps, wakes: () => wakes };
}

export function contentOf(fields: Partial<MessageContent>): MessageContent {
  return {
    sequence: 1,
    timeMicros: 1_700_000_000_000_000,
    restNanos: 0,
    headerBytes: new Uint8Array(0),
    headerStart: 0,
    headerLength: 0,
    bodyBytes: new Uint8Array(0),
    bodyStart: 0,
    bodyLength: 0,
    expiresMicros: 0,
    tags: 0,
    ...fields,
  };
}
