// Checks that a confirmation covers only what its dialog said, while a second client is at work.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import type { Locator } from "playwright-core";
import { waitUntil } from "../support/wait-until.ts";
import { confirm, ensure, goTo, openDialog, outcome, panelOf } from "./browser-checks.ts";
import { fill } from "./second-client.ts";
import type { Workplace } from "./workplace.ts";

const grown = "More would be deleted";
/** Longer than the time for which a dialog ignores an answer. */
const repeatMillis = 1500;

/** Creates a stream with messages on the subject `NAME.a`, and opens its page. */
export async function showStream(
  { manager, connection, page, account, replicas }: Workplace,
  name: string,
  messages: number,
  config: object = {},
): Promise<void> {
  await manager.streams.add({ name, subjects: [`${name}.*`], num_replicas: replicas, ...config });
  await fill(connection, `${name}.a`, messages);
  await goTo(page, `#/stream/${account}/${name}`);
}

export async function ensureStored(
  { manager }: Workplace,
  name: string,
  expected: number,
): Promise<void> {
  const { messages } = (await manager.streams.info(name)).state;
  ensure(messages === expected, `${name} has ${messages} messages instead of ${expected}`);
}

export function addConsumer(
  { manager }: Workplace,
  stream: string,
  config: object = {},
): Promise<unknown> {
  return manager.consumers.add(stream, { durable_name: "c", ack_policy: "explicit", ...config });
}

export function says(dialog: Locator, text: string | RegExp): Promise<void> {
  return dialog.getByText(text).first().waitFor();
}

async function checkDeletion(place: Workplace): Promise<void> {
  const { checks, connection, page } = place;
  await showStream(place, "GROWN", 0);
  const dialog = await openDialog(page, "Delete stream");
  await says(dialog, "It has 0 messages and 0 consumers.");
  await fill(connection, "GROWN.a", 500);
  await addConsumer(place, "GROWN");
  await says(dialog, "It has 500 messages and 1 consumer.");
  await confirm(dialog, "Delete stream");
  await says(dialog, `${grown} than this dialog said before (0 messages and 0 consumers).`);
  await ensureStored(place, "GROWN", 500);
  await checks.screenshotBothWidths(page, "deletion-grown");
  await fill(connection, "GROWN.a", 1000);
  await confirm(dialog, "Delete stream anyway");
  await says(dialog, "said before (500 messages and 1 consumer).");
  await fill(connection, "GROWN.a", 1);
  await confirm(dialog, "Delete stream anyway");
  await outcome(page, "Deleted the stream GROWN with 1,501 messages and 1 consumer.");
}

async function checkLoweredLimit(place: Workplace): Promise<void> {
  const { checks, connection, page } = place;
  await showStream(place, "LOWERED", 20);
  const dialog = await openDialog(page, "Edit stream", { max_msgs: "15" });
  await confirm(dialog, "Edit stream");
  await says(dialog, "deletes 5 messages");
  await fill(connection, "LOWERED.a", 400);
  await says(dialog, "deletes 405 messages");
  await confirm(dialog, "Edit stream anyway");
  await says(dialog, `${grown} than this dialog said before (5 messages).`);
  await ensureStored(place, "LOWERED", 420);
  await checks.screenshotBothWidths(page, "limit-grown");
  await confirm(dialog, "Edit stream anyway");
  await outcome(page, "Updated the stream LOWERED. That deleted 405 messages.");
}

async function checkOtherLimits(place: Workplace): Promise<void> {
  const { page } = place;
  for (const [name, fields, warning, result] of [
    ["BYTES", { max_bytes: "380" }, "about 10 messages", "10 messages"],
    ["AGE", { max_age: "100ms", duplicate_window: "100ms" }, "up to 20 messages", "20 messages"],
    ["SUBJECT", { max_msgs_per_subject: "5" }, "up to 19 messages", "15 messages"],
    ["INTEREST", { retention: "interest" }, "up to 20 messages", "20 messages"],
  ] as const) {
    await showStream(place, name, 20);
    const dialog = await openDialog(page, "Edit stream", fields);
    await confirm(dialog, "Edit stream");
    await says(dialog, `deletes ${warning}`);
    await confirm(dialog, "Edit stream anyway");
    await outcome(page, `${name}. That deleted ${result}.`);
  }
}

