// Finds and starts Chromium. The environment variable CHROMIUM names another executable.

import { type Browser, chromium } from "playwright-core";

/** The checks need neither a GPU nor any host but this one. */
const offlineFlags: readonly string[] = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Says so and returns null if this machine has no browser. */
export async function launchBrowser(): Promise<Browser | null> {
  const executablePath = [
    process.env["CHROMIUM"] ?? "",
    "chromium",
    "chromium-browser",
    "google-chrome",
  ]
    .map((name) => (name === "" ? null : Bun.which(name)))
    .find((path) => path !== null);
  if (executablePath === undefined) {
    process.stdout.write(
      "browser: nothing tested: no Chromium here (Debian: apt-get install chromium)\n",
    );
    return null;
  }
  const args = [...offlineFlags, ...(process.getuid?.() === 0 ? ["--no-sandbox"] : [])];
  return await chromium.launch({ executablePath, args });
}
