// Checks that pages recover from failed reads, and that they say what is so while a second client
// changes their data.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import type { Page } from "playwright-core";
import { waitUntil } from "../support/wait-until.ts";
import { confirm, ensure, goTo, openDialog, outcome, panelOf } from "./browser-checks.ts";
import { search } from "./searching.ts";
import { fill } from "./second-client.ts";
import { waitMillis } from "./test-cluster.ts";
import type { Workplace } from "./workplace.ts";

function listed(page: Page, sequences: string): Promise<unknown> {
  const shown = page.locator(".messages summary b");
  const isShown = async (): Promise<boolean> =>
    (await shown.allTextContents()).join() === sequences;
  return waitUntil(`the messages ${sequences}`, isShown, waitMillis);
}

/** Opens a page while its user's reads fail, and waits for its content after they work again. */
async function ensureRecovers(page: Page, hash: string, content: string): Promise<void> {
  await page.route(/dashboard\/(?:request|messages)$/, (route) =>
    route.fulfill({ status: 502, body: "<html>Bad Gateway</html>" }),
  );
  try {
    await goTo(page, hash);
    await page.getByRole("alert").getByText("a proxy cannot reach the server").first().waitFor();
  } finally {
    await page.unrouteAll({ behavior: "wait" });
  }
  await page.locator("main").getByText(content, { exact: true }).first().waitFor();
  await page.getByRole("alert").waitFor({ state: "detached" });
}

async function checkRecovery({
  connection,
  manager,
  page,
  replicas,
  account,
}: Workplace): Promise<void> {
  await (await new Kvm(connection).create("again", { replicas })).put("theme", "dark");
  const files = await new Objm(connection).create("again", { replicas });
  await files.putBlob({ name: "report.txt" }, Buffer.from("text"));
  await manager.consumers.add("KV_again", { durable_name: "c", ack_policy: "explicit" });
  await ensureRecovers(page, `#/stream/${account}/KV_again`, "theme");
  await ensureRecovers(page, `#/stream/${account}/OBJ_again`, "report.txt");
  await ensureRecovers(page, `#/stream/${account}/KV_again?tab=messages`, "dark");
  await ensureRecovers(page, `#/stream/${account}/KV_again/c`, "dark");
}

async function checkMessages({
  connection,
  manager,
  page,
  replicas,
  account,
}: Workplace): Promise<void> {
  await manager.streams.add({ name: "NEWS", subjects: ["news.*"], num_replicas: replicas });
  await goTo(page, `#/stream/${account}/NEWS`);
  await page.getByText("No messages.").waitFor();
  for (const sequences of ["1", "2,1"]) {
    await confirm(
      await openDialog(page, "Publish a message", { subject: "news.a" }),
      "Publish a message",
    );
    await listed(page, sequences);
  }
  await search(page, { subject: "news.b" });
  await page.getByText("No messages.").waitFor();
  await fill(connection, "news.b", 1);
  await listed(page, "3");
  await fill(connection, "news.a", 5);
  await fill(connection, "news.b", 2);
  await page.getByRole("button", { name: "2 new: show the latest" }).waitFor();
  await listed(page, "3");

  await jetstream(connection).publish("news.c", "needle");
  await search(page, { text: "needle" });
  await page.getByText("11 messages searched, 1 found").waitFor();
  await search(page, {});
  await listed(page, "11,10,9,8,7,6,5,4,3,2,1");
  await manager.streams.purge("NEWS", { filter: "news.b" });
  await listed(page, "11,8,7,6,5,4,2,1");

  await fill(connection, "news.c", 12);
  await manager.consumers.add("NEWS", { durable_name: "c", ack_policy: "explicit" });
  await goTo(page, `#/stream/${account}/NEWS/c`);
  await listed(page, "1,2,4,5,6,7,8,11,12,13");
  await manager.streams.purge("NEWS", { filter: "news.a" });
  await listed(page, "11,12,13,14,15,16,17,18,19,20");
}

async function checkLastPage({ connection, manager, page, account }: Workplace): Promise<void> {
  await manager.streams.add({ name: "PAGED" });
  await manager.consumers.add("PAGED", { durable_name: "only", ack_policy: "explicit" });
  for (const [hash, row] of [
    [`#/connections?offset=50`, String(connection.info?.client_id)],
    ["#/streams?search=PAGED&offset=100", "PAGED"],
    ["#/accounts?offset=50", "show"],
    [`#/stream/${account}/PAGED?offset=50`, "only"],
  ] as const) {
    await goTo(page, hash);
    await page.waitForURL(({ hash: shown }) => !shown.includes("offset"));
    await page.getByRole("row", { name: row }).first().waitFor();
    ensure((await page.locator(".pager").count()) === 0, `${hash} has a pager`);
  }
}

