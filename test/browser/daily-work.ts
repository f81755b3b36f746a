// Checks live subscriptions, requests, dead letters and objects, each against what an official
// client sees.

import { Objm } from "@nats-io/obj";
import { headers } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { waitUntil } from "../support/wait-until.ts";
import { checkAction, isMissing, type Pages } from "./actions.ts";
import {
  attack,
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  openDialog,
  panelOf,
} from "./browser-checks.ts";
import { addConsumer, type TestCluster, waitMillis } from "./test-cluster.ts";

async function subscribe(page: Page, subject: string): Promise<void> {
  await goTo(page, "#/live");
  await panelOf(page, "Subscribe").getByLabel("Subject").fill(subject);
  await page.keyboard.press("Enter");
}

async function checkWatching(
  checks: BrowserChecks,
  { connection, mesh }: TestCluster,
  page: Page,
): Promise<void> {
  await subscribe(page, "live.>");
  await page.getByText("subscribed, 0 received").waitFor();
  connection.publish("live.first", attack);
  await page.locator(".feed summary", { hasText: "live.first" }).click();
  await page.locator(".feed pre", { hasText: attack }).waitFor();
  await page.getByRole("button", { name: "Pause" }).click();
  connection.publish("live.second", "2");
  await page.getByText("paused, 1 new").waitFor();
  ensure((await page.locator(".feed li").count()) === 1, "the list changed while it was paused");
  await page.getByRole("button", { name: "Resume" }).click();
  await page.getByText("live.second").waitFor();
  await checks.screenshot(page, "live");
  await waitUntil(
    "a full list",
    async () => {
      for (let sent = 0; sent < 1000; sent++) {
        connection.publish("live.flood", "x");
      }
      return (await page.getByText("showing the newest 500").count()) > 0;
    },
    20_000,
  );
  await page.getByText("may have been skipped").waitFor();
  ensure((await page.locator(".feed li").count()) === 500, "the list is not bounded");
  await page.getByRole("button", { name: "Unsubscribe" }).click();
  await waitUntil(
    "the end of the subscription",
    async () => !JSON.stringify(await mesh.at(0).page("/connz?subs=1")).includes("live."),
  );
}

async function checkSending(
  checks: BrowserChecks,
  { connection }: TestCluster,
  { user, reader }: Pages,
): Promise<void> {
  const received: string[] = [];
  connection.subscribe("echo", {
    callback: (_error, message) => {
      const reply = headers();
      reply.set("Seen", message.headers?.get("Note") ?? "");
      received.push(
        `${message.string()} ${message.respond(`{"got":"${message.string()}"}`, { headers: reply })}`,
      );
    },
  });
  await connection.flush();
  const send = async (
    page: Page,
    button: string,
    subject: string,
    expected: string,
  ): Promise<void> => {
    await goTo(page, "#/live");
    const panel = panelOf(page, "Send");
    await panel.getByLabel("Subject").fill(subject);
    await panel.getByLabel("Payload").fill("hello");
    await panel.getByLabel("Headers").fill("Note: größer");
    await panel.getByRole("button", { name: button }).click();
    await panel.getByText(expected).waitFor();
  };
  await send(user, "Request", "echo", '"got": "hello"');
  await user.locator(".headers", { hasText: "größer" }).waitFor();
  await checks.screenshot(user, "request");
  await send(user, "Request", "nobody", "no responders");
  await send(user, "Publish", "echo", "Published.");
  await send(reader, "Publish", "echo", "may not publish to echo");
  await waitUntil("both messages", () => received.join() === "hello true,hello false");
  await subscribe(reader, "live.>");
  await reader.getByText("This user may not subscribe to live.>").waitFor();
}

