#!/usr/bin/env node
// Implements the `midge` command where Node.js starts it: on Windows, and under Yarn. The server is
// then a child process, which Windows ends if this one is killed.
"use strict";

const { spawnBun } = require("./spawn-bun.cjs");

const server = spawnBun("main", process.argv.slice(2), "inherit")
  .on("exit", (code) => process.exit(code ?? 1))
  .on("error", ({ message }) => {
    process.stderr.write(`midge: cannot run the required package "bun": ${message}\n`);
    process.exit(127);
  });
// The terminal sends these signals to the server too, which needs time to stop.
for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"]) {
  process.on(signal, () => undefined);
}
process.on("SIGTERM", () => server.kill("SIGTERM"));
