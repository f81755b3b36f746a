// Tests the examples that need nats-py, Go or Chromium, and reports the tools that are missing.

import assert from "node:assert/strict";
import { launchBrowser } from "../browser/launch-browser.ts";
import { node } from "../support/find-node.ts";
import { testDevelopmentPage } from "./development-page.ts";
import { assertWorkerOutput, runExample, withChatPage } from "./run-example.ts";

async function check(tool: string, isInstalled: boolean, run: () => Promise<void>): Promise<void> {
  if (isInstalled) {
    await run();
  }
  process.stdout.write(`${tool}: ${isInstalled ? "passed" : "SKIPPED, not installed"}\n`);
}

async function testWorker(language: string): Promise<void> {
  assertWorkerOutput(await runExample(node, "worker/demo.mjs", language));
}

async function testChat(url: string): Promise<void> {
  await using browser = await launchBrowser();
  if (browser === null) {
    return;
  }
  const [reader, writer] = [await browser.newPage(), await browser.newPage()];
  for (const page of [reader, writer]) {
    await page.goto(url);
    await page.locator("button:enabled").waitFor();
  }
  await writer.getByLabel("Message").fill("<b>Zoë</b>");
  await writer.getByRole("button").click();
  assert.equal(await reader.getByRole("listitem").textContent(), "<b>Zoë</b>");
  process.stdout.write("Chromium: passed\n");
}

const has = (program: string): boolean => Bun.which(program) !== null;
const hasClient = has("python3") && Bun.spawnSync(["python3", "-c", "import nats"]).success;
await check("nats-py", hasClient, () => testWorker("python"));
await check("Go", has("go"), () => testWorker("go"));
// launchBrowser reports a missing Chromium itself.
await withChatPage(testChat);
await testDevelopmentPage();
