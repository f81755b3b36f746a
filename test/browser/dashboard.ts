// Runs the dashboard checks in a real browser: `bun run test:browser`. They are separate from the other tests because not every
// machine has a browser. A directory given as the argument receives screenshots. CHROMIUM names another browser.

import { chromium } from "playwright-core";
import { checkActions } from "./actions.ts";
import { BrowserChecks } from "./browser-checks.ts";
import { checkLogins } from "./logins.ts";
import { checkReading } from "./reading.ts";

const browserPath: string | null =
  [process.env["CHROMIUM"] ?? "", "chromium", "chromium-browser", "google-chrome"]
    .map((name) => (name === "" ? null : Bun.which(name)))
    .find((path) => path !== null) ?? null;

async function run(executablePath: string): Promise<number> {
  const args = process.getuid?.() === 0 ? ["--no-sandbox"] : [];
  const browser = await chromium.launch({ executablePath, args });
  const checks = new BrowserChecks(browser, process.argv[2]);
  try {
    await checkReading(checks);
    await checkLogins(checks);
    await checkActions(checks);
  } finally {
    await browser.close();
  }
  return checks.failed;
}

if (browserPath === null) {
  process.stdout.write(
    "browser: nothing tested: no Chromium here (Debian: apt-get install chromium)\n",
  );
} else {
  const failed = await run(browserPath);
  process.exit(failed === 0 ? 0 : 1);
}
