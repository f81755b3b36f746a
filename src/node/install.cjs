// Replaces the `midge` shell script with a Node.js script when the package is installed on Windows.
// npm runs this before it creates the command, for which it reads the script's first line.
"use strict";

const { rmSync, writeFileSync } = require("node:fs");
const { join, sep } = require("node:path");

// A clone also runs this file, and must stay unchanged.
if (process.platform === "win32" && __dirname.split(sep).includes("node_modules")) {
  const command = join(__dirname, "midge");
  // The file may be a hard link into the package manager's cache.
  rmSync(command);
  writeFileSync(command, '#!/usr/bin/env node\nimport("./command.cjs");\n');
}
