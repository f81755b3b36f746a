// Checks the filters of the lists key by key, the search for a connection in a cluster, and the
// findings that the user of an account sees.

import { once } from "node:events";
import { connect as connectSocket } from "node:net";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { tenantsConfig } from "../support/blocked-tenants.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { type BrowserChecks, ensure, goTo, logIn, panelOf } from "./browser-checks.ts";
import { packet } from "./mqtt.ts";
import { retried } from "./test-cluster.ts";

const red = { user: "red", pass: "secret", reconnect: false };
const failedRequests = /status of 400|ERR_FAILED/;

/** Waits for a response between the keys, because each response renders the page again. */
async function typeSlowly(page: Page, label: string, text: string): Promise<void> {
  const field = page.getByRole("searchbox", { name: label });
  for (const key of text) {
    await field.pressSequentially(key);
    await page.waitForResponse(/dashboard\/cluster/);
  }
  const shown = await field.inputValue();
  ensure(shown === text, `"${label}" has "${shown}" after "${text}" was typed`);
}

async function ensureOnly(page: Page, state: string, client: RegExp): Promise<void> {
  await panelOf(page, "Connections").getByText(`1 ${state}`, { exact: true }).waitFor();
  await page.getByRole("row", { name: client }).waitFor();
}

async function checkTyping(page: Page): Promise<void> {
  await goTo(page, "#/connections");
  await typeSlowly(page, "User", "red");
  await typeSlowly(page, "Name, address", "r o");
  await ensureOnly(page, "open", /Far Off/);
  await page.getByRole("link", { name: "Connections" }).click();
  await page.getByRole("row", { name: /near/ }).waitFor();
  ensure((await page.getByLabel("User").inputValue()) === "", "a link has left the filter's text");
  for (const hash of ["#/accounts", "#/streams"]) {
    await goTo(page, hash);
    await typeSlowly(page, "Name contains", "a b");
  }
}

async function checkSearch(checks: BrowserChecks, page: Page, port: number): Promise<void> {
  for (const search of ["SENSOR-7", `127.0.0.1:${port}`]) {
    await goTo(page, "#/connections");
    await page.getByLabel("Name, address").fill(search);
    await ensureOnly(page, "open", /sensor-7/);
  }
  await page.getByRole("button", { name: "sensor-7" }).click();
  await page.getByText(`MQTT from 127.0.0.1:${port}, on s1`).waitFor();
  await checks.screenshot(page, "connection-search");
}

async function checkOrders(page: Page): Promise<void> {
  await goTo(page, "#/connections?state=closed&acc=RED_INC&subject=left.*");
  await ensureOnly(page, "closed", /listener/);
  await page.getByRole("button", { name: "Close reason" }).click();
  await page.locator("[aria-sort=ascending]", { hasText: "Close reason ▴" }).waitFor();
  await goTo(page, "#/connections?sort=cid");
  await page.locator("[aria-sort=ascending]", { hasText: "Client ▴" }).waitFor();
  await page.getByRole("button", { name: "Idle" }).click();
  await page.waitForResponse(/sort=idle/);
  await page.locator("[aria-sort=descending]", { hasText: "Idle ▾" }).waitFor();
}

async function checkFailedSearch(page: Page): Promise<void> {
  await goTo(page, "#/connections");
  await page.getByRole("row", { name: /near/ }).waitFor();
  await page.route(/search=lost/, (route) => route.abort());
  await page.getByLabel("Name, address").fill("lost");
  await page.getByText("The list could not be loaded.").waitFor();
}

