// Checks the Buckets page, and that the keys of a bucket follow changes and can be edited and
// restored without loss.

import { jetstream } from "@nats-io/jetstream";
import { type KV, Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import type { Locator, Page } from "playwright-core";
import { attack, confirm, ensure, goTo, openDialog, panelOf } from "./browser-checks.ts";
import { waitMillis } from "./test-cluster.ts";
import type { Workplace } from "./workplace.ts";

const manyKeys = 100_000;
const everyByte: Uint8Array = Uint8Array.from({ length: 256 }, (_, at) => at);

export async function openKey(
  page: Page,
  bucket: string,
  key: string,
  account = "APP",
): Promise<Locator> {
  await goTo(page, `#/stream/${account}/KV_${bucket}`);
  const item = panelOf(page, "Keys").locator("li", { has: page.getByTitle(key, { exact: true }) });
  await item.locator("summary").click();
  return item;
}

async function edit(item: Locator, text: string | null): Promise<void> {
  await item.getByRole("button", { name: "Edit value" }).click();
  await (text === null ? item.locator("textarea").waitFor() : item.locator("textarea").fill(text));
}

async function save(item: Locator, button = "Save"): Promise<void> {
  await item.getByRole("button", { name: button }).click();
  await item.locator("textarea").waitFor({ state: "detached" });
}

async function ensureValue(bucket: KV, key: string, value: Uint8Array | string): Promise<void> {
  const stored = (await bucket.get(key))?.value ?? Buffer.from("no value");
  ensure(Buffer.from(value).equals(stored), `${key} has another value`);
}

async function checkList({ checks, connection, manager, page }: Workplace): Promise<void> {
  await new Objm(connection).create("reports");
  await manager.streams.add({ name: "OLD_KV_config" });
  await goTo(page, "#/buckets");
  await panelOf(page, "Object stores")
    .getByRole("link", { name: "reports", exact: true })
    .waitFor();
  const link = page.getByRole("link", { name: "config", exact: true });
  await link.waitFor();
  ensure(
    !/KV_|OBJ_/.test(String(await page.locator("main").textContent())),
    "a stream's name is shown",
  );
  await checks.screenshotBothWidths(page, "buckets");
  await page.getByLabel("Name contains").fill("conf");
  await page.getByText("No matching object stores.").waitFor();
  await link.click();
  await page.getByRole("heading", { name: "Bucket config" }).waitFor();
  await page.locator("[aria-current]", { hasText: "Buckets" }).waitFor();
}

async function checkFollowing({ manager, page }: Workplace, bucket: KV): Promise<void> {
  await bucket.put("theme", "dark");
  await goTo(page, "#/stream/APP/KV_config");
  const keys = panelOf(page, "Keys");
  await keys.getByText("dark").waitFor();
  await bucket.put("theme", "light");
  await bucket.put("added", attack);
  await keys.getByText("light").waitFor();
  await keys.getByText(attack).waitFor();
  await manager.streams.purge("KV_config", { filter: "$KV.config.added" });
  await keys.getByText(attack).waitFor({ state: "detached" });
}

async function checkShrinking({ connection, manager, page }: Workplace): Promise<void> {
  const bucket = await new Kvm(connection).create("shrinking");
  await Promise.all(Array.from({ length: 50 }, (_, at) => bucket.put(`early.${at}`, "removed")));
  await bucket.put("late", "kept");
  await goTo(page, "#/stream/APP/KV_shrinking");
  const keys = panelOf(page, "Keys");
  await keys.getByRole("button", { name: "Next" }).click();
  await keys.getByText("kept").waitFor();
  await manager.streams.purge("KV_shrinking", { filter: "$KV.shrinking.early.*" });
  await keys.getByRole("button", { name: "Back" }).waitFor({ state: "detached" });
  await keys.getByText("kept").waitFor();
}

async function checkConflict({ checks, page }: Workplace, bucket: KV): Promise<void> {
  await bucket.put("limits", '{"rate":1}');
  const item = await openKey(page, "config", "limits");
  await edit(item, '{"rate":2}');
  await save(item);
  await ensureValue(bucket, "limits", '{"rate":2}');
  await item.getByText('"rate": 2').waitFor();
  await edit(item, '{"rate":"größer"}');
  const revision = await bucket.put("limits", '{"rate":3}');
  await bucket.put("another", "key");
  await item.getByText('"rate": 3').waitFor();
  await page.getByRole("button", { name: "Reload keys" }).waitFor();
  await item.getByRole("button", { name: "Save" }).click();
  await item.getByText("Nothing was changed, because another client").waitFor();
  await ensureValue(bucket, "limits", '{"rate":3}');
  await checks.screenshotBothWidths(page, "key-conflict");
  await save(item, `Overwrite revision ${revision}`);
  await ensureValue(bucket, "limits", '{"rate":"größer"}');
}

async function checkExactValues({ page }: Workplace, bucket: KV): Promise<void> {
  const large = Uint8Array.from({ length: 200_000 }, (_, at) => at % 251);
  const values = [everyByte, large, "\ufeffa\r\nb\r\n", "a\rb\r\nc\n", "\n a\0", "\n\n ", ""];
  for (const [at, value] of values.entries()) {
    const key = `exact${at}`;
    const revision = await bucket.put(key, value);
    const item = await openKey(page, "config", key);
    await edit(item, null);
    await save(item);
    ensure((await bucket.get(key))?.revision === revision + 1, `${key} was not saved`);
    await ensureValue(bucket, key, value);
  }
  const item = await openKey(page, "config", "exact0");
  await edit(item, "not base64!");
  await item.getByRole("button", { name: "Save" }).click();
  await item.getByText("not valid base64").waitFor();
  await item.getByLabel("in base64").fill("AP8=");
  await save(item);
  await ensureValue(bucket, "exact0", Uint8Array.of(0, 255));
}

async function checkRestoring({ checks, page }: Workplace, bucket: KV): Promise<void> {
  const value = Uint8Array.from({ length: 100_000 }, (_, at) => at % 253);
  await bucket.put("logo", value);
  await bucket.delete("logo");
  const item = await openKey(page, "config", "logo");
  const stale = await openDialog(page, "Restore");
  await bucket.delete("logo");
  await item.locator(".revision").nth(2).waitFor();
  await confirm(stale, "Restore");
  await stale.getByText("Nothing was changed").waitFor();
  await checks.screenshotBothWidths(page, "restore-conflict");
  await stale.getByRole("button", { name: "Cancel" }).click();
  await stale.waitFor({ state: "detached" });
  const dialog = await openDialog(page, "Restore");
  await confirm(dialog, "Restore");
  await dialog.waitFor({ state: "detached" });
  await ensureValue(bucket, "logo", value);
}

async function checkPermissions({ pageOf }: Workplace, bucket: KV): Promise<void> {
  await bucket.put("guarded", "old");
  await bucket.put("guarded", "new");
  await using reader = await pageOf("reader");
  const item = await openKey(reader, "config", "guarded");
  await edit(item, "edited");
  await item.getByRole("button", { name: "Save" }).click();
  await item.getByText("may not publish to $KV.config.guarded").waitFor();
  const dialog = await openDialog(reader, "Restore");
  await confirm(dialog, "Restore");
  await dialog.getByText("may not publish to $KV.config.guarded").waitFor();
  await ensureValue(bucket, "guarded", "new");
  await using guest = await pageOf("guest");
  await goTo(guest, "#/stream/APP/KV_config");
  await panelOf(guest, "Keys").getByText("This user may not publish to $JS.API.").waitFor();
}

async function checkBusyBucket({ checks, connection, page }: Workplace): Promise<void> {
  const bucket = await new Kvm(connection).create("busy", { storage: "memory" });
  const client = jetstream(connection, { timeout: waitMillis });
  const subjectOf = (key: number): string => `$KV.busy.k${String(key).padStart(6, "0")}`;
  for (let key = 1; key <= manyKeys; key++) {
    if (key % 5000 === 0) {
      await client.publish(subjectOf(key), "first");
    } else {
      connection.publish(subjectOf(key), "first");
    }
  }
  let [changes, listings] = [0, 0];
  const writer = setInterval(() => {
    for (const end = changes + 100; changes < end; changes++) {
      connection.publish(subjectOf(100 + (changes % manyKeys)), "changed");
    }
  }, 100);
  using _ = { [Symbol.dispose]: () => clearInterval(writer) };
  page.on("request", (request) => {
    const { subject = "" } = request.postDataJSON() ?? {};
    listings += subject === "$JS.API.STREAM.INFO.KV_busy" ? 1 : 0;
  });
  const item = await openKey(page, "busy", "k000001");
  await edit(item, "edited");
  await bucket.put("k000002", "followed");
  await bucket.put("a-new-key", "listed");
  const keys = panelOf(page, "Keys");
  await keys.getByText("followed").waitFor();
  await save(item);
  await ensureValue(bucket, "k000001", "edited");
  await item.locator("summary").click();
  await bucket.put("k000002", "once more");
  await keys.getByText("once more").waitFor();
  ensure(listings === 1, `the keys were listed ${listings} times`);
  await keys.getByRole("button", { name: "Reload keys" }).click();
  await keys.getByText("listed").waitFor();
  ensure((await keys.locator("li").count()) === 50, "the list is not bounded");
  await checks.screenshot(page, "busy-bucket");
}

export async function checkBuckets(place: Workplace): Promise<void> {
  const bucket = await new Kvm(place.connection).create("config", { history: 5 });
  for (const [name, check] of [
    ["buckets and object stores are listed under their own names", checkList],
    ["the list of keys follows changes", checkFollowing],
    ["a list that shrinks returns to its last page", checkShrinking],
    ["an edit is saved only if the key has not changed", checkConflict],
    ["binary values and line endings survive an edit", checkExactValues],
    ["an earlier revision is restored whole", checkRestoring],
    ["keys are read, edited and restored only with permission", checkPermissions],
    ["a large and busy bucket is followed without listing its keys again", checkBusyBucket],
  ] as const) {
    await place.checks.check(name, () => check(place, bucket));
  }
}
