// Checks that subjects are validated where they are typed, that filters follow typing, and that
// lists sort in both directions and show exact counts.

import { Kvm } from "@nats-io/kv";
import type { Locator, Page } from "playwright-core";
import { confirm, ensure, goTo, openDialog, panelOf } from "./browser-checks.ts";
import { fill } from "./second-client.ts";
import type { Workplace } from "./workplace.ts";

const invalidPatterns = [
  ["orders..x", "two dots in a row"],
  ["a b", "cannot contain spaces"],
  ["orders.", "end with a dot"],
  ["a.>.b", /last token|wildcard/],
] as const;

/** Each invalid subject has an error at its input, and Enter sends nothing. */
async function ensureChecked(form: Locator, name: string, isLiteral: boolean): Promise<void> {
  const input = form.locator(`[name=${name}]`);
  const wildcards = isLiteral ? ([["orders.*", "cannot be sent to a wildcard"]] as const) : [];
  for (const [subject, error] of [...invalidPatterns, ...wildcards]) {
    await input.fill(subject);
    await input.press("Enter");
    await form.locator(".field").getByRole("alert").getByText(error).waitFor();
  }
  await input.fill(isLiteral ? "orders.a*" : "orders.*.>");
  await form.locator(".field").getByRole("alert").waitFor({ state: "detached" });
}

async function checkSubjects({ checks, connection, manager, page, replicas, account }: Workplace) {
  await manager.streams.add({ name: "TYPED", subjects: ["orders.>"], num_replicas: replicas });
  await fill(connection, "orders.new", 1);
  await goTo(page, `#/stream/${account}/TYPED`);
  await page.locator(".messages summary").click();
  for (const [title, name, isLiteral] of [
    ["Publish a message", "subject", true],
    ["Republish", "subject", true],
    ["Purge", "filter", false],
  ] as const) {
    const dialog = await openDialog(page, title);
    await ensureChecked(dialog, name, isLiteral);
    await confirm(dialog, "Cancel");
  }
  const dialog = await openDialog(page, "Edit stream", { subjects: "orders.>, a..b" });
  await confirm(dialog, "Edit stream");
  await dialog.locator(".field").getByText('"a..b" is invalid').waitFor();
  await confirm(dialog, "Cancel");
  await ensureChecked(panelOf(page, "Messages"), "subject", false);
  await ensureChecked(panelOf(page, "Subjects"), "matching", false);
  await goTo(page, "#/live");
  await ensureChecked(panelOf(page, "Send"), "subject", true);
  await ensureChecked(panelOf(page, "Subscribe"), "subject", false);
  for (const input of await page.locator("[name=subject]").all()) {
    await input.fill("orders..x");
  }
  await page.getByText("two dots in a row").nth(1).waitFor();
  await checks.screenshotBothWidths(page, "invalid-subjects");
  ensure((await manager.streams.info("TYPED")).state.last_seq === 1, "a message was stored");
}

async function checkErrors({ connection, manager, page, account }: Workplace): Promise<void> {
  await manager.streams.add({ name: "PLAIN" });
  await fill(connection, "PLAIN", 1);
  await goTo(page, `#/stream/${account}/PLAIN`);
  await page.locator(".messages summary").click();
  for (const title of ["Publish a message", "Republish"]) {
    const dialog = await openDialog(page, title, { subject: "elsewhere" });
    await confirm(dialog, title);
    await dialog.getByText("No stream stores elsewhere").waitFor();
    await confirm(dialog, "Cancel");
  }
  await goTo(page, "#/live");
  await panelOf(page, "Send").locator("[name=subject]").fill("elsewhere");
  await page.keyboard.press("Enter");
  await page.getByText("No client is subscribed to elsewhere").waitFor();
}

async function checkTyping({ connection, page, replicas, account }: Workplace): Promise<void> {
  const bucket = await new Kvm(connection).create("typed", { replicas });
  await bucket.put("apple", "red");
  await bucket.put("plum", "blue");
  await goTo(page, `#/stream/${account}/KV_typed`);
  const rows = page.locator(".messages li");
  const narrow = async (label: string, text: string): Promise<void> => {
    await rows.nth(1).waitFor();
    await page.getByLabel(label).pressSequentially(text);
    await rows.filter({ hasText: "apple" }).waitFor({ state: "detached" });
    await rows.filter({ hasText: "plum" }).waitFor();
  };
  await narrow("Key contains", "plu");
  await goTo(page, `#/stream/${account}/KV_typed?tab=messages`);
  await narrow("Payload contains", "blu");
  await page.getByLabel("Matching").pressSequentially("*.*.apple");
  await page.getByRole("row", { name: "$KV.typed.apple 1" }).waitFor();
}

/** Clicks the column's title, and waits until this row is the first. */
async function sortBy(page: Page, title: string, order: string, first: string): Promise<void> {
  await page.locator("th").getByRole("button", { name: title }).first().click();
  await page.locator(`[aria-sort=${order}]`, { hasText: title }).first().waitFor();
  await page.getByRole("row").nth(1).filter({ hasText: first }).waitFor();
}

async function checkColumns({ connection, manager, page }: Workplace): Promise<void> {
  for (const name of ["a", "b", "c"]) {
    await manager.streams.add({ name: `KV_sorted-${name}`, subjects: [name], storage: "memory" });
  }
  for (let left = 100_123; left > 0; left--) {
    connection.publish("b");
  }
  await fill(connection, "b", 1);
  await fill(connection, "a", 2);
  await fill(connection, "c", 1);
  for (const [list, name, messages] of [
    ["streams", "Stream", "Messages"],
    ["buckets", "Name", "Revisions"],
  ] as const) {
    await goTo(page, `#/${list}?search=sorted`);
    await sortBy(page, name, "descending", "sorted-c");
    await sortBy(page, messages, "descending", "sorted-b");
    await sortBy(page, messages, "ascending", "sorted-c");
    await sortBy(page, name, "ascending", "sorted-a");
    await page.getByRole("button", { name: "100.1K" }).click();
    await page.getByRole("cell", { name: "100,124" }).waitFor();
  }
  await goTo(page, "#/connections");
  const busiest = page.getByRole("button", { name: /^100\.\dK$/ });
  await page.getByRole("button", { name: "In", exact: true }).click();
  await page.getByRole("row").nth(1).filter({ has: busiest }).waitFor();
  await page.getByRole("button", { name: "In ▾" }).click();
  await page.getByRole("row").last().filter({ has: busiest }).waitFor();
}

export async function checkTypedInput(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["every input of a subject checks it", checkSubjects],
    ["a message without a recipient says so", checkErrors],
    ["the filters of keys, messages and subjects follow typing", checkTyping],
    ["columns sort in both directions, and a count shows its exact value", checkColumns],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
