// Compiles a small executable that restarts itself as the server does, and checks that only the
// runtime's settings differ afterwards.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import manifest from "../../../package.json" with { type: "json" };
import { runtimeSettings } from "../../../src/host/runtime-settings.ts";
import { lacks } from "../../support/system-features.ts";

const root = join(import.meta.dir, "../../..");
const settings = Object.fromEntries(runtimeSettings);

test.skipIf(lacks("a Unix shell"))(
  "a shell exports the settings that the executable reads, and the runtime accepts them",
  () => {
    const script = `. src/host/runtime-settings.sh && exec "$0" -p 'JSON.stringify(process.env)'`;
    const env = { UV_THREADPOOL_SIZE: "7" };
    const done = Bun.spawnSync(["/bin/sh", "-c", script, process.execPath], { cwd: root, env });
    const { PWD, SHLVL, _, ...exported } = JSON.parse(done.stdout.toString());
    expect(done.stderr.toString()).toBe("");
    expect(exported).toEqual({ ...settings, ...env });
  },
);

test.skipIf(lacks("exec")).each([
  ["the script `server`", ["/bin/sh", "-c", `${manifest.scripts.server} "$@"`, "sh"]],
  ["the package's command", ["src/node/midge"]],
])("%s runs the program with the settings, under its own process ID", (_, command) => {
  const directory = mkdtempSync(join(tmpdir(), "midge-launch-"));
  const probe = join(directory, "probe.js");
  const report = "console.log(JSON.stringify({ ...process.env, pid: process.pid }))";
  writeFileSync(probe, `if (/main\\.[jt]s$/.test(Bun.main)) { ${report}; process.exit(7); }`);
  const env = {
    PATH: `${dirname(process.execPath)}:${process.env["PATH"]}`,
    BUN_OPTIONS: `--preload=${probe.replaceAll(" ", "\\ ")}`,
  };
  const done = Bun.spawnSync([...command, "--version"], { cwd: root, env });
  rmSync(directory, { recursive: true });
  expect(done.exitCode).toBe(7);
  expect(JSON.parse(done.stdout.toString())).toMatchObject({ ...settings, pid: done.pid });
});

test.skipIf(lacks("FIFOs"))("a sync completes while other jobs of the thread pool hang", () => {
  const cwd = mkdtempSync(join(tmpdir(), "midge-pool-"));
  // Opening a FIFO without a writer blocks a thread, as a lookup does without a name server.
  Bun.spawnSync(["mkfifo", "fifo"], { cwd });
  const program = `const fs = require("node:fs");
    for (let job = 0; job < 100; job++) fs.open("fifo", "r", () => {});
    setImmediate(() => fs.fsync(fs.openSync("file", "w"), () => process.kill(process.pid, "SIGKILL")));`;
  const env = { ...settings, GOMAXPROCS: "2" };
  const done = Bun.spawnSync([process.execPath, "-e", program], { cwd, env, timeout: 20_000 });
  rmSync(cwd, { recursive: true });
  expect(done.signalCode).toBe("SIGKILL");
});

describe.skipIf(lacks("/proc"))("the executable", () => {
  let directory = "";

  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "midge-jit-"));
    const source = `import ${JSON.stringify(join(root, "src/cli/prepare-runtime.ts"))};
      import { readFileSync } from "node:fs";
      const { pid, argv0, argv, env } = process;
      const name = readFileSync("/proc/self/comm", "utf8").trim();
      const input = readFileSync(env.INPUT ?? 0, "utf8");
      console.log(JSON.stringify({ pid, argv0, args: argv.slice(2), name, input, env }));`;
    writeFileSync(join(directory, "main.ts"), source);
    const build = [process.execPath, "build", "--compile", "main.ts", "--outfile", "midge"];
    expect(Bun.spawnSync(build, { cwd: directory }).exitCode).toBe(0);
    symlinkSync("midge", join(directory, "nats-server"));
  });

  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  function run(command: string[], env: Record<string, string>): Record<string, unknown> {
    const stdin = new TextEncoder().encode("piped");
    const done = Bun.spawnSync(command, { cwd: directory, env, stdin });
    expect(done.stderr.toString()).toBe("");
    const { pid, ...seen } = JSON.parse(done.stdout.toString());
    expect(pid).toBe(done.pid);
    return seen;
  }

  test.each(["midge", "nats-server"])(
    "keeps its name %s, arguments, environment and input",
    (file) => {
      const args = ["-c", "a b", "", "grüße"];
      const env = { PATH: directory, EMPTY: "", PAIR: "a=b=c" };
      for (const argv0 of [file, `./${file}`, join(directory, file)]) {
        const expected = {
          argv0,
          args,
          name: file,
          input: "piped",
          env: { ...env, ...settings },
        };
        expect(run([argv0, ...args], env)).toEqual(expected);
      }
    },
  );

  test.each([...runtimeSettings.keys()])("keeps the operator's value of %s", (name) => {
    expect(run(["./midge"], { [name]: "5000" })).toMatchObject({ env: { [name]: "5000" } });
  });

  test.each([3, 7])("keeps the inherited descriptor %i", (descriptor) => {
    const command = ["/bin/sh", "-c", `exec ./midge ${descriptor}<main.ts`];
    expect(run(command, { INPUT: `/dev/fd/${descriptor}` })).toMatchObject({
      input: expect.stringContaining("prepare-runtime.ts"),
      env: settings,
    });
  });
});
