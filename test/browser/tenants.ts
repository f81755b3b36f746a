// Checks what visitors, tenants and users of the system account see of a consumer with a blocked
// key, and the list of connections of a cluster.

import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { blockKey, tenantsConfig } from "../support/blocked-tenants.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  panelOf,
  refusals,
} from "./browser-checks.ts";

const keyed = "#/stream/RED_INC/APPLES/keyed";

async function ensureAbsent(page: Page, text: string): Promise<void> {
  ensure(!(await page.locator("main").textContent())?.includes(text), `"${text}" is shown`);
}

async function logOut(page: Page): Promise<void> {
  await page.getByRole("button", { name: "Log out" }).click();
  await page.locator("a.user").waitFor();
}

async function checkVisitor(checks: BrowserChecks, page: Page): Promise<void> {
  await page.getByText("1 key is blocked").first().waitFor();
  await ensureAbsent(page, "alice");
  await goTo(page, "#/stream/RED_INC/APPLES");
  await page.getByRole("row", { name: "keyed 1 key blocked" }).getByRole("link").click();
  await page.getByRole("row", { name: "hidden blocked" }).waitFor();
  await page.getByText("1 message has failed and blocks its key").waitFor();
  await ensureAbsent(page, "alice");
  await checks.screenshot(page, "blocked-visitor");
}

async function checkOtherTenant(page: Page): Promise<void> {
  await logIn(page, "user", { user: "blue", password: "secret" });
  for (const [hash, own] of [
    ["#/", "BLUE_INC > PLUMS"],
    ["#/streams?account=RED_INC", "PLUMS"],
    ["#/connections", "blue-client"],
    ["#/accounts", "BLUE_INC"],
  ] as const) {
    await goTo(page, hash);
    await page.locator("main").getByText(own).first().waitFor();
    await ensureAbsent(page, "RED_INC");
    await ensureAbsent(page, "red-client");
  }
  await goTo(page, keyed);
  await page.getByText("belongs to another account").waitFor();
  await logOut(page);
}

async function checkOwner(checks: BrowserChecks, page: Page, user: string): Promise<void> {
  await logIn(page, "user", { user, password: "secret" });
  await goTo(page, keyed);
  const row = page.getByRole("row", { name: "customer.alice blocked" });
  await row.waitFor();
  ensure((await row.getByRole("button").count()) === (user === "red" ? 3 : 0), "wrong buttons");
  await checks.screenshot(page, `blocked-${user}`);
  await logOut(page);
  await ensureAbsent(page, "alice");
}

async function checkBlockedKey(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({
    config: `http: "127.0.0.1:-1"\n${tenantsConfig}`,
    jetStream: true,
  });
  for (const [user, stream, key] of [
    ["red", "APPLES", "alice"],
    ["blue", "PLUMS", "bob"],
  ] as const) {
    const login = { user, pass: "secret", name: `${user}-client`, reconnect: false };
    await blockKey(await connect({ servers: server.url, ...login }), stream, key);
  }
  for (const width of [1280, 390]) {
    await using page = await checks.open(server.monitorUrl, width, refusals);
    await checks.check(
      `a visitor sees that a key is blocked but not the key, ${width} pixels wide`,
      () => checkVisitor(checks, page),
    );
    await checks.check(`a login hides other accounts, ${width} pixels wide`, () =>
      checkOtherTenant(page),
    );
    for (const user of ["red", "admin"]) {
      await checks.check(`${user} sees the key until the logout, ${width} pixels wide`, () =>
        checkOwner(checks, page, user),
      );
    }
  }
}

async function checkConnections(checks: BrowserChecks): Promise<void> {
  await using mesh = await ServerMesh.start([{ config: tenantsConfig }, { config: tenantsConfig }]);
  const login = { user: "red", pass: "secret", reconnect: false };
  await connect({ port: mesh.at(0).port, name: "near", ...login });
  const far = await connect({ port: mesh.at(1).port, name: "far", ...login });
  far.subscribe("far.away");
  far.publish("nowhere");
  await far.flush();
  const url = `http://127.0.0.1:${mesh.at(0).monitoringPort}`;
  for (const width of [1280, 390]) {
    await using view = await checks.open(url, width);
    await checks.check(
      `the connections of all servers are one list, ${width} pixels wide`,
      async () => {
        await goTo(view, "#/connections?sort=msgs_from");
        await view
          .getByRole("row")
          .nth(1)
          .filter({ hasText: /far.*s1/ })
          .waitFor();
        await view.getByRole("row", { name: /near s0/ }).waitFor();
        await view.getByRole("button", { name: "far" }).click();
        await view.getByRole("cell", { name: "far.away" }).waitFor();
        await checks.screenshot(view, "cluster-connections");
        await view.getByLabel("Server").selectOption("s1");
        await panelOf(view, "Connections").getByText("1 open").waitFor();
      },
    );
  }
  await using page = await checks.open(url);
  await checks.check('"Disconnect" closes a connection of another server', async () => {
    await logIn(page, "user", { user: "admin", password: "secret" });
    await goTo(page, "#/connections");
    await page.getByRole("button", { name: "far" }).click();
    await confirm(await openDialog(page, "Disconnect"), "Disconnect");
    await far.closed();
    await goTo(page, "#/connections?state=closed");
    await page.getByRole("row", { name: /far s1.*Kicked/ }).waitFor();
  });
}

export async function checkTenants(checks: BrowserChecks): Promise<void> {
  await checkBlockedKey(checks);
  await checkConnections(checks);
}