async function checkConnections(checks: BrowserChecks): Promise<void> {
  const config = `${tenantsConfig}\njetstream { store_dir: streams }, mqtt { listen: "127.0.0.1:-1" }`;
  await using mesh = await ServerMesh.start([{ config }, { config }]);
  const near = await connect({ port: mesh.at(0).port, name: "near", ...red });
  await connect({ port: mesh.at(1).port, name: "Far Off", ...red });
  for (const name of ["listener", "other"]) {
    const client = await connect({ port: mesh.at(1).port, name, ...red });
    client.subscribe(name === "listener" ? "left.early" : "stayed.long");
    await client.flush();
    await client.close();
  }
  const manager = await jetstreamManager(near, { timeout: 2000, checkAPI: false });
  await retried("a stream", () => manager.streams.add({ name: "S" }));
  const { mqtt } = (await mesh.at(1).page("/varz")) as { mqtt: { port: number } };
  const device = connectSocket(mqtt.port, "127.0.0.1").on("error", () => undefined);
  device.write(packet(0x10, "MQTT", [4, 0xc2, 0, 0], "sensor-7", "red", "secret"));
  await once(device, "data");
  await using page = await checks.open(
    `http://127.0.0.1:${mesh.at(0).monitoringPort}`,
    1280,
    failedRequests,
  );
  await checks.check("filters keep what is typed key by key", () => checkTyping(page));
  await checks.check("closed connections are filtered, and arrows show the order", () =>
    checkOrders(page),
  );
  await checks.check("a failed search does not show the former rows", () =>
    checkFailedSearch(page),
  );
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    await checks.check(`an MQTT client of another server is found, ${width} pixels wide`, () =>
      checkSearch(checks, page, device.localPort ?? 0),
    );
  }
  device.destroy();
  await checks.check("Connections and Load name a server that is down", async () => {
    await mesh.at(1)[Symbol.asyncDispose]();
    for (const hash of ["#/connections", "#/load"]) {
      await goTo(page, hash);
      await page.getByText(/s1 .*because it is down or unreachable/).waitFor();
    }
  });
}

async function checkOwnContent(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({
    config: `http: "127.0.0.1:-1"\n${tenantsConfig}`,
    jetStream: true,
  });
  const metadata = { "midge.misspelt": "1" };
  await using blue = await connect({ servers: server.url, ...red, user: "blue" });
  await using own = await connect({ servers: server.url, ...red });
  const [blueManager, manager] = [await jetstreamManager(blue), await jetstreamManager(own)];
  for (let index = 0; index < 110; index += 1) {
    await blueManager.streams.add({ name: `PLUMS${index}`, storage: "memory", metadata });
  }
  await manager.streams.add({ name: "APPLES", storage: "memory", metadata });
  await using page = await checks.open(server.monitorUrl);
  await checks.check("the findings of one account do not hide those of another", async () => {
    for (const [user, shown, hidden] of [
      ["blue", "at least 10 more", "APPLES"],
      ["red", "RED_INC > APPLES", "more"],
    ] as const) {
      await logIn(page, "user", { user, password: "secret" });
      await goTo(page, "#/");
      const health = panelOf(page, "Health");
      await health.getByText(shown).waitFor({ state: "attached" });
      ensure(!(await health.textContent())?.includes(hidden), `${user} is shown "${hidden}"`);
      await checks.screenshotBothWidths(page, `findings-${user}`);
      await page.getByRole("button", { name: "Log out" }).click();
    }
  });
  await checks.check(
    "a long Japanese text is shown as text, and a dump says where it ends",
    async () => {
      await own.request("APPLES", `x${"日本語".repeat(30_000)}`);
      await logIn(page, "user", { user: "red", password: "secret" });
      await goTo(page, "#/stream/RED_INC/APPLES");
      await page.locator(".messages summary").click();
      await page.getByRole("button", { name: "Payload truncated" }).waitFor();
      await page.locator(".messages pre", { hasText: /^x[日本語]+$/ }).waitFor();
      await page.getByRole("button", { name: "bytes", exact: true }).click();
      await page.getByRole("button", { name: "The dump ends after 8,192 bytes" }).click();
      await page.locator(".messages pre", { hasText: "002000 " }).waitFor();
    },
  );
}

export async function checkFilters(checks: BrowserChecks): Promise<void> {
  await checkConnections(checks);
  await checkOwnContent(checks);
}
