// Checks the page and the form of a consumer that serves a job queue: the age of its oldest job,
// its waiting keys, and the settings for fairness and retries.

import { jetstream } from "@nats-io/jetstream";
import {
  attack,
  confirm,
  ensure,
  goTo,
  openDialog,
  outcome,
  panelOf,
  refusals,
} from "./browser-checks.ts";
import { fill } from "./second-client.ts";
import type { Workplace } from "./workplace.ts";

async function checkOldest({ connection, manager, page, replicas, account }: Workplace) {
  await manager.streams.add({ name: "AGED", num_replicas: replicas });
  await manager.consumers.add("AGED", { durable_name: "c", ack_policy: "explicit" });
  await goTo(page, `#/stream/${account}/AGED/c`);
  const oldest = page.locator(".details div", { hasText: "Oldest unfinished message" });
  await oldest.getByText("none").waitFor();
  await fill(connection, "AGED", 2);
  await oldest.getByText(/^[1-9]\d* s old, sequence 1$/).waitFor();
  await (await (await jetstream(connection).consumers.get("AGED", "c")).next())?.ackAck();
  await oldest.getByText("sequence 2").waitFor();
}

async function checkWaitingKeys(place: Workplace): Promise<void> {
  const { checks, connection, manager, page, replicas, account } = place;
  await manager.streams.add({ name: "FAIR", subjects: ["fair.*"], num_replicas: replicas });
  const metadata = { "midge.fair.key": "tokens:2" };
  await manager.consumers.add("FAIR", { durable_name: "c", ack_policy: "explicit", metadata });
  await fill(connection, "fair.flooder", 300);
  for (const tenant of [..."abcdefghij", attack.replaceAll(/[ .]/g, "_")]) {
    await fill(connection, `fair.${tenant}`, tenant.length > 1 ? 5 : 2);
  }
  await (await jetstream(connection).consumers.get("FAIR", "c")).next();
  const hash = `#/stream/${account}/FAIR/c`;
  await goTo(page, hash);
  const panel = panelOf(page, "Waiting keys");
  await panel.getByText("12 keys, these 10 have the most jobs").waitFor();
  await panel
    .getByRole("row")
    .nth(1)
    .filter({ hasText: /flooder\s*299\s*1/ })
    .waitFor();
  ensure((await panel.getByRole("row").count()) === 11, "it does not list ten keys");
  await page.getByText("delivers by key instead of in order").waitFor();
  await checks.screenshotBothWidths(page, "waiting-keys");
  await using visitor = await checks.open(place.url, 390, refusals);
  await goTo(visitor, hash);
  await visitor.getByRole("row", { name: "hidden 299 1" }).waitFor();
  ensure(!(await visitor.content()).includes("flooder"), "a visitor sees a key");
}

async function checkForm({ checks, manager, page, replicas, account }: Workplace): Promise<void> {
  await manager.streams.add({ name: "FORM", subjects: ["form.*"], num_replicas: replicas });
  const settings = {
    "midge.fair.key": "tokens:2",
    "midge.fair.max_in_flight": "5",
    "midge.retry.isolate": "true",
    "midge.retry.nak": "backoff",
  };
  const stored = async (): Promise<string> => {
    const { metadata } = (await manager.consumers.info("FORM", "c")).config;
    return Object.keys(settings)
      .map((key) => metadata?.[key] ?? "")
      .join();
  };
  await goTo(page, `#/stream/${account}/FORM?tab=consumers`);
  const others = { durable_name: "c", backoff: "1s, 1m", max_deliver: "4" };
  let dialog = await openDialog(page, "Create consumer", { ...others, ...settings });
  await checks.screenshotBothWidths(page, "job-queue-form");
  for (const [key, invalid] of [
    ["midge.fair.key", "tenant"],
    ["midge.fair.max_in_flight", "-1"],
  ] as const) {
    await dialog.locator(`[name="${key}"]`).fill(invalid);
    await confirm(dialog, "Create consumer");
    await dialog.locator(`[name="${key}"][aria-invalid=true]`).fill(settings[key]);
  }
  await confirm(dialog, "Create consumer");
  await outcome(page, /^Created the consumer c\.$/);
  ensure((await stored()) === "tokens:2,5,true,backoff", "the settings were not stored");

  await goTo(page, `#/stream/${account}/FORM/c`);
  await confirm(await openDialog(page, "Edit consumer", { max_deliver: "5" }), "Edit consumer");
  await outcome(page, /^Updated the consumer c\.$/);
  ensure((await stored()) === "tokens:2,5,true,backoff", "another edit has changed them");
  const off = Object.fromEntries(Object.keys(settings).map((key) => [key, ""]));
  dialog = await openDialog(page, "Edit consumer", off);
  await confirm(dialog, "Edit consumer");
  await dialog.waitFor({ state: "detached" });
  await panelOf(page, "Waiting keys").waitFor({ state: "detached" });
  ensure((await stored()) === ",,,", "the settings were not removed");
}

export async function checkJobQueues(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["a consumer's page shows the age of its oldest unfinished message", checkOldest],
    [
      "a fair consumer's page names the keys with the most jobs, except to visitors",
      checkWaitingKeys,
    ],
    ["the form turns fairness and the retry settings on and off", checkForm],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
