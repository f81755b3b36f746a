// Tests that a clustered server keeps the lock of its store for as long as its memory, which
// outlasts its unfinished writes.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { failureOf } from "../../src/base/server-error.ts";
import { BunFileLock } from "../../src/host/disk/file-lock.ts";
import { ServerProcess } from "../support/server-process.ts";

const clusterFlags = ["--cluster_name", "c", "--cluster", "nats://127.0.0.1:-1"];

function startMember(seed: ServerProcess, store = "store"): Promise<ServerProcess> {
  const route = `nats://127.0.0.1:${seed.clusterPort}`;
  const flags = [...clusterFlags, "--routes", route, "-n", "a", "-js", "-sd", store];
  return ServerProcess.start({ flags });
}

describe.skipIf(process.platform !== "linux")("a clustered server", () => {
  test("ties its lock to its memory, and releases it when it is killed", async () => {
    await using seed = await ServerProcess.start({ flags: clusterFlags });
    await using server = await startMember(seed);
    const path = join(server.directory, "store/jetstream/.lock");
    const isLocked = (): boolean =>
      failureOf(() => new BunFileLock(path)[Symbol.dispose]()) !== null;
    expect(readFileSync(`/proc/${server.pid}/maps`, "utf8")).toContain(path);
    expect(isLocked()).toBe(true);
    server.signal("SIGKILL");
    await server.exited();
    expect(isLocked()).toBe(false);
  }, 60_000);

  test("refuses a store whose server keeps running", async () => {
    await using seed = await ServerProcess.start({ flags: clusterFlags });
    await using server = await startMember(seed);
    await expect(startMember(seed, join(server.directory, "store"))).rejects.toThrow(
      "in use by another server",
    );
  }, 60_000);
});
