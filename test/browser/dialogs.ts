// Checks that a confirmation dialog describes what its action does with the stream's current
// configuration, and that it marks an action that destroys data.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import type { Page } from "playwright-core";
import { waitUntil } from "../support/wait-until.ts";
import { expand } from "./actions.ts";
import { confirm, ensure, goTo, openDialog } from "./browser-checks.ts";
import { openKey } from "./buckets.ts";
import type { Workplace } from "./workplace.ts";

/** Confirms the action, and returns its description, followed by " [red]" if it is marked. */
async function perform(
  page: Page,
  title: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<string> {
  const dialog = await openDialog(page, title, fields);
  const text = String(await dialog.locator("p").first().textContent());
  const isMarked = (await dialog.locator(".destructive[type=submit]").count()) === 1;
  await confirm(dialog, title);
  await dialog.waitFor({ state: "detached" });
  return isMarked ? `${text} [red]` : text;
}

function ensureMatch(text: string, expected: RegExp): void {
  ensure(expected.test(text), `the dialog says "${text}"`);
}

async function checkKeys(place: Workplace): Promise<void> {
  const { account, connection, page, replicas } = place;
  for (const [history, put, deletion, left] of [
    [1, /permanently lost\. \[red\]$/, /permanently lost\. \[red\]$/, "DEL"],
    [2, /last 2 revisions.*deleted\.$/, /last 2 revisions.*\[red\]$/, "second,DEL"],
  ] as const) {
    const bucket = await new Kvm(connection).create(`history${history}`, { history, replicas });
    await bucket.put("theme", "first");
    await openKey(page, `history${history}`, "theme", account);
    ensureMatch(await perform(page, "Put a key", { key: "theme", value: "second" }), put);
    await page.locator("summary", { hasText: "revision 2" }).waitFor();
    ensureMatch(await perform(page, "Delete key"), deletion);
    const entries = await Array.fromAsync(await bucket.history({ key: "theme" }));
    const found = entries.map((entry) => entry.string() || entry.operation).join();
    ensure(found === left, `the history is ${found}`);
  }
  ensureMatch(await perform(page, "Delete bucket"), /bucket history2 with all its keys.*\[red\]$/);
  await page.getByRole("heading", { name: "Key-value buckets" }).waitFor();
}

async function checkRetention(place: Workplace): Promise<void> {
  const { account, connection, manager, page, replicas } = place;
  for (const [retention, expected, left] of [
    ["limits", /delivery state\. \[red\]$/, 1],
    ["workqueue", /delivery state\. \[red\]$/, 1],
    ["interest", /also deletes the messages/, 0],
  ] as const) {
    await manager.streams.add({ name: retention, retention, num_replicas: replicas });
    await manager.consumers.add(retention, { durable_name: "one", ack_policy: "explicit" });
    await jetstream(connection).publish(retention, "waiting");
    await goTo(page, `#/stream/${account}/${retention}/one`);
    ensureMatch(await perform(page, "Delete consumer"), expected);
    await waitUntil(
      `${left} messages in ${retention}`,
      async () => (await manager.streams.info(retention)).state.messages === left,
    );
  }
}

async function checkLimits(place: Workplace): Promise<void> {
  const { account, manager, page, replicas } = place;
  await manager.streams.add({
    name: "LATEST",
    max_msgs_per_subject: 1,
    deny_purge: true,
    num_replicas: replicas,
  });
  await goTo(page, `#/stream/${account}/LATEST`);
  ensureMatch(await perform(page, "Publish a message"), /permanently deleted\. \[red\]$/);
  await expand("LATEST")(page);
  ensureMatch(await perform(page, "Republish"), /may include the original\. \[red\]$/);
  const { state } = await manager.streams.info("LATEST");
  ensure(state.first_seq === 2, "the original was kept");
  ensure((await page.getByRole("button", { name: "Purge…" }).count()) === 0, "Purge is offered");
}

export async function checkDialogs(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["the dialogs of a key say what its history keeps", checkKeys],
    ["the dialog that deletes a consumer says whether messages are deleted", checkRetention],
    ["the dialogs that publish say when a limit deletes messages", checkLimits],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
