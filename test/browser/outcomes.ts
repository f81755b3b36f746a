// Checks that actions report their true results, and that lists show only what is true.

import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import type { Page } from "playwright-core";
import { confirm, ensure, goTo, openDialog, outcome, panelOf } from "./browser-checks.ts";
import { openKey } from "./buckets.ts";
import { fill } from "./second-client.ts";
import type { Workplace } from "./workplace.ts";

async function act(page: Page, title: string, fields: Record<string, string>, result: string) {
  const dialog = await openDialog(page, title, fields);
  await confirm(dialog, title);
  await dialog.waitFor({ state: "detached" });
  await outcome(page, result);
}

async function ensureRejected(page: Page, title: string, name: string, error: string) {
  const dialog = await openDialog(page, title, { name });
  await confirm(dialog, title);
  await dialog.getByText(error).waitFor();
  await confirm(dialog, "Cancel");
}

async function checkPublishing({ checks, connection, manager, page }: Workplace): Promise<void> {
  await manager.streams.add({ name: "SERVED" });
  await manager.streams.add({ name: "SILENT", no_ack: true });
  const service = connection.subscribe("SERVED", { callback: (_, one) => void one.respond("ok") });
  await goTo(page, "#/stream/APP/SERVED");
  await act(page, "Purge", {}, "Purged 0 messages.");
  const fields = { headers: "Nats-Msg-Id: a\nTag: 1\nTag: 2" };
  await act(page, "Publish a message", fields, "Stored as 1 in SERVED.");
  await act(page, "Publish a message", fields, "A duplicate of 1 in SERVED; not stored.");
  await checks.screenshotBothWidths(page, "outcome");
  service.unsubscribe();
  const tags = (await manager.streams.getMessage("SERVED", { seq: 1 }))?.header.values("Tag");
  ensure(tags?.join() === "1,2", `the tags are ${tags}`);
  await goTo(page, "#/stream/APP/SILENT");
  await act(page, "Publish a message", {}, "SILENT does not acknowledge");
}

async function checkBucket({ connection, page }: Workplace): Promise<void> {
  await goTo(page, "#/streams");
  await ensureRejected(page, "Create stream", "  ", "Enter a name.");
  await act(page, "Create bucket", { name: "twice" }, "Created the bucket twice.");
  await goTo(page, "#/streams");
  await ensureRejected(page, "Create bucket", "twice", "This bucket already exists.");
  await goTo(page, "#/stream/APP/KV_twice");
  const bucket = await new Kvm(connection).open("twice");
  for (const [encoding, value] of [
    ["hex", "00 ff"],
    ["base64", "AP8="],
  ] as const) {
    await act(page, "Put a key", { key: encoding, encoding, value }, `Stored ${encoding} as`);
  }
  const dialog = await openDialog(page, "Put a key", { key: "file", encoding: "file" });
  const file = { name: "a", mimeType: "", buffer: Buffer.from([0, 255]) };
  await dialog.locator("[name=file]").setInputFiles(file);
  await confirm(dialog, "Put a key");
  await outcome(page, "Stored file as revision 3.");
  for (const key of ["hex", "base64", "file"]) {
    ensure((await bucket.get(key))?.value.join() === "0,255", `${key} has another value`);
  }
  await bucket.delete("hex");
  await panelOf(page, "Keys").getByText("2, and 1 deleted").waitFor();

  const item = await openKey(page, "twice", "file");
  await item.getByRole("button", { name: "Edit value" }).click();
  await item.locator("textarea").fill("AAAA");
  await openKey(page, "twice", "file");
  ensure((await item.locator("textarea").inputValue()) === "AAAA", "the edit was dropped");
}

async function checkObjects({ connection, page }: Workplace): Promise<void> {
  const store = await new Objm(connection).create("sparse");
  await store.putBlob({ name: "kept" }, Buffer.from("a"));
  for (let at = 0; at < 50; at++) {
    await store.putBlob({ name: `old${at}` }, Buffer.from("a"));
    await store.delete(`old${at}`);
  }
  await fill(connection, "$O.sparse.C.interrupted", 3);
  await goTo(page, "#/stream/APP/OBJ_sparse");
  await panelOf(page, "Objects").getByText("kept").waitFor();
  await page.getByText("has left 3 chunks").waitFor();
  await act(page, "Delete chunks", {}, "Deleted 3 chunks.");
  ensure((await store.getBlob("kept"))?.length === 1, "the object is damaged");
}

async function checkConsumerPage({ manager, page }: Workplace): Promise<void> {
  await manager.streams.add({ name: "PAUSED" });
  await manager.consumers.add("PAUSED", { durable_name: "c", ack_policy: "explicit" });
  await goTo(page, "#/stream/APP/PAUSED/c");
  await page.getByText("a limit per subject, a TTL, a rollup or a purge are not counted").waitFor();
  await act(page, "Pause", {}, "Paused c until");
  await page.locator("dd", { hasText: /paused until \d\d\/\d\d\/\d{4}/ }).waitFor();
}

export async function checkOutcomes(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["a publish says whether it was stored, also beside a service", checkPublishing],
    ["a bucket takes binary values, and keeps an edit in another tab", checkBucket],
    ["an object store lists objects among deleted ones, and unused chunks", checkObjects],
    ["a consumer says when it resumes, and which removals it does not count", checkConsumerPage],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
