// Tests the real server on hosts that lack something: system calls that a sandbox or a file system
// denies, SIMD, a JIT compiler, or a reader for the log. test/machines/ covers other kernels and
// CPUs.

import { describe, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import {
  ServerProcess,
  serverCommand,
  sourceCommand,
  usersEnvironment,
} from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

function restricted(names: string): readonly string[] {
  return [process.execPath, join(import.meta.dir, "../support/restricted.ts"), names];
}

describe.skipIf(process.platform !== "linux")("a restricted server", () => {
  test.each([
    ["without asynchronous I/O", restricted("no-aio"), ""],
    ["if the results of asynchronous I/O cannot be read", restricted("no-aio-results"), ""],
    ["without sysinfo", restricted("no-sysinfo"), ""],
    [
      "on a minimal file system",
      restricted("no-directory-sync,no-locks,no-statfs,no-syncfs"),
      "does not support locks",
    ],
    ["without SIMD", ["env", "BUN_JSC_useWasmSIMD=0"], ""],
    ["without a JIT compiler", ["env", "BUN_JSC_useJIT=0"], "MemoryDenyWriteExecute"],
  ])(
    "stores messages %s",
    async (_, prefix, logged) => {
      // An executable that was compiled ahead of time has no JIT compiler to lose.
      const program = prefix.includes("BUN_JSC_useJIT=0") ? sourceCommand : serverCommand();
      await using server = await ServerProcess.start({
        command: [...prefix, ...program],
        flags: ["-js", "-sd", "store"],
      });
      const client = await connect({ port: server.port });
      const manager = await jetstreamManager(client);
      for (const storage of ["file", "memory"] as const) {
        await manager.streams.add({ name: storage, storage });
        // Concurrent publishes are synced in the background.
        for (let round = 0; round < 5; round++) {
          await Promise.all(
            Array.from({ length: 10 }, () => jetstream(client).publish(storage, "x")),
          );
        }
        expect((await manager.streams.info(storage)).state.messages).toBe(50);
      }
      await client.close();
      server.signal("SIGTERM");
      expect(await server.exited()).toBe(0);
      expect(server.log()).toContain(logged);
      expect(server.log()).not.toContain("[ERR]");
    },
    60_000,
  );

  test("finds the machine's addresses without netlink sockets", () => {
    const file = JSON.stringify(
      join(import.meta.dir, "../../src/host/network/interface-addresses.ts"),
    );
    const program = `console.log((await import(${file})).interfaceAddresses().join(" "))`;
    const { stdout } = Bun.spawnSync([
      ...restricted("only-ip-sockets"),
      process.execPath,
      "-e",
      program,
    ]);
    const found = stdout.toString().trim().split(" ");
    for (const { address } of Object.values(networkInterfaces()).flatMap(
      (entries = []) => entries,
    )) {
      expect(found).toContain(address);
    }
  }, 30_000);

  test.each([
    ["netlink sockets", restricted("only-ip-sockets")],
    ["a temporary directory", ["env", "TMPDIR=/proc/missing"]],
    ["a JIT compiler", ["env", "BUN_JSC_useJIT=0"]],
  ])(
    "joins a cluster without %s",
    async (_, prefix) => {
      const flags = ["--cluster_name", "c", "--cluster", "nats://127.0.0.1:-1"];
      await using seed = await ServerProcess.start({ flags });
      await using server = await ServerProcess.start({
        command: [...prefix, ...serverCommand()],
        flags: [...flags, "--routes", `nats://127.0.0.1:${seed.clusterPort}`],
        monitoring: true,
      });
      await waitUntil(
        "a route",
        async () => Number((await server.page("/varz"))["remotes"]) === 1,
        15_000,
      );
    },
    60_000,
  );
});

describe.skipIf(process.platform !== "linux")("a log that is not read", () => {
  // A child's stderr is a socket. The shell puts a pipe in front of it, and `cat` stops reading
  // once the socket is full.
  test.each([
    ["a socket", 'exec "$@"', true],
    ["a pipe", 'exec "$@" 2> >(cat >&2)', true],
    ["a pipe that is the log file", 'exec "$@" -l /dev/stdout > >(cat >&2)', false],
  ])(
    "on %s does not stop the server, and continues when it is read",
    async (_, script, isGapReported) => {
      const directory = mkdtempSync(join(tmpdir(), "midge-unread-"));
      const flags = ["-V", "-a", "127.0.0.1", "-p", "-1"];
      const child = spawn("bash", ["-c", script, "bash", ...serverCommand(), ...flags], {
        cwd: directory,
        env: usersEnvironment(),
        stdio: ["ignore", "ignore", "pipe"],
      });
      try {
        let log = "";
        child.stderr.on("data", (chunk) => {
          log += chunk;
        });
        const port = await waitUntil(
          "the port",
          () => /connections on [\d.]+:(\d+)/.exec(log)?.[1],
          15_000,
        );
        child.stderr.pause();
        const client = await connect({ port: Number(port) });
        for (let count = 0; count < 2000; count++) {
          client.publish("traced", "x".repeat(5000));
        }
        await client.flush();
        child.stderr.resume();
        await waitUntil(
          "the log to continue",
          () => {
            client.publish("afterwards");
            return log.includes("afterwards");
          },
          15_000,
        );
        await client.close();
        child.kill("SIGTERM");
        await once(child, "close");
        expect(/\[WRN\] Dropped \d+ log lines/.test(log)).toBe(isGapReported);
        expect(
          log
            .trimEnd()
            .split("\n")
            .filter((line) => line.lastIndexOf(`[${child.pid}] `) !== 0),
        ).toEqual([]);
        expect(log).toContain("Server Exiting..");
      } finally {
        child.kill("SIGKILL");
        rmSync(directory, { recursive: true });
      }
    },
    60_000,
  );
});
