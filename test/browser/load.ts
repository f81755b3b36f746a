// Checks the Load page: its chart, its tables, and what a user of one account sees.

import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { tenantsConfig } from "../support/blocked-tenants.ts";
import {
  attack,
  type BrowserChecks,
  ensure,
  goTo,
  logIn,
  panelOf,
  refusals,
} from "./browser-checks.ts";

async function checkWholeServer(checks: BrowserChecks, page: Page): Promise<void> {
  await page.getByRole("link", { name: "Load", exact: true }).click();
  await panelOf(page, "Kinds of work").getByText("API STREAM.INFO").waitFor();
  await panelOf(page, "Accounts").getByText("RED_INC").waitFor();
  await panelOf(page, "Connections")
    .getByRole("row", { name: attack })
    .getByText("red", { exact: true })
    .waitFor();
  await page.locator(".graph canvas").waitFor();
  await page
    .locator(".graph")
    .getByText(/^busy \d+\.\d %$/)
    .waitFor();
  ensure((await page.evaluate("window.attacked")) === undefined, "a client's name ran as a script");
  await checks.screenshotBothWidths(page, "load");
  await panelOf(page, "Streams").getByRole("link", { name: "APPLES" }).click();
  await page.waitForURL(/#\/stream\/RED_INC\/APPLES$/);
}

async function checkTenant(page: Page): Promise<void> {
  await logIn(page, "user", { user: "blue", password: "secret" });
  await goTo(page, "#/load");
  await page.getByText("busy with account BLUE_INC").waitFor();
  await panelOf(page, "Streams").getByText("PLUMS").waitFor();
  const text = (await page.locator("main").textContent()) ?? "";
  ensure(!/RED_INC|APPLES|onerror/.test(text), "another account's load is shown");
}

export async function checkLoad(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({
    config: `http: "127.0.0.1:-1"\n${tenantsConfig}`,
    jetStream: true,
  });
  let isRunning = true;
  const query = async (user: string, name: string, stream: string): Promise<void> => {
    await using client = await connect({ servers: server.url, user, pass: "secret", name });
    const options = { timeout: 30_000 };
    await client.request(`$JS.API.STREAM.CREATE.${stream}`, `{"name":"${stream}"}`, options);
    while (isRunning) {
      await client.request(`$JS.API.STREAM.INFO.${stream}`, "", options);
      await Bun.sleep(10);
    }
  };
  const clients = Promise.all([
    query("red", attack, "APPLES"),
    query("blue", "blue-client", "PLUMS"),
  ]);
  await using page = await checks.open(server.monitorUrl, 1280, refusals);
  await checks.check("the Load page names the causes of the load, and draws a chart", () =>
    checkWholeServer(checks, page),
  );
  await checks.check("a login narrows the Load page to its account", () => checkTenant(page));
  isRunning = false;
  await clients;
}
