import { afterAll, describe, expect, test } from "bun:test";
import {
  copyFileSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { BunProcess, findProcesses, findServersOf } from "../../../src/host/bun-process.ts";
import { lacks } from "../../support/system-features.ts";
import { waitUntil } from "../../support/wait-until.ts";

describe("the process", () => {
  test("knows its id, memory, cores and host", () => {
    const own = new BunProcess("midge");
    expect(own.pid).toBe(process.pid);
    expect(own.residentBytes() / process.memoryUsage.rss()).toBeWithin(0.75, 1.25);
    expect(own.heapBytes()).toBeWithin(100_000, 2 ** 32);
    expect(own.cores).toBeGreaterThan(0);
    expect(own.hostName.length).toBeGreaterThan(0);
  });

  test.skipIf(lacks("/proc"))(
    "reports its memory usage when no file descriptor is available",
    () => {
      const host = JSON.stringify(join(import.meta.dir, "../../../src/host/bun-process.ts"));
      const program = `
      import { openSync } from "node:fs";
      import { join } from "node:path";
import { BunProcess } from ${host};
      const own = new BunProcess();
      const before = own.residentBytes();
      try { for (;;) openSync("/dev/null", "r"); } catch {}
      process.exit(before > 0 && own.residentBytes() > before / 2 ? 0 : 3);
    `;
      const limited = ["/bin/sh", "-c", 'ulimit -n 64; exec "$@"', "sh", process.execPath, "-e"];
      const done = Bun.spawnSync([...limited, program], { timeout: 15_000 });
      expect([done.exitCode, done.stderr.toString()]).toEqual([0, ""]);
    },
  );

  test.skipIf(lacks("/proc"))("its resident size grows with the memory that it touches", () => {
    const own = new BunProcess();
    const bytes = new Uint8Array(256 * 1024 * 1024);
    const before = own.residentBytes();
    bytes.fill(1);
    expect(own.residentBytes() - before).toBeGreaterThan(bytes.length / 4);
  });

  test("uses the given executable name when it runs from source", () => {
    expect(new BunProcess("midge").executableName).toBe("midge");
  });

  test("measures CPU time since the last call", () => {
    const own = new BunProcess();
    // The kernel counts CPU time in ticks, so work until one has passed, however fast this machine
    // is.
    const bytes = new Uint8Array(1 << 20);
    let percent = 0;
    for (let round = 0; percent === 0 && round < 200_000; round++) {
      Bun.hash.xxHash64(bytes);
      bytes[round] = round;
      percent = own.cpuPercent();
    }
    expect(percent).toBeGreaterThan(0);
    expect(own.cpuPercent()).toBeLessThan(10_000);
  });

  test.skipIf(lacks("signals"))(
    "reads its environment, and finds no process for an unused name",
    () => {
      const own = new BunProcess();
      expect(own.environment("PATH")).toContain("/");
      expect(own.environment("MIDGE_NOT_SET")).toBeUndefined();
      expect(own.othersNamed("no-such-program-anywhere")).toEqual([]);
    },
  );
});

const directory: string = realpathSync(mkdtempSync(join(tmpdir(), "midge-list-")));
/** A name that no other process on the machine has. */
const name: string = basename(directory);
const script: string = join(directory, "main.js");
writeFileSync(script, "await Bun.stdin.text();");
afterAll(() => rmSync(directory, { recursive: true }));

/** The process waits for input until it is disposed of. */
async function start(command: string[], argv0: string = command[0] ?? ""): Promise<Bun.Subprocess> {
  const child = Bun.spawn(command, { argv0, cwd: directory, stdin: "pipe" });
  // Linux lets the parent continue before it has set up the arguments of the new program.
  const path = `/proc/${child.pid}/cmdline`;
  await waitUntil("the arguments", () => !existsSync(path) || readFileSync(path).length > 0);
  return child;
}

test.skipIf(lacks("signals"))(
  "finds an executable by its name, and not the wrappers that mention the name",
  async () => {
    await using server = await start(["cat"], `/usr/local/bin/${name}`);
    await using _npm = await start(["cat"], `npm exec ${name} -sd /var/lib/${name}`);
    await using _shell = await start(["sh", "-c", "read line", name]);
    await using _similar = await start(["cat"], `${name}-exporter`);
    expect(findProcesses(name, null)).toEqual([server.pid]);
  },
);

test.skipIf(lacks("/proc"))(
  "finds Bun by the script that it runs, however the path is written",
  async () => {
    const path = `${directory}/../${name}/main.js`;
    await using packaged = await start([process.execPath, "--no-env-file", path], "/x/bun.exe");
    await using relative = await start([process.execPath, "main.js"], "bun");
    await using _other = await start(["sh", "-c", "read line", script]);
    expect(new Set(findProcesses(name, script))).toEqual(new Set([packaged.pid, relative.pid]));
    expect(findProcesses(name, null)).toEqual([]);
  },
);

test.skipIf(lacks("/proc"))("finds the servers of an executable under any name", async () => {
  const executable = join(directory, `${name}-copy`);
  copyFileSync("/bin/sh", executable);
  writeFileSync(join(directory, "migrate"), "read line");
  await using direct = await start([executable], "sh");
  await using replaced = await start(["cat", "-u"], executable);
  await using _command = await start([executable, "migrate"], "sh");
  await using _other = await start(["sh"]);
  expect(new Set(findServersOf(executable))).toEqual(new Set([direct.pid, replaced.pid]));
});

test("the runtime is the release of Bun that runs the process", () => {
  expect(new BunProcess("midge").runtime).toBe(`bun${process.versions.bun}`);
});
