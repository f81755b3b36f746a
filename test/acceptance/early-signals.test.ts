// Tests the signals that a server receives before it has read its configuration.

import { expect, test } from "bun:test";
import { renameSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join, resolve } from "node:path";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { serverCommand } from "../support/server-process.ts";
import { lacks } from "../support/system-features.ts";

const root = resolve(import.meta.dir, "../..");

test.skipIf(lacks("signals")).each([
  ["SIGHUP", "Reloaded server configuration"],
  ["SIGUSR1", "File log re-open ignored"],
  ["SIGUSR2", "Server Exiting"],
] as const)("%s takes effect after the configuration has been read", async (signal, line) => {
  using directory = temporaryDirectory();
  const [path, copy] = [join(directory.path, "server.conf"), join(directory.path, "copy")];
  const config = 'listen: "127.0.0.1:-1"\n';
  expect(Bun.spawnSync(["mkfifo", path]).exitCode).toBe(0);
  await using server = Bun.spawn([...serverCommand(), "-c", path], { stderr: "pipe" });
  // This returns when the server has opened the pipe. A reload reads an ordinary file.
  const pipe = await open(path, "w");
  writeFileSync(copy, config);
  renameSync(copy, path);
  server.kill(signal);
  await pipe.writeFile(config);
  await pipe.close();
  let log = "";
  for await (const text of server.stderr.pipeThrough(new TextDecoderStream())) {
    log += text;
    if (log.includes(line)) {
      break;
    }
  }
  expect(log).toContain(line);
});

/** Signals the process when it begins to load the program's main file. */
const signalling = `Bun.plugin({ name: "signals", setup: (build) =>
  build.onLoad({ filter: /cli.main.ts$/ }, async ({ path }) => {
    process.kill(process.pid, "SIGHUP");
    process.kill(process.pid, "SIGUSR1");
    return { contents: await Bun.file(path).text(), loader: "ts" };
  }),
});`;

test.skipIf(lacks("signals")).each([
  ["the executable", [process.execPath, "src/cli/executable.ts"]],
  ["the script of `bun run server`", [process.execPath, "scripts/server.ts"]],
  ["the command of the package", ["/bin/sh", "src/node/midge"]],
])(
  "%s survives SIGHUP and SIGUSR1 while it loads, unless it runs a subcommand",
  (_, command) => {
    using directory = temporaryDirectory();
    const preload = join(directory.path, "signals.js");
    writeFileSync(preload, signalling);
    const env = { ...process.env, BUN_OPTIONS: `--preload=${preload}` };
    const run = (argument: string) => Bun.spawnSync([...command, argument], { cwd: root, env });
    expect(run("--version").stdout.toString()).toContain("(midge ");
    expect(run("help").signalCode).toBe("SIGHUP");
  },
  30_000,
);
