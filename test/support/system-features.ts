// Names the features of an operating system that some tests need. A test that is skipped with
// `test.skipIf(lacks("signals"))` thereby states its reason, which is also printed once.

import { system } from "../../src/host/system/system.ts";

const onlyOnLinux = ["Linux system calls", "/proc", "/dev/full", "SSL_CERT_FILE"] as const;
const notOnWindows = [
  "a Unix shell",
  "exec",
  "signals",
  "FIFOs",
  "Unix sockets",
  "a descriptor limit",
  "unlinking of open files",
] as const;
const notOnMacos = ["127.0.0.2"] as const;
const notUnderWine = ["TCP resets"] as const;

type Feature = (
  | typeof onlyOnLinux
  | typeof notOnWindows
  | typeof notOnMacos
  | typeof notUnderWine
)[number];

const missing: ReadonlySet<Feature> = new Set([
  ...(system.isLinux ? [] : onlyOnLinux),
  ...(process.platform === "win32" ? notOnWindows : []),
  ...(process.platform === "darwin" ? notOnMacos : []),
  ...("WINECONFIGDIR" in process.env ? notUnderWine : []),
]);
const reported: Set<string> = new Set();

export function lacks(feature: Feature): boolean {
  if (missing.has(feature) && !reported.has(feature)) {
    reported.add(feature);
    process.stderr.write(`Skipping the tests that need ${feature}, which this system lacks.\n`);
  }
  return missing.has(feature);
}
