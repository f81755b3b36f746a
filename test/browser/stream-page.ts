// Checks the tabs of a stream's page, the links that open them, and the texts of its summary.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import type { Page } from "playwright-core";
import { confirm, ensure, goTo, openDetails, openDialog, panelOf } from "./browser-checks.ts";
import type { Workplace } from "./workplace.ts";

const jobs = "#/stream/APP/JOBS";

function openTab(page: Page, title: string): Promise<void> {
  return page.locator(".tabs a", { hasText: title }).click();
}

async function ensureTab(page: Page, title: string, panel = title): Promise<void> {
  await page.locator(".tabs [aria-current]", { hasText: title }).waitFor();
  await page.locator(".tabs + .panel > h2", { hasText: panel }).waitFor();
}

async function checkTabs({ checks, connection, manager, page }: Workplace): Promise<void> {
  await manager.streams.add({ name: "JOBS", subjects: ["jobs.*"], retention: "workqueue" });
  await manager.consumers.add("JOBS", { durable_name: "workers", ack_policy: "explicit" });
  await jetstream(connection).publish("jobs.mail", '{"to":"ada"}');
  await jetstream(connection).publish("jobs.print", '{"pages":2}');
  await goTo(page, jobs);
  await ensureTab(page, "Consumers");
  await openTab(page, "Messages");
  await page.getByText('{"pages":2}').waitFor();
  await checks.screenshotBothWidths(page, "tab-messages");
  for (const [title, panel, text] of [
    ["Consumers", "Consumers", "workers"],
    ["Graphs", "Rate and lag", "Messages per second"],
    ["Configuration", "Configuration", '"retention": "workqueue"'],
  ] as const) {
    await openTab(page, title);
    await page.reload();
    await ensureTab(page, title, panel);
    await panelOf(page, panel).getByText(text).waitFor();
    await checks.screenshotBothWidths(page, `tab-${title.toLowerCase()}`);
  }
  await page.goBack();
  await ensureTab(page, "Graphs", "Rate and lag");
}

async function checkLinks({ checks, connection, page }: Workplace): Promise<void> {
  const bucket = await new Kvm(connection).create("tabs");
  await bucket.put("theme", "dark");
  await goTo(page, "#/stream/APP/KV_tabs");
  await ensureTab(page, "Keys");
  await page.getByText("dark").waitFor();
  await checks.screenshotBothWidths(page, "tab-keys");
  await goTo(page, "#/stream/APP/KV_tabs?offset=50");
  await ensureTab(page, "Consumers");
  await goTo(page, "#/stream/APP/KV_tabs?text=dark");
  await ensureTab(page, "Messages");
  await openTab(page, "Configuration");
  await ensureTab(page, "Configuration");
  await openTab(page, "Messages");
  await page.getByText("1 message searched, 1 found").waitFor();
  await goTo(page, "#/stream/APP/KV_tabs?text=dark");
  await page.getByLabel("Payload contains").fill("");
  await page.keyboard.press("Enter");
  await page.waitForURL(/KV_tabs\?tab=messages$/);
  await ensureTab(page, "Messages");
  await bucket.destroy();
}

async function checkTexts({ manager, page }: Workplace): Promise<void> {
  await goTo(page, `${jobs}/workers`);
  const dialog = await openDialog(page, "Edit consumer");
  await dialog.getByText("Its delivery state is kept").waitFor();
  ensure((await dialog.locator(".destructive").count()) === 0, "the edit is marked destructive");
  await confirm(dialog, "Cancel");
  await goTo(page, jobs);
  const summary = panelOf(page, "Stream JOBS");
  await summary.getByText(/Messages2 on 2 subjectsSize\d+ BSequences1 to 2/).waitFor();
  await manager.streams.purge("JOBS");
  await summary.getByText(/MessagesnoneSize0 BSequencesnext is 3/).waitFor();
  await manager.streams.delete("JOBS");
}

