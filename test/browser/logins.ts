// Checks every dashboard login method, for users of an ordinary account and of the system account.

import { createUser } from "@nats-io/nkeys";
import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  refusals,
  tryLogin,
} from "./browser-checks.ts";

const http = 'http: "127.0.0.1:-1"';
const key = createUser();
const accounts = `
  accounts {
    APP { users: [ { user: app, password: secret }, { nkey: ${key.getPublicKey()} } ] }
    SYS { users: [
      { user: admin, password: secret }
      { user: watcher, password: secret, permissions: { publish: "$SYS.REQ.SERVER.PING.>" } }
    ] }
  }
  system_account: SYS
`;

async function isLoggedInAs(page: Page, who: string): Promise<void> {
  await page.locator(".user", { hasText: who }).waitFor();
  await page.getByRole("button", { name: "Log out" }).click();
  await page.getByRole("link", { name: "Log in" }).waitFor();
}

async function checkAccounts(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({ config: `${http}\n${accounts}` });
  const page = await checks.open(server.monitorUrl, 1280, refusals);
  await checks.check("a user and a password log in, wrong ones are refused", async () => {
    await tryLogin(page, "user", { user: "app", password: "wrong" });
    await page.getByRole("alert").getByText("Authorization Violation").waitFor();
    await logIn(page, "user", { user: "app", password: "secret" });
    await isLoggedInAs(page, "app in APP");
  });
  await checks.check("an nkey logs in, and text without one is refused", async () => {
    await tryLogin(page, "key", { key: "nothing" });
    await page.getByRole("alert").getByText("No user nkey found").waitFor();
    await logIn(page, "key", { key: new TextDecoder().decode(key.getSeed()) });
    await isLoggedInAs(page, "APP");
  });
  await checks.check("users of the system account disconnect clients, if they may", async () => {
    const client = await connect({
      servers: server.url,
      user: "app",
      pass: "secret",
      name: "to-be-closed",
      reconnect: false,
    });
    const closed = client.closed();
    for (const user of ["watcher", "admin"]) {
      await logIn(page, "user", { user, password: "secret" });
      await goTo(page, "#/");
      await page.getByRole("cell", { name: server.id.slice(0, 8) }).waitFor();
      await goTo(page, "#/connections");
      await page.getByRole("button", { name: "to-be-closed" }).click();
      await confirm(await openDialog(page, "Disconnect"), "Disconnect");
      if (user === "watcher") {
        await page.getByRole("alert").getByText("may not publish to $SYS.REQ.SERVER").waitFor();
        ensure(!client.isClosed(), "it was disconnected by a user without permission");
        await page.keyboard.press("Escape");
        await page.getByRole("button", { name: "Log out" }).click();
      }
    }
    await closed;
  });
  await page.close();
}

async function checkToken(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({ config: `${http}\nauthorization { token: s3cret }` });
  const page = await checks.open(server.monitorUrl, 1280, refusals);
  await checks.check("a token logs in, a wrong one is refused", async () => {
    await tryLogin(page, "token", { token: "wrong" });
    await page.getByRole("alert").getByText("Authorization Violation").waitFor();
    await logIn(page, "token", { token: "s3cret" });
    await isLoggedInAs(page, "$G");
  });
  await page.close();
}

async function checkCredentials(checks: BrowserChecks): Promise<void> {
  const operator = new TestOperator();
  const account = operator.account("A");
  const config = `${http}\n${operator.config({ [account.id]: account.token() })}`;
  await using server = await createServer({ config });
  const page = await checks.open(server.monitorUrl, 1280, refusals);
  await checks.check("credentials files log in, as a user and as one of the system", async () => {
    for (const owner of [account, operator.system]) {
      await goTo(page, "#/login");
      await page.locator(".login select").selectOption("key");
      await page.locator(".login [type=file]").setInputFiles({
        name: "user.creds",
        mimeType: "text/plain",
        buffer: Buffer.from(owner.credentials()),
      });
      const text = page.locator(".login textarea");
      await waitUntil("the file's text", async () => (await text.inputValue()) !== "");
      await page.locator(".login [type=submit]").click();
      await page.getByRole("button", { name: "Log out" }).waitFor();
      await goTo(page, "#/");
      await page.getByText("Messages in").waitFor();
      await isLoggedInAs(page, owner.id);
    }
  });
  await page.close();
}

export async function checkLogins(checks: BrowserChecks): Promise<void> {
  await checkAccounts(checks);
  await checkToken(checks);
  await checkCredentials(checks);
}
