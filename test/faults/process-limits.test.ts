// Tests operating system errors: a port in use, an unreadable file and too few file descriptors.
// The server must either report the error clearly and exit with 1, or keep running.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RawJetStream } from "../support/jetstream-raw.ts";
import { RawClient } from "../support/raw-client.ts";
import {
  runProgram,
  ServerProcess,
  serverCommand,
  usersEnvironment,
} from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

let directory: string;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-limits-"));
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

describe("at start", () => {
  test("a port in use is named, and the exit code is 1", async () => {
    await using server = await ServerProcess.start();
    const result = await runProgram(["-a", "127.0.0.1", "-p", String(server.port)], directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain(`[FTL] Error listening on port: 127.0.0.1:${server.port}, "`);
    expect(result.stderr).toContain("address already in use");
  }, 15_000);

  test("a monitoring port in use ends the program with 1", async () => {
    await using server = await ServerProcess.start({ monitoring: true });
    const flags = ["-a", "127.0.0.1", "-p", "-1", "-m", String(server.monitoringPort)];
    const result = await runProgram(flags, directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("address already in use");
  }, 15_000);

  test("a missing config is named", async () => {
    const result = await runProgram(["-c", "missing.conf"], directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("open missing.conf: no such file or directory");
  }, 15_000);

  test("the error names a configuration path that is a directory", async () => {
    const result = await runProgram(["-c", directory], directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("is a directory");
  }, 15_000);

  test("a config that may not be read is named", async () => {
    // Root can read any file, so as root this only checks that the server does not crash.
    const path = join(directory, "secret.conf");
    writeFileSync(path, "port: -1");
    chmodSync(path, 0);
    if (process.getuid?.() === 0) {
      expect((await runProgram(["-t", "-c", path], directory)).code).toBe(0);
      return;
    }
    const result = await runProgram(["-c", path], directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("permission denied");
  }, 15_000);

  test("a binary configuration file is rejected", async () => {
    const path = join(directory, "binary.conf");
    writeFileSync(
      path,
      Uint8Array.from({ length: 4096 }, (_, at) => (at * 37) & 0xff),
    );
    const result = await runProgram(["-c", path], directory);
    expect(result.code).toBe(1);
    expect(result.stderr.length).toBeGreaterThan(0);
  }, 15_000);

  test("a parse error names its line", async () => {
    const path = join(directory, "broken.conf");
    writeFileSync(path, "port: -1\naccounts {\n  A: {\n");
    const result = await runProgram(["-c", path], directory);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain("Parse error on line 4");
  }, 15_000);
});

describe.if(process.platform === "linux")("a limit on the address space", () => {
  test("that is too low is named with the size needed, and that size is enough", () => {
    const path = join(directory, "streams.conf");
    writeFileSync(path, "jetstream { store_dir: js }");
    // The check of a configuration constructs a server, which reserves its address space.
    const checkUnder = (gib: number) =>
      Bun.spawnSync(
        [
          "/bin/sh",
          "-c",
          `ulimit -v ${gib * 2 ** 20}; exec "$@"`,
          "sh",
          ...serverCommand(),
          "-t",
          "-c",
          path,
        ],
        { env: usersEnvironment() },
      );
    const { exitCode, stderr } = checkUnder(4);
    expect(exitCode).toBe(1);
    expect(stderr.toString()).toMatch(/limited to 4 GiB \(ulimit -v.* needs 12 GiB/);
    expect(checkUnder(12).exitCode).toBe(0);
  }, 30_000);
});

describe("a full table of file descriptors", () => {
  test("leaves no client waiting, and is reported in the log and the diagnosis", async () => {
    await using server = await ServerProcess.start({ fileLimit: 80, monitoring: true });
    const sockets = Array.from({ length: 120 }, () => connect(server.port, "127.0.0.1"));
    const outcomes = await Promise.all(
      sockets.map(
        (socket) =>
          new Promise((resolve) => {
            socket.on("data", () => resolve("greeted"));
            socket.on("error", () => undefined).on("close", () => resolve("closed"));
          }),
      ),
    );
    expect(new Set(outcomes)).toEqual(new Set(["greeted", "closed"]));
    const report = await fetch(`http://127.0.0.1:${server.monitoringPort}/dashboard/cluster`);
    expect(await report.text()).toContain('"file_descriptors"');
    expect(server.log()).toContain("out of file descriptors: the limit is 80 (ulimit -n");
    for (const socket of sockets) {
      socket.destroy();
    }
  }, 30_000);

  test("does not affect connected clients, and new ones are accepted once descriptors are free", async () => {
    const limit = 80;
    await using server = await ServerProcess.start({ fileLimit: limit });
    const clients: RawClient[] = [];
    const opening: Promise<RawClient>[] = [];
    for (let at = 0; at < limit + 20; at += 1) {
      const one = RawClient.open(server.port);
      one.then(
        (client) => clients.push(client),
        () => undefined,
      );
      opening.push(one);
    }
    // Some clients connect, and the others are closed.
    await waitUntil("clients until the table is full", () => clients.length >= limit / 4, 8000);
    await Promise.all(clients.slice(0, 10).map((client) => client.roundTrip()));
    expect(server.isRunning).toBe(true);
    for (const client of clients) {
      client.reset();
    }
    const settled = await Promise.allSettled(opening);
    for (const one of settled) {
      if (one.status === "fulfilled") {
        one.value.reset();
      }
    }
    await waitUntil("room again", () => server.openSockets() < limit / 2, 8000);
    using later = await RawClient.open(server.port);
    later.send("SUB a 1\r\nPUB a 2\r\nok\r\n");
    expect(await later.roundTrip()).toBe("MSG a 1 2\r\nok\r\nPONG\r\n");
  }, 30_000);

  test("stops no stream, however many there are", async () => {
    const config = 'jetstream { store_dir: "js" }\n';
    await using server = await ServerProcess.start({ config, fileLimit: 100 });
    using js = await RawJetStream.open(server.port);
    const names = Array.from({ length: 60 }, (_, at) => `S${at}`);
    for (const name of names) {
      await js.addStream({ name, subjects: [name], storage: "file" });
    }
    const others = Array.from({ length: 150 }, () => RawClient.open(server.port));
    const opened: RawClient[] = [];
    for (const one of others) {
      one.then(
        (client) => opened.push(client),
        () => undefined,
      );
    }
    await waitUntil("clients until the table is full", () => opened.length >= 20, 8000);
    for (let round = 0; round < 5; round += 1) {
      // Publish in one turn, so that every stream needs its file opened, written and synced at the
      // same time.
      js.client.forget();
      js.client.send(names.map((name) => `PUB ${name} answer.${round} 2\r\nok\r\n`).join(""));
      await waitUntil(
        "an acknowledgement from each stream",
        () => js.client.received.split('"seq":').length > names.length,
        8000,
      );
      expect(/"description":"[^"]*"/.exec(js.client.received)?.[0]).toBeUndefined();
    }
    expect(server.log()).not.toContain("stopped");
    for (const client of opened) {
      client.reset();
    }
    await Promise.allSettled(others);
  }, 60_000);
});
