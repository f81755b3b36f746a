import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { lacks } from "../../../support/system-features.ts";

const sourceOf = (path: string): string =>
  JSON.stringify(join(import.meta.dir, "../../../../src/host", path));

/** Syncs a descriptor in the background and in place, with `command` standing for F_FULLFSYNC. */
function resultsOf(command: number, descriptor: string): unknown {
  const program = `
    import { openSync } from "node:fs";
    import { fileCall } from ${sourceOf("disk/disk-threads.ts")};
    import { syncBlocking } from ${sourceOf("disk/file-sync.ts")};
    import { system } from ${sourceOf("system/system.ts")};
    system.fullSyncCommand = ${command};
    const descriptor = ${descriptor};
    const syncs = [fileCall, syncBlocking].map((sync) => Promise.try(sync, "fdatasync", descriptor));
    const results = await Promise.allSettled(syncs);
    console.log(JSON.stringify(results.map(({ reason }) => reason?.code ?? "synced")));`;
  const env = { UV_THREADPOOL_SIZE: "128" };
  return JSON.parse(Bun.spawnSync([process.execPath, "-e", program], { env }).stdout.toString());
}

// Linux accepts F_GETFD, rejects the real command, and cannot fdatasync /dev/null.
describe.skipIf(lacks("Linux system calls"))("a full sync", () => {
  const [accepted, unsupported] = [1, 51];
  const device = 'openSync("/dev/null")';

  test("replaces fdatasync, even if the runtime's pool is free", () => {
    expect(resultsOf(accepted, device)).toEqual(["synced", "synced"]);
  });

  test("falls back to fdatasync on a file system without it", () => {
    expect(resultsOf(unsupported, device)).toEqual(["EINVAL", "EINVAL"]);
  });

  test("reports any other error", () => {
    expect(resultsOf(accepted, "999")).toEqual(["EBADF", "EBADF"]);
  });
});
