// Checks searches in a large stream and a large bucket, mirrored buckets, and lists of subjects in
// forms.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  panelOf,
} from "./browser-checks.ts";
import { waitMillis } from "./test-cluster.ts";

const manyKeys = 120_000;

async function fill(connection: NatsConnection): Promise<void> {
  const client = jetstream(connection, { timeout: waitMillis });
  const manager = await jetstreamManager(connection);
  await new Kvm(connection).create("big", { storage: "memory" });
  for (let key = 1; key <= manyKeys; key++) {
    const subject = `$KV.big.user.${String(key).padStart(6, "0")}`;
    if (key % 5000 === 0) {
      await client.publish(subject, `value ${key}`);
    } else {
      connection.publish(subject, `value ${key}`);
    }
  }
  await (await new Kvm(connection).create("settings")).put("theme", "dark");
  await (await new Objm(connection).create("files")).putBlob(
    { name: "report.txt" },
    Buffer.from("text"),
  );
  await manager.streams.add({ name: "KV_m", mirror: { name: "KV_settings" } });
  await manager.streams.add({ name: "OBJ_m", mirror: { name: "OBJ_files" } });
  await manager.streams.add({ name: "LOG", subjects: ["log.*"] });
  for (let line = 1; line <= 60; line++) {
    const region = headers();
    region.set("Region", line % 10 === 0 ? "Europe" : "Asia");
    await client.publish(line % 20 === 0 ? "log.error" : "log.info", `Line ${line}.`, {
      headers: region,
    });
  }
}

export async function search(page: Page, fields: Readonly<Record<string, string>>): Promise<void> {
  for (const [name, value] of Object.entries({ subject: "", header: "", text: "", ...fields })) {
    await panelOf(page, "Messages").locator(`[name=${name}]`).fill(value);
  }
  await page.getByRole("button", { name: "Search", exact: true }).click();
}

export async function ensureFound(page: Page, status: string, sequences: string): Promise<void> {
  await page.getByText(status).waitFor();
  const found = await panelOf(page, "Messages").locator("summary b").allTextContents();
  ensure(found.join() === sequences, `found ${found}, not ${sequences}`);
}

async function checkFilters(checks: BrowserChecks, page: Page): Promise<void> {
  await goTo(page, "#/stream/$G/LOG");
  await search(page, { text: "line 7." });
  await ensureFound(page, "60 messages searched, 1 found", "7");
  await search(page, { subject: "log.info", header: "region: europe" });
  await ensureFound(page, "57 messages searched, 3 found", "50,30,10");
  await search(page, { header: "Region: Asia" });
  await page.getByText("23 messages searched, 20 found").waitFor();
  await page.getByRole("button", { name: "Older" }).click();
  await page.locator("summary b", { hasText: /^37$/ }).waitFor();
  await page.locator("[name=start]").selectOption("time");
  await search(page, { at: "2020-01-01T00:00", until: "2020-01-02T00:00", text: "line" });
  await ensureFound(page, "0 messages searched", "");
  await search(page, { until: "2120-01-01T00:00", subject: "log.error", text: "line" });
  await ensureFound(page, "3 messages searched", "20,40,60");
  await checks.screenshot(page, "search");
}

/**
 * Makes the stream seem endless to a search for the text "absent", each step of which covers this
 * many messages.
 */
async function prolongSearches(page: Page, searched: number): Promise<AsyncDisposable> {
  const json = { messages: [], hasReachedLimit: true, searched, lastSearched: manyKeys + 1 };
  await page.route("**/dashboard/messages", (route) =>
    route.request().postDataJSON().text === "absent" ? route.fulfill({ json }) : route.continue(),
  );
  return { [Symbol.asyncDispose]: () => page.unrouteAll({ behavior: "wait" }) };
}

async function checkCancelling(checks: BrowserChecks, page: Page): Promise<void> {
  await using _ = await prolongSearches(page, 2);
  await goTo(page, "#/stream/$G/KV_big?tab=messages");
  await search(page, { text: "absent" });
  await page.getByText(/Searching: [1-9]/).waitFor();
  await page.getByRole("button", { name: "Cancel search" }).click();
  await page.getByText(/Stopped: [\d,]+ messages searched, 0 found/).waitFor();
  await checks.screenshot(page, "search-cancelled");
  await page.getByRole("button", { name: "Continue search" }).click();
  await page.getByText(/Searching: [1-9]/).waitFor();
  await search(page, { text: "value" });
  await page.getByText("20 messages searched, 20 found").waitFor();
}

