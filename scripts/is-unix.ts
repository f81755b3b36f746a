// Exits with 0 on Unix and with 1 on Windows. A script in package.json needs this to branch,
// because sh, cmd.exe and Bun's own shell have no test in common.

process.exit(process.platform === "win32" ? 1 : 0);
