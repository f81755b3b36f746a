// Checks that a server without streams, and one without JetStream, show how to begin.

import { ServerProcess } from "../support/server-process.ts";
import { type BrowserChecks, ensure, goTo, refusals } from "./browser-checks.ts";
import type { Workplace } from "./workplace.ts";

async function checkWithoutStreams({ checks, page, url }: Workplace): Promise<void> {
  await using visitor = await checks.open(url, 1280, refusals);
  await visitor.getByRole("link", { name: "Create a stream" }).waitFor();
  await checks.screenshotBothWidths(visitor, "empty-overview");
  await visitor.getByRole("link", { name: "Create a stream" }).click();
  await visitor.getByText("Log in as a user of an account and choose Create stream").waitFor();
  for (const [name, text] of [
    ["streams", "nats stream add ORDERS"],
    ["buckets", "nats kv add settings"],
    ["services", "No services replied"],
  ] as const) {
    await goTo(page, `#/${name}`);
    await page.getByText(text).waitFor();
    ensure((await page.locator("table").count()) === 0, `${name} has a table`);
    await checks.screenshotBothWidths(page, `empty-${name}`);
  }
}

async function checkWithoutJetStream(checks: BrowserChecks): Promise<void> {
  await using server = await ServerProcess.start({ monitoring: true });
  await using page = await checks.open(`http://127.0.0.1:${server.monitoringPort}`);
  await goTo(page, "#/streams");
  await page.getByText("JetStream is off on this server").waitFor();
}

export async function checkEmptyServer(place: Workplace): Promise<void> {
  const { checks } = place;
  await checks.check("a server without JetStream says how to enable it", () =>
    checkWithoutJetStream(checks),
  );
  await checks.check("an empty server shows how to begin", () => checkWithoutStreams(place));
}