async function checkBound(page: Page): Promise<void> {
  await goTo(page, "#/stream/$G/KV_big?tab=messages");
  {
    await using _ = await prolongSearches(page, 1_000_000);
    await search(page, { text: "absent" });
    await page.getByText(/Stopped: 5,000,000 messages searched/).waitFor();
  }
  await page.getByRole("button", { name: "Continue search" }).click();
  await page.getByText(/^5,120,000 messages searched, 0 found/).waitFor({ timeout: waitMillis });
}

async function checkLargeBucket(checks: BrowserChecks, page: Page): Promise<void> {
  await goTo(page, "#/stream/$G/KV_big");
  const keys = panelOf(page, "Keys");
  await keys.getByText(`1–50 of ${manyKeys}`).waitFor();
  await keys.getByRole("button", { name: "Next" }).click();
  await keys.getByText("user.000051").waitFor();
  for (const [text, shown] of [
    ["user.119999", "value 119999"],
    ["11000", "user.110009"],
    ["a b", "No matching keys."],
    ["120000", "value 120000"],
  ] as const) {
    await keys.getByLabel("Key contains").fill(text);
    await page.keyboard.press("Enter");
    await keys.getByText(shown).waitFor();
  }
  await checks.screenshot(page, "large-bucket");
}

async function checkMirrors(checks: BrowserChecks, page: Page): Promise<void> {
  for (const [stream, title, name] of [
    ["KV_m", "Keys", "theme"],
    ["OBJ_m", "Objects", "report.txt"],
  ] as const) {
    await goTo(page, `#/stream/$G/${stream}`);
    const panel = panelOf(page, title);
    await panel.getByText(name, { exact: true }).waitFor();
    await panel.getByText("A mirror is read-only.").waitFor();
    const titles = await page.locator(".panel > h2").allTextContents();
    ensure(titles[1]?.startsWith(title) === true, `the panels are ${titles}`);
    await checks.screenshot(page, `mirror-${stream}`);
  }
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Download" }).click(),
  ]);
  ensure((await Bun.file(await download.path()).text()) === "text", "the content differs");
  await goTo(page, "#/stream/$G/OBJ_files");
  await page.getByRole("button", { name: "Delete object…" }).waitFor();
  await checks.screenshot(page, "object-buttons");
}

async function checkSubjectLists(page: Page, connection: NatsConnection): Promise<void> {
  const manager = await jetstreamManager(connection);
  const submit = async (title: string, fields: Readonly<Record<string, string>>): Promise<void> => {
    const dialog = await openDialog(page, title, fields);
    await confirm(dialog, title);
    await dialog.waitFor({ state: "detached" });
  };
  await goTo(page, "#/streams");
  await submit("Create stream", { name: "LIST", subjects: 'returns.>, refunds.*,a b ,"c,d",' });
  await page.getByText('returns.>, refunds.*, a, b, "c,d"').waitFor();
  await submit("Edit stream", { description: "edited" });
  await page.getByRole("link", { name: "Consumers" }).click();
  await submit("Create consumer", { durable_name: "two", filter_subjects: "returns.>, a" });
  const { subjects } = (await manager.streams.info("LIST")).config;
  const { filter_subjects: filters } = (await manager.consumers.info("LIST", "two")).config;
  ensure(subjects.join(" ") === "returns.> refunds.* a b c,d", `the subjects are ${subjects}`);
  ensure(filters?.join(" ") === "returns.> a", `the filters are ${filters}`);
  const purge = await openDialog(page, "Purge", { filter: "returns.>,a" });
  await purge.locator("[name=filter]:invalid").waitFor();
  for (const invalid of ["a..b", "a.", ".a", "a.>.b"]) {
    await purge.locator("[name=filter]").fill(invalid);
    await purge.locator("[name=filter]:invalid").waitFor();
  }
  await purge.locator("[name=filter]").fill("returns.>");
  await purge.locator("[name=filter]:valid").waitFor();
}

export async function checkSearching(checks: BrowserChecks): Promise<void> {
  await using server = await createServer({ config: 'http: "127.0.0.1:-1"', jetStream: true });
  const connection = await connect({ servers: server.url, reconnect: false });
  await fill(connection);
  for (const width of [1280, 390]) {
    await using page = await checks.open(server.monitorUrl, width);
    await logIn(page, "none", {});
    for (const [name, check] of [
      ["a stream is searched by subject, time, header and text", checkFilters],
      ["a search is cancelled and continued", checkCancelling],
      ["keys are found in a large bucket", checkLargeBucket],
      ["mirrored keys and objects are listed first, under their own names", checkMirrors],
    ] as const) {
      await checks.check(`${name}, ${width} pixels wide`, () => check(checks, page));
    }
    if (width === 1280) {
      await checks.check("a long search pauses by itself", () => checkBound(page));
      await checks.check("lists of subjects are entered as they are displayed", () =>
        checkSubjectLists(page, connection),
      );
    }
  }
}
