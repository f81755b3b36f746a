// Checks what the dashboard displays: metrics without a login, and stored data after a login.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect, headers } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { attack, type BrowserChecks, ensure, focusOf, goTo, logIn } from "./browser-checks.ts";

const config = `
  http: "127.0.0.1:-1"
  accounts { APP { jetstream: enabled, users: [ { user: app, password: secret } ] } }
`;

async function fill(url: string): Promise<void> {
  const connection = await connect({ servers: url, user: "app", pass: "secret", name: attack });
  const manager = await jetstreamManager(connection);
  await manager.streams.add({ name: "ORDERS", subjects: ["orders.>"], description: attack });
  await manager.consumers.add("ORDERS", { durable_name: "billing", ack_policy: "explicit" });
  const noted = headers();
  noted.set("Note", attack);
  for (let order = 1; order <= 30; order++) {
    const payload = JSON.stringify({ order, note: attack });
    await jetstream(connection).publish(`orders.${attack.replaceAll(" ", "_")}`, payload, {
      headers: noted,
    });
  }
  const bucket = await new Kvm(connection).create("settings", { history: 3 });
  await bucket.put("color", "red");
  await bucket.put("color", "blue");
}

async function reading(checks: BrowserChecks, page: Page): Promise<void> {
  await page.getByText("No problems found.").waitFor();
  await checks.screenshot(page, "overview");
  await goTo(page, "#/connections");
  await page.getByText(attack).first().waitFor();
  await checks.screenshot(page, "connections");
  const client = page.getByRole("button", { name: attack }).first();
  await client.press("Enter");
  await page.getByRole("heading", { name: attack }).waitFor();
  ensure((await focusOf(page)) === "×", "the focus did not move to the details");
  await page.keyboard.press("Enter");
  ensure((await focusOf(page)).includes(attack), "the focus did not return");
  await page.getByRole("link", { name: "Streams" }).click();
  await page.getByRole("link", { name: "ORDERS" }).click();
  await page.getByRole("link", { name: "billing" }).waitFor();
  const shown = (await page.locator("main").textContent()) ?? "";
  ensure(!shown.includes('"order"'), "a message is shown without a login");
  await checks.screenshot(page, "stream");
}

async function stored(checks: BrowserChecks, page: Page): Promise<void> {
  await goTo(page, "#/stream/APP/ORDERS");
  await page.locator(".messages summary").first().click();
  await page.getByText('"order": 30').waitFor();
  await checks.screenshot(page, "messages");
  await page.getByRole("button", { name: "Older" }).click();
  await page.getByText("orders.").nth(5).waitFor();
  await page.locator(".messages summary b", { hasText: /^10$/ }).waitFor();
  await goTo(page, "#/stream/APP/KV_settings");
  const keys = page.locator(".panel", { has: page.getByRole("heading", { name: "Keys" }) });
  await keys.locator("summary", { hasText: "color" }).click();
  await keys.locator("pre", { hasText: "red" }).waitFor();
  await checks.screenshot(page, "bucket");
}

export async function checkReading(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({ config, jetStream: true });
  await fill(server.url);
  for (const width of [1280, 390]) {
    const page = await checks.open(server.monitorUrl, width);
    await checks.check(`metrics need no login, ${width} pixels wide`, () => reading(checks, page));
    await checks.check(`messages are shown after a login, ${width} pixels wide`, async () => {
      await logIn(page, "user", { user: "app", password: "secret" });
      await stored(checks, page);
    });
    await page.close();
  }
}