async function checkResults({ manager, page, replicas, account }: Workplace): Promise<void> {
  await manager.streams.add({ name: "TOLD", num_replicas: replicas });
  const backoff = [5e9, 60e9];
  await manager.consumers.add("TOLD", { durable_name: "c", ack_policy: "explicit", backoff });
  await goTo(page, `#/stream/${account}/TOLD/c`);
  let dialog = await openDialog(page, "Edit consumer", { ack_wait: "10s" });
  await confirm(dialog, "Edit consumer");
  await dialog.locator(".field").getByText("first delay of backoff").waitFor();
  await dialog.locator("[name=ack_wait]").fill("5s");
  await dialog.locator("[name=backoff]").fill("2s, 1m");
  await confirm(dialog, "Edit consumer");
  await outcome(page, 'The server set "Ack wait" to 2s instead of 5s.');

  dialog = await openDialog(page, "Pause", { minutes: "999999999999999" });
  await dialog.locator("[name=minutes]:invalid").waitFor();
  await dialog.locator("[name=minutes]").fill("5");
  await confirm(dialog, "Pause");
  await outcome(page, /Paused c until \d/);
  await page
    .locator("main")
    .getByText(/paused until \d/)
    .waitFor();
}

async function checkLongText({ connection, page, replicas, account }: Workplace): Promise<void> {
  const text = `x${"日本語".repeat(30_000)}`;
  const shown = page.locator(".messages pre", { hasText: /^x[日本語]+$/ });
  await (await new Kvm(connection).create("long", { replicas })).put("story", text);
  await goTo(page, `#/stream/${account}/KV_long`);
  await page.locator(".messages summary").click();
  await shown.waitFor();
  await goTo(page, "#/live");
  await panelOf(page, "Subscribe").locator("[name=subject]").fill("_INBOX.story");
  await page.keyboard.press("Enter");
  await page.getByText("subscribed, 0 received").waitFor();
  connection.publish("_INBOX.story", text);
  await page.locator(".messages summary").click();
  await shown.waitFor();
}

async function checkObjectName({ connection, page, replicas, account }: Workplace): Promise<void> {
  const name = "größe.txt";
  const store = await new Objm(connection).create("names", { replicas });
  const upload = async (text: string, result: string): Promise<void> => {
    const dialog = await openDialog(page, "Upload");
    const file = { name, mimeType: "text/plain", buffer: Buffer.from(text) };
    await dialog.locator("[name=file]").setInputFiles(file);
    await confirm(dialog, "Upload");
    await outcome(page, result);
  };
  await goTo(page, `#/stream/${account}/OBJ_names`);
  await upload("first", `Stored the object ${name}.`);
  // nats.js does not find that object, and stores a second one.
  await store.putBlob({ name }, Buffer.from("old"));
  await upload("second", "Deleted a second object of that name.");
  await page.getByRole("row", { name: `${name} 6 B` }).waitFor();
  await page.getByRole("row", { name: `${name} 3 B` }).waitFor({ state: "detached" });
  await confirm(await openDialog(page, "Delete object"), "Delete object");
  await page.getByText("No objects.").waitFor();

  await store.putBlob({ name }, Buffer.from("old"));
  await upload("new", `Replaced the object ${name}.`);
  ensure((await store.list()).length === 1, "there are two objects");
  ensure(Buffer.from((await store.getBlob(name)) ?? []).toString() === "new", "it is the old one");
}

async function checkOverview({ checks, page }: Workplace): Promise<void> {
  await goTo(page, "#/");
  await page.getByRole("heading", { name: "Your account on this server" }).waitFor();
  await page.locator(".metric", { hasText: "Messages in" }).waitFor();
  await page.getByRole("region", { name: "Servers" }).waitFor();
  const text = await page.locator("main").innerText();
  ensure(!/Memory|CPU|Stored|Last hour/.test(text), "it shows the totals of the server");
  await checks.screenshotBothWidths(page, "account-overview");
}

export async function checkTruePages(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["lists load again after a failed read", checkRecovery],
    ["the list of messages follows publishes, searches and purges", checkMessages],
    ["a list returns from beyond its end", checkLastPage],
    ["a result says what the server has stored", checkResults],
    ["a preview that ends inside a character is text", checkLongText],
    ["an upload replaces an object that nats.js has named", checkObjectName],
    ["the overview of an account's user has that account's totals", checkOverview],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