async function checkMissingReply(place: Workplace): Promise<void> {
  const { manager, page } = place;
  await showStream(place, "SLOW", 20);
  const dialog = await openDialog(page, "Edit stream", { max_msgs: "15" });
  let takesEffect = false;
  await page.route("**/dashboard/request", async (route) => {
    if (!route.request().postData()?.includes("STREAM.UPDATE")) {
      return route.continue();
    }
    if (takesEffect) {
      await manager.streams.update("SLOW", { max_msgs: 15 });
    }
    return route.fulfill({ status: 502, body: "Bad Gateway" });
  });
  try {
    await confirm(dialog, "Edit stream");
    await confirm(dialog, "Edit stream anyway");
    await says(dialog, "may or may not have taken effect");
    takesEffect = true;
    await confirm(dialog, "Edit stream");
    await outcome(page, "That has deleted 5 messages so far");
  } finally {
    await page.unrouteAll();
  }
}

async function checkBusyStream(place: Workplace): Promise<void> {
  const { connection, page } = place;
  for (const [title, fields, result] of [
    ["Edit stream", { max_msgs: "1" }, /That deleted [\d,]+ messages/],
    ["Delete stream", {}, /Deleted the stream \w+ with [\d,]+ messages/],
  ] as const) {
    const name = `BUSY_${title.split(" ")[0]}`;
    await showStream(place, name, 2);
    const dialog = await openDialog(page, title, fields);
    const publisher = setInterval(() => connection.publish(`${name}.a`, "m"), 2);
    try {
      const button = dialog.locator("[type=submit]:enabled");
      for (let clicks = 0; await dialog.isVisible(); clicks++) {
        ensure(clicks < 5, `"${title}" still asks after ${clicks} confirmations`);
        await button.click();
        await waitUntil(
          "a question or the end",
          async () => !(await dialog.isVisible()) || (await button.count()) === 1,
        );
      }
    } finally {
      clearInterval(publisher);
    }
    await outcome(page, result);
  }
}

async function checkConsumer(place: Workplace): Promise<void> {
  const { account, connection, manager, page } = place;
  await showStream(place, "WORK", 0);
  await addConsumer(place, "WORK");
  await fill(connection, "WORK.a", 4);
  await goTo(page, `#/stream/${account}/WORK/c`);
  let dialog = await openDialog(page, "Reset", { sequence: "3" });
  await says(dialog, "It has 4 unfinished messages.");
  await manager.streams.update("WORK", { retention: "interest" } as object);
  await says(dialog, "permanently deletes the skipped messages");
  await confirm(dialog, "Reset");
  await says(dialog, "The effect of this action has changed.");
  await confirm(dialog, "Reset anyway");
  await outcome(page, "It had 4 unfinished messages, and now has 2.");

  dialog = await openDialog(page, "Edit consumer", { filter_subjects: "WORK.a" });
  await confirm(dialog, "Edit consumer");
  await says(dialog, "up to 2 messages");
  await fill(connection, "WORK.b", 40);
  await confirm(dialog, "Edit consumer anyway");
  await says(dialog, grown);
  await confirm(dialog, "Edit consumer anyway");
  await outcome(page, "It had 42 unfinished messages, and now has 2.");

  dialog = await openDialog(page, "Delete consumer");
  await says(dialog, "It has 2 unfinished messages.");
  await fill(connection, "WORK.a", 30);
  await confirm(dialog, "Delete consumer");
  await says(dialog, grown);
  await confirm(dialog, "Delete consumer anyway");
  await outcome(page, "Deleted the consumer c with 32 unfinished messages.");
}

async function checkPurge(place: Workplace): Promise<void> {
  const { connection, page } = place;
  await showStream(place, "PURGED", 0);
  await Promise.all([fill(connection, "PURGED.a", 3), fill(connection, "PURGED.b", 2)]);
  await page.getByText("5 on 2 subjects").waitFor();
  const dialog = await openDialog(page, "Purge");
  await says(dialog, "That is 5 messages.");
  await dialog.locator("[name=filter]").fill("PURGED.b");
  await says(dialog, "That is 2 messages.");
  await fill(connection, "PURGED.a", 7);
  await says(dialog, "It spares 7 later messages.");
  await confirm(dialog, "Purge");
  await outcome(page, "Purged 2 messages.");
}