async function checkDeadLetters(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  const { client, manager } = cluster;
  const countOf = async (stream: string): Promise<number> =>
    (await manager.streams.info(stream)).state.messages;
  await addConsumer(cluster, "JOBS", {
    durable_name: "worker",
    metadata: { "midge.dead_letter.subject": "dead.jobs" },
  });
  const consumer = await client.consumers.get("JOBS", "worker");
  const fail = async (count: number): Promise<void> => {
    const expected = (await countOf("DEAD")) + count;
    for (let job = 0; job < count; job++) {
      await client.publish("jobs.print", `job ${job}`);
    }
    for await (const message of await consumer.fetch({ max_messages: count })) {
      message.term(`out of paper ${attack}`);
    }
    await waitUntil(
      "the dead letters",
      async () => (await countOf("DEAD")) === expected,
      waitMillis,
    );
  };
  await fail(60);
  const select =
    (...sequences: readonly number[]) =>
    async (page: Page): Promise<void> => {
      await page.getByText("terminated by a client: out of paper").first().waitFor();
      for (const sequence of sequences) {
        await page.getByLabel(`Select dead letter ${sequence}`, { exact: true }).check();
      }
    };
  for (const [title, path, prepare, dead, jobs] of [
    ["Resend selected", "stream/APP/JOBS/worker", select(1, 3), 58, 62],
    ["Discard selected", "stream/APP/DEAD", select(2), 57, 62],
    ["Resend all", "stream/APP/DEAD", select(), 0, 119],
  ] as const) {
    const isDone = async (): Promise<boolean> =>
      (await countOf("DEAD")) === dead && (await countOf("JOBS")) === jobs;
    await checkAction(checks, cluster, pages, { title, path, prepare, isDone });
  }
  await fail(3);
  await checks.check("a consumer's page lists its pending messages and dead letters", async () => {
    await goTo(pages.user, "#/stream/APP/JOBS/worker");
    await panelOf(pages.user, "Pending messages").getByText("jobs.print").first().waitFor();
    await panelOf(pages.user, "Dead letters").locator("summary").first().click();
    await panelOf(pages.user, "Dead letters").locator("pre", { hasText: "job 0" }).waitFor();
    await checks.screenshot(pages.user, "consumer");
  });
  const isDone = async (): Promise<boolean> => (await countOf("DEAD")) === 0;
  await checkAction(checks, cluster, pages, {
    title: "Discard all",
    path: "stream/APP/DEAD",
    isDone,
  });
}

async function checkBlockedKeys(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  const metadata = { "midge.order.key": "subject", "midge.order.on_failure": "block" };
  await addConsumer(cluster, "ORDERS", {
    durable_name: "keyed",
    filter_subject: "orders.key",
    max_deliver: 1,
    metadata,
  });
  await cluster.client.publish("orders.key", "first");
  await cluster.client.publish("orders.key", "second");
  const consumer = await cluster.client.consumers.get("ORDERS", "keyed");
  (await consumer.next())?.nak();
  for (const [title, expected] of [
    ["Retry", "first"],
    ["Skip", "second"],
  ] as const) {
    const isDone = async (): Promise<boolean> => {
      const message = await consumer.next({ expires: 1000 });
      message?.nak();
      return message?.string() === expected;
    };
    await checkAction(checks, cluster, pages, { title, path: "stream/APP/ORDERS/keyed", isDone });
  }
}

async function checkObjects(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  const page = pages.user;
  const store = await new Objm(cluster.connection).open("files");
  const contentOf = (length: number): Buffer =>
    Buffer.from(Uint8Array.from({ length }, (_, at) => at % 251));
  const name = "a b???>>>.bin";
  await checks.check(
    "an uploaded object, and its replacement, can be read by a client",
    async () => {
      await goTo(page, "#/stream/APP/OBJ_files");
      for (const length of [300_000, 0, 200_000]) {
        const dialog = await openDialog(page, "Upload");
        await dialog
          .getByLabel("File")
          .setInputFiles({ name, mimeType: "text/plain", buffer: contentOf(length) });
        await confirm(dialog, "Upload");
        await dialog.waitFor({ state: "detached" });
        ensure(
          contentOf(length).equals((await store.getBlob(name)) ?? Buffer.from("?")),
          "the content differs",
        );
      }
      const { state } = await cluster.manager.streams.info("OBJ_files");
      ensure(state.messages === 3, "the chunks of a replaced object remain");
    },
  );
  const isDone = async (): Promise<boolean> =>
    (await store.info(name))?.deleted === true || isMissing(store.info(name));
  await checkAction(checks, cluster, pages, {
    title: "Delete object",
    path: "stream/APP/OBJ_files",
    isDone,
  });
  await checks.check("an object that a client has stored is downloaded", async () => {
    await store.putBlob({ name: "report.bin" }, contentOf(3_000_000));
    await goTo(page, "#/stream/APP/OBJ_files");
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page
        .getByRole("row", { name: "report.bin" })
        .getByRole("button", { name: "Download" })
        .click(),
    ]);
    const saved = await Bun.file(await download.path()).bytes();
    ensure(contentOf(3_000_000).equals(saved), "the content differs");
    await checks.screenshot(page, "objects");
  });
}

export async function checkDailyWork(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  await checks.check("a subject is watched live, with pause and a bounded list", () =>
    checkWatching(checks, cluster, pages.user),
  );
  await checks.check("requests and publishes follow the user's permissions", () =>
    checkSending(checks, cluster, pages),
  );
  await checkDeadLetters(checks, cluster, pages);
  await checkBlockedKeys(checks, cluster, pages);
  await checkObjects(checks, cluster, pages);
}
