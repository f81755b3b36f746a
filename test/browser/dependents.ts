// Checks that a deletion names what depends on the stream, and that the dialogs of a protected
// stream explain what it refuses.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import type { Locator } from "playwright-core";
import { confirm, ensure, goTo, openDetails, openDialog, outcome } from "./browser-checks.ts";
import { addConsumer, ensureStored, says, showStream } from "./confirmations.ts";
import { fill } from "./second-client.ts";
import type { Workplace } from "./workplace.ts";

const metadata = { "midge.protected": "true" };

async function checkNames(place: Workplace): Promise<void> {
  const { account, checks, manager, page } = place;
  await showStream(place, "DEAD", 1);
  await manager.streams.add({ name: "JOBS" });
  await manager.streams.add({ name: "COPY", mirror: { name: "DEAD" } });
  await manager.streams.add({ name: "UNRELATED", mirror: { name: "JOBS" } });
  await addConsumer(place, "JOBS", { metadata: { "midge.dead_letter.subject": "DEAD.jobs" } });
  await using reader = await place.pageOf("reader");
  await goTo(reader, `#/stream/${account}/DEAD`);
  await openDetails(reader);
  await says(await openDialog(reader, "Delete stream"), "The stream COPY mirrors it");

  const dialog = await openDialog(page, "Delete stream");
  await says(dialog, "The consumer c of the stream JOBS sends its dead letters to it");
  await says(dialog, "The stream COPY mirrors it");
  ensure((await dialog.locator("li").count()) === 2, "it names more than depends on it");
  await manager.streams.add({ name: "ALL", sources: [{ name: "JOBS" }, { name: "DEAD" }] });
  await confirm(dialog, "Delete stream");
  await says(dialog, "New since this dialog opened: The stream ALL has it as a source");
  await checks.screenshotBothWidths(page, "dependents");
  await confirm(dialog, "Delete stream anyway");
  await outcome(page, "Deleted the stream DEAD with 1 message");
}

async function ensureRefused(dialog: Locator, request: string): Promise<void> {
  await says(dialog, `protected by midge.protected, and refuses ${request}`);
  ensure(await dialog.locator("[type=submit]").isDisabled(), "it can be confirmed");
}

async function checkProtectedStream(place: Workplace): Promise<void> {
  const { checks, manager, page } = place;
  await showStream(place, "AUDIT", 20);
  let dialog = await openDialog(page, "Delete stream");
  await manager.streams.update("AUDIT", { metadata });
  await ensureRefused(dialog, "its deletion");
  await page.locator("h2", { hasText: "protected" }).waitFor();
  await checks.screenshotBothWidths(page, "protected-deletion");
  await confirm(dialog, "Cancel");

  dialog = await openDialog(page, "Edit stream", { max_msgs: "15" });
  await confirm(dialog, "Edit stream");
  await says(
    dialog.locator(".field", { has: page.locator("[name=max_msgs]") }),
    "a lower max_msgs",
  );
  await checks.screenshotBothWidths(page, "protected-edit");
  await dialog.locator("[name=max_msgs]").fill("");
  await dialog.locator("[name=description]").fill("kept");
  await confirm(dialog, "Edit stream");
  await outcome(page, "Updated the stream AUDIT.");
  await ensureStored(place, "AUDIT", 20);

  dialog = await openDialog(page, "Purge");
  await ensureRefused(dialog, "every purge except");
  await dialog.locator("[name=filter]").fill("AUDIT.a");
  await confirm(dialog, "Purge");
  await outcome(page, "Purged 20 messages.");

  await confirm(await openDialog(page, "End protection"), "End protection");
  await outcome(page, "AUDIT is no longer protected.");
  ensure((await manager.streams.info("AUDIT")).config.description === "kept", "a setting is lost");
  await confirm(await openDialog(page, "Delete stream"), "Delete stream");
  await outcome(page, "Deleted the stream AUDIT");
}

async function checkProtectedConsumer(place: Workplace): Promise<void> {
  const { account, connection, page } = place;
  await showStream(place, "WANTED", 0, { retention: "interest", metadata });
  await addConsumer(place, "WANTED");
  await fill(connection, "WANTED.a", 1);
  await goTo(page, `#/stream/${account}/WANTED/c`);
  let dialog = await openDialog(page, "Edit consumer", { filter_subjects: "WANTED.b" });
  await confirm(dialog, "Edit consumer");
  await says(dialog, "refuses to narrow a consumer that has unfinished messages");
  await confirm(dialog, "Cancel");
  dialog = await openDialog(page, "Delete consumer");
  await ensureRefused(dialog, "to delete a consumer");
  (await (await jetstream(connection).consumers.get("WANTED", "c")).next())?.ack();
  await confirm(dialog, "Delete consumer");
  await outcome(page, "Deleted the consumer c with 0 unfinished messages.");
}

async function checkProtectedBucket(place: Workplace): Promise<void> {
  const { account, connection, page, replicas } = place;
  await new Kvm(connection).create("vault", { history: 5, replicas, metadata });
  await goTo(page, `#/stream/${account}/KV_vault`);
  await confirm(await openDialog(page, "Put a key", { key: "k", value: "v" }), "Put a key");
  await outcome(page, "Stored k as revision 1.");
  let dialog = await openDialog(page, "Edit bucket", { max_msgs_per_subject: "2" });
  await confirm(dialog, "Edit bucket");
  await says(dialog, "refuses a lower max_msgs_per_subject");
  await dialog.locator("[name=max_msgs_per_subject]").fill("9");
  await confirm(dialog, "Edit bucket");
  await outcome(page, "Updated the bucket vault.");
  await confirm(await openDialog(page, "End protection"), "End protection");
  await outcome(page, "vault is no longer protected.");
  dialog = await openDialog(page, "Delete bucket");
  await confirm(dialog, "Delete bucket");
  await outcome(page, "Deleted the bucket vault with 1 key and 1 revision.");
}

export async function checkDependents(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["a deletion names mirrors, sources and senders of dead letters", checkNames],
    [
      "a protected stream explains what it refuses, until its protection ends",
      checkProtectedStream,
    ],
    ["a protected stream's consumer is deleted once it has finished", checkProtectedConsumer],
    ["a protected bucket takes keys and higher limits", checkProtectedBucket],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
