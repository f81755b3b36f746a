// Checks what the dashboard shows through a restart of the development server, and while a cluster
// has no quorum.

import { Kvm } from "@nats-io/kv";
import { createDevelopmentServer } from "../../src/embedded/development-server.ts";
import { freePort } from "../support/held-ports.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  panelOf,
  tryLogin,
} from "./browser-checks.ts";
import { retried, startCluster, waitMillis } from "./test-cluster.ts";

const failures = /status of|ERR_/;

async function checkDevelopmentRestart(checks: BrowserChecks): Promise<void> {
  const httpPort = freePort();
  await using servers = new AsyncDisposableStack();
  const start = async () => {
    const options = { httpPort, httpGatewayPort: 0 };
    const started = await createDevelopmentServer(options, { websocket: 0, mqtt: null });
    return servers.use(started.embedded);
  };
  const first = await start();
  await using page = await checks.open(first.monitorUrl, 1280, failures);
  await goTo(page, "#/live");
  const [send, watch] = [panelOf(page, "Send"), panelOf(page, "Subscribe")];
  await watch.locator("[name=subject]").fill("news");
  await page.keyboard.press("Enter");
  await send.locator("[name=subject]").fill("news");
  await send.locator("[name=text]").fill("typed before");
  await first[Symbol.asyncDispose]();
  await page.getByText("The server is not responding. Retrying").waitFor();
  await start();
  await page.getByRole("alert").first().waitFor({ state: "detached" });
  await send.getByRole("button", { name: "Publish" }).click();
  await watch.getByText("typed before").waitFor();

  await page.getByRole("button", { name: "Log out" }).click();
  await page.reload();
  await page.waitForResponse(/dashboard\/cluster/);
  await page.waitForResponse(/dashboard\/cluster/);
  ensure(await page.locator("a.user").isVisible(), "the page has logged in again");
}

async function checkWithoutQuorum(checks: BrowserChecks): Promise<void> {
  await using cluster = await startCluster();
  const bucket = await retried("a bucket", () =>
    new Kvm(cluster.connection).create("settings", { replicas: 3 }),
  );
  await retried("a key", () => bucket.put("theme", "dark"));
  await using page = await checks.open(cluster.url, 1280, failures);
  page.setDefaultTimeout(waitMillis);
  await tryLogin(page, "user", { user: "app", password: "wrong" });
  await page.getByText("The user name or the password is wrong").waitFor();
  await logIn(page, "user", { user: "app", password: "secret" });
  const signal = (name: "SIGSTOP" | "SIGCONT"): void => {
    cluster.mesh.at(1).signal(name);
    cluster.mesh.at(2).signal(name);
  };
  signal("SIGSTOP");
  try {
    await goTo(page, "#/");
    await panelOf(page, "Health")
      .getByText(/quorum/)
      .first()
      .waitFor();
    await checks.screenshot(page, "account-without-quorum");
    await goTo(page, "#/stream/APP/KV_settings");
    await panelOf(page, "Keys")
      .getByText(/no leader.*quorum/)
      .waitFor();
    const dialog = await openDialog(page, "Put a key", { key: "late" });
    await confirm(dialog, "Put a key");
    await dialog.getByText(/no leader.*quorum/).waitFor();
    await checks.screenshot(page, "bucket-without-quorum");
    await confirm(dialog, "Cancel");
  } finally {
    signal("SIGCONT");
  }
  await panelOf(page, "Keys").getByText("theme").waitFor();
}

export async function checkRecovery(checks: BrowserChecks): Promise<void> {
  await checks.check("the development dashboard keeps its state through a restart", () =>
    checkDevelopmentRestart(checks),
  );
  await checks.check("a missing quorum is explained, and the keys return with it", () =>
    checkWithoutQuorum(checks),
  );
}