async function checkRemovedGuarantees({ manager, page }: Workplace): Promise<void> {
  const key = "midge.dead_letter.subject";
  const metadata = { "midge.reads": "linearizable" };
  await manager.streams.add({ name: "SAFE", subjects: ["safe.*"], metadata });
  await manager.consumers.add("SAFE", {
    durable_name: "workers",
    ack_policy: "explicit",
    filter_subject: "safe.job",
    metadata: { [key]: "safe.dead" },
  });
  await goTo(page, "#/stream/APP/SAFE/workers");
  const consumerDialog = await openDialog(page, "Edit consumer", { [key]: "" });
  await confirm(consumerDialog, "Edit consumer");
  await consumerDialog.waitFor({ state: "hidden" });
  const consumer = await manager.consumers.info("SAFE", "workers");
  ensure(!consumer.config.metadata?.[key], "the consumer still has its dead letter subject");
  await goTo(page, "#/stream/APP/SAFE");
  const dialog = await openDialog(page, "Edit stream");
  await dialog.getByText("Other settings").click();
  const json = dialog.locator("[name=other]");
  await json.fill(JSON.stringify({ ...JSON.parse(await json.inputValue()), metadata: {} }));
  await confirm(dialog, "Edit stream");
  await dialog.waitFor({ state: "hidden" });
  const { config } = await manager.streams.info("SAFE");
  ensure(!config.metadata?.["midge.reads"], "the stream still has linearizable reads");
  await manager.streams.delete("SAFE");
}

async function checkBusyQueue({ checks, connection, manager, page }: Workplace): Promise<void> {
  await manager.streams.add({ name: "BUSY", subjects: ["busy"], retention: "workqueue" });
  await manager.consumers.add("BUSY", { durable_name: "workers", ack_policy: "explicit" });
  await goTo(page, "#/stream/APP/BUSY?tab=messages");
  await page.getByText("Jobs leave a work queue when they are acknowledged").waitFor();
  await jetstream(connection).publish("busy");
  await (await (await jetstream(connection).consumers.get("BUSY", "workers")).next())?.ackAck();
  await page.getByRole("button", { name: "Show the latest", exact: true }).waitFor();
  await checks.screenshotBothWidths(page, "empty-queue");
  await manager.streams.delete("BUSY");
}

async function checkMissed({ checks, connection, manager, page }: Workplace): Promise<void> {
  await manager.streams.add({ name: "FULL", subjects: ["full.*"], max_msgs: 10 });
  await manager.consumers.add("FULL", { durable_name: "billing", ack_policy: "explicit" });
  await manager.consumers.add("FULL", { durable_name: "audit", filter_subject: "full.audit" });
  for (let left = 1244; left > 0; left--) {
    connection.publish("full.order");
  }
  await goTo(page, "#/stream/APP/FULL?tab=consumers");
  await page.getByRole("row", { name: /billing 1,234\smissed/ }).waitFor();
  await checks.screenshotBothWidths(page, "missed-row");
  await page.getByRole("link", { name: "billing" }).click();
  await page.getByText("1,234, removed by the stream's limits").waitFor();
  await checks.screenshotBothWidths(page, "missed-consumer");
  await goTo(page, "#/stream/APP/FULL?tab=consumers");
  await page.getByRole("link", { name: "audit" }).click();
  await page.getByText("none since the last restart or change of leader").waitFor();
  await goTo(page, "#/");
  await page.getByText("missed 1234 messages in the last hour").waitFor();
  await page.getByText("may soon miss messages").waitFor();
  await checks.screenshotBothWidths(page, "missed-health");
  await manager.streams.delete("FULL");
}

async function checkPhone({ checks, manager, page }: Workplace): Promise<void> {
  const subjects = Array.from({ length: 40 }, (_, at) => `warehouse.${at}.orders.>`);
  await manager.streams.add({ name: "WIDE", subjects });
  await page.setViewportSize({ width: 390, height: 560 });
  await goTo(page, "#/stream/APP/WIDE");
  await ensureTab(page, "Messages");
  const box = await page.locator(".tabs").boundingBox();
  ensure(box !== null && box.y + box.height <= 560, `the tabs begin at ${box?.y} pixels`);
  await openDetails(page);
  await page.getByRole("button", { name: "Purge…" }).waitFor();
  await checks.screenshotBothWidths(page, "stream-details");
  await manager.streams.delete("WIDE");
}

export async function checkStreamPage(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["a work queue opens on its consumers, and each tab has its own link", checkTabs],
    ["a link without a tab opens the one that its parameters belong to", checkLinks],
    ["a work queue's summary and its consumer's dialog read plainly", checkTexts],
    ["a guarantee that is deleted from a form is removed", checkRemovedGuarantees],
    ["an empty work queue says that acknowledged jobs leave", checkBusyQueue],
    ["missed messages appear in the consumer's row, on its page and as a problem", checkMissed],
    ["on a phone, a stream's tabs are on the first screen", checkPhone],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