async function checkRepeatedInput(place: Workplace): Promise<void> {
  const { page } = place;
  const repeat = async (act: (count: number) => Promise<void>): Promise<void> => {
    for (let count = 1, end = Date.now() + repeatMillis; Date.now() < end; count++) {
      await act(count);
    }
  };
  await showStream(place, "TWICE", 20);
  for (const way of ["mouse", "taps", "enter"]) {
    const dialog = await openDialog(page, "Edit stream", { max_msgs: "15" });
    const button = dialog.locator("[type=submit]");
    if (way === "mouse") {
      await repeat(async (clickCount) => {
        await button.hover();
        await page.mouse.down({ clickCount });
        await page.mouse.up({ clickCount });
      });
    } else if (way === "taps") {
      // A touch screen may report each tap as a first click. This one follows the question at once.
      await page.evaluate(`new MutationObserver(() => {
        const button = document.querySelector("dialog [type=submit]");
        if (button?.textContent.endsWith("anyway")) button.click();
      }).observe(document.querySelector("dialog form"), { childList: true })`);
      await button.click();
    } else {
      await repeat(() => page.keyboard.press("Enter"));
    }
    await dialog.locator("[type=submit]:enabled", { hasText: "anyway" }).waitFor();
    await ensureStored(place, "TWICE", 20);
    await page.keyboard.press("Escape");
  }
  await page.getByRole("button", { name: "Purge…" }).focus();
  await repeat(() => page.keyboard.down("Enter"));
  await page.keyboard.up("Enter");
  ensure((await page.locator("dialog").count()) === 1, "several dialogs have opened");
  await says(page.getByRole("dialog"), "That is 20 messages.");
  await ensureStored(place, "TWICE", 20);
}

async function checkPermanentSettings(place: Workplace): Promise<void> {
  const { manager, page } = place;
  await showStream(place, "SEALED", 1);
  for (const [key, warning] of [
    ["deny_purge", "can never be purged"],
    ["sealed", "can never be unsealed"],
  ] as const) {
    const dialog = await openDialog(page, "Edit stream");
    await dialog.getByText("Other settings").click();
    const other = dialog.locator("[name=other]");
    await other.fill(JSON.stringify({ ...JSON.parse(await other.inputValue()), [key]: true }));
    await confirm(dialog, "Edit stream");
    await says(dialog, warning);
    ensure(!(await manager.streams.info("SEALED")).config[key], `${key} was set at once`);
    await confirm(dialog, "Edit stream anyway");
    await dialog.waitFor({ state: "detached" });
    ensure((await manager.streams.info("SEALED")).config[key], `${key} was not set`);
  }
}

async function checkDraft({ account, connection, page, replicas }: Workplace): Promise<void> {
  const create = async (value: string) => {
    const created = await new Kvm(jetstream(connection)).create("drafts", { replicas });
    await created.put("k", value);
    return created;
  };
  let bucket = await create("first");
  await goTo(page, `#/stream/${account}/KV_drafts`);
  const item = panelOf(page, "Keys").locator("li");
  const edit = async (value: string): Promise<void> => {
    await item.locator("summary", { hasText: value }).click();
    await item.getByRole("button", { name: "Edit value" }).click();
    ensure((await item.locator("textarea").inputValue()) === value, "an old draft has returned");
    await item.locator("textarea").fill("draft");
  };
  await edit("first");
  await bucket.destroy();
  bucket = await create("second");
  await edit("second");

  // A hidden tab does not poll, so the page does not notice the next incarnation.
  await page.evaluate(
    'Object.defineProperty(document, "hidden", { value: true, configurable: true })',
  );
  try {
    await bucket.destroy();
    bucket = await create("third");
    await item.getByRole("button", { name: "Save" }).click();
    await says(item, "has been deleted and created again");
  } finally {
    await page.evaluate("delete document.hidden");
  }
  ensure((await bucket.get("k"))?.string() === "third", "the new value was overwritten");
}

export async function checkConfirmations(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["a deletion follows the stream's size, and asks again when it has grown", checkDeletion],
    ["a lowered limit asks again when it would delete much more", checkLoweredLimit],
    ["every limit says how much it deletes, before and after", checkOtherLimits],
    ["a lowered limit reports its progress if the reply is missing", checkMissingReply],
    ["an edit and a deletion can be finished on a busy stream", checkBusyStream],
    ["a consumer's dialogs follow its backlog and the stream's retention", checkConsumer],
    ["a purge counts the messages of its subject, and those that it spares", checkPurge],
    ["a repeated click or Enter key confirms nothing", checkRepeatedInput],
    ["a setting that cannot be undone needs a second confirmation", checkPermanentSettings],
    ["a draft does not reach a bucket that was created again", checkDraft],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
