#!/usr/bin/env node
// Implements the `midge` command on Windows, where one program cannot replace itself with another.
// Windows ends the child process if this one is killed.
"use strict";

const { spawnBun } = require("./windows-bun.cjs");

if (process.platform !== "win32") {
  process.stderr.write("midge-windows: this command is only for Windows: run midge instead\n");
  process.exit(1);
}
// The console sends these events to the server too, which needs time to stop.
for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"]) {
  process.on(signal, () => undefined);
}
spawnBun("main", process.argv.slice(2), "inherit")
  .on("exit", (code) => process.exit(code ?? 1))
  .on("error", ({ message }) => {
    process.stderr.write(`midge: cannot run the required package "bun": ${message}\n`);
    process.exit(127);
  });
