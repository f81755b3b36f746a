// Tests the order in which a killed clustered server releases its resources: first its sockets, and last the lock of its store.

import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { connect } from "node:net";
import { release } from "node:os";
import { join } from "node:path";
import { failureOf } from "../../src/base/server-error.ts";
import { BunFileLock } from "../../src/host/disk/file-lock.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const [major = 0, minor = 0] = release().split(".").map(Number);
const hasCloseRange: boolean = process.platform === "linux" && major * 100 + minor >= 509;
const clusterFlags = ["--cluster_name", "c", "--cluster", "nats://127.0.0.1:-1"];

function startMember(seed: ServerProcess, store = "store"): Promise<ServerProcess> {
  const route = `nats://127.0.0.1:${seed.clusterPort}`;
  const flags = [...clusterFlags, "--routes", route, "-n", "a", "-js", "-sd", store];
  return ServerProcess.start({ flags });
}

/** Returns the IDs of the exit threads once they hold nothing but the watched files. */
function readyExitThreads({ pid }: ServerProcess): string | null {
  try {
    const tasks = `/proc/${pid}/task`;
    const ids = readdirSync(tasks).filter(
      (id) => readFileSync(`${tasks}/${id}/comm`, "utf8") === "midge-exit\n",
    );
    const table = `${tasks}/${ids[0]}/fd`;
    const files = readdirSync(table).map((name) => readlinkSync(`${table}/${name}`));
    const isReady = files.length > 0 && files.every((file) => file.startsWith("/memfd:"));
    return ids.length === 2 && isReady ? ids.join() : null;
  } catch {
    // A thread or a descriptor has gone since it was listed.
    return null;
  }
}

async function isLockedWhenSocketCloses(server: ServerProcess): Promise<boolean> {
  const path = join(server.directory, "store/jetstream/.lock");
  const isLocked = (): boolean => failureOf(() => new BunFileLock(path)[Symbol.dispose]()) !== null;
  const socket = connect(server.port, "127.0.0.1");
  await once(socket, "data");
  server.signal("SIGKILL");
  await once(socket, "close");
  const wasLocked = isLocked();
  await server.exited();
  expect(isLocked()).toBe(false);
  return wasLocked;
}

describe.skipIf(!hasCloseRange)("a clustered server", () => {
  test.each([
    ["is killed", false],
    ["is paused, resumed and killed", true],
  ])(
    "that %s closes its sockets before it unlocks its store",
    async (_, isPaused) => {
      await using seed = await ServerProcess.start({ flags: clusterFlags });
      // On a busy machine, the test may not run between the two events.
      let observed = 0;
      for (let attempt = 0; attempt < 12 && observed < 4; attempt++) {
        await using server = await startMember(seed);
        const first = await waitUntil("the exit threads", () => readyExitThreads(server));
        if (isPaused) {
          server.signal("SIGSTOP");
          await waitUntil("the pause", () =>
            first
              .split(",")
              .every((id) => readFileSync(`/proc/${id}/stat`, "utf8").includes(") T ")),
          );
          server.signal("SIGCONT");
          await waitUntil("a new reader", () => (readyExitThreads(server) ?? first) !== first);
        }
        observed += Number(await isLockedWhenSocketCloses(server));
      }
      expect(observed).toBe(4);
    },
    120_000,
  );

  test("refuses a store whose server keeps running", async () => {
    await using seed = await ServerProcess.start({ flags: clusterFlags });
    await using server = await startMember(seed);
    await expect(startMember(seed, join(server.directory, "store"))).rejects.toThrow(
      "in use by another server",
    );
  }, 60_000);
});
