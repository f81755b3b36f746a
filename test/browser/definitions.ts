// Checks that a definition is copied to the clipboard, and that `midge apply` finds no difference
// between it and the server.

import { join } from "node:path";
import { Kvm } from "@nats-io/kv";
import { runProgram } from "../support/server-process.ts";
import { attack, confirm, ensure, goTo, openDetails, openDialog } from "./browser-checks.ts";
import { waitMillis } from "./test-cluster.ts";
import type { Workplace } from "./workplace.ts";

const title = "Copy definition";
/** A JavaScript number would round this limit. */
const hugeLimit = "9007199254740993";

async function checkCopying(place: Workplace): Promise<void> {
  const { checks, connection, manager, page, server } = place;
  const stream = { name: "Größe", subjects: ["copied.>"], description: attack, max_age: 6e14 };
  const body = JSON.stringify(stream).replace("{", `{"max_msgs":${hugeLimit},`);
  await connection.request("$JS.API.STREAM.CREATE.Größe", body, { timeout: waitMillis });
  await manager.consumers.add("Größe", { durable_name: "one", ack_policy: "all", ack_wait: 5e9 });
  await new Kvm(connection).create("carts", { history: 4 });
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  for (const [path, expected, unchanged] of [
    ["KV_carts", '"history": 4', 1],
    ["Größe", `"max_msgs": ${hugeLimit}`, 2],
    ["Größe/one", '"ack_wait": "5s"', 2],
  ] as const) {
    await goTo(page, `#/stream/APP/${path}`);
    const dialog = await openDialog(page, title);
    await dialog.locator("textarea").waitFor();
    if (path === "Größe") {
      await checks.screenshotBothWidths(page, "definition");
    }
    await confirm(dialog, title);
    await dialog.waitFor({ state: "detached" });
    const text = String(await page.evaluate("navigator.clipboard.readText()"));
    ensure(text.includes(expected), `the clipboard has ${text}`);
    await Bun.write(join(server.directory, "copied.json"), text);
    const url = `nats://app:secret@127.0.0.1:${server.port}`;
    const words = ["apply", "copied.json", "--dry-run", "-s", url];
    const { code, stdout, stderr } = await runProgram(words, server.directory, waitMillis);
    ensure(code === 0 && stdout.includes(`${unchanged} unchanged`), stdout + stderr);
  }
}

async function checkAccount({ checks, page, server }: Workplace): Promise<void> {
  await goTo(page, "#/streams");
  await page.getByRole("button", { name: "Copy definitions" }).waitFor();
  await checks.screenshotBothWidths(page, "streams-with-definitions");
  const dialog = await openDialog(page, "Copy definitions");
  const text = await dialog.locator("textarea").inputValue();
  const words = ["definitions", "-s", `nats://app:secret@127.0.0.1:${server.port}`];
  const { stdout } = await runProgram(words, server.directory, waitMillis);
  ensure(text === stdout && text.includes('"carts"'), `the dialog has ${text}`);
  await dialog.getByRole("button", { name: "Cancel" }).click();
}

async function checkOmission({ pageOf }: Workplace): Promise<void> {
  await using reader = await pageOf("reader");
  await goTo(reader, "#/stream/APP/KV_carts");
  await openDetails(reader);
  const dialog = await openDialog(reader, title);
  await dialog.getByText("The text lacks the consumers of KV_carts").waitFor();
}

async function checkPermission({ pageOf }: Workplace): Promise<void> {
  await using guest = await pageOf("guest");
  await goTo(guest, "#/stream/APP/KV_carts");
  await openDetails(guest);
  const dialog = await openDialog(guest, title);
  await dialog.getByText("This user may not publish to $JS.API.STREAM.INFO.KV_carts").waitFor();
}

export async function checkDefinitions(place: Workplace): Promise<void> {
  const { checks } = place;
  await checks.check("a copied definition is accepted by midge apply", () => checkCopying(place));
  await checks.check("the account's definitions equal the command's", () => checkAccount(place));
  await checks.check("a definition names the consumers that it lacks", () => checkOmission(place));
  await checks.check("a definition needs the permission to read it", () => checkPermission(place));
}
