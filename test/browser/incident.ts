// Checks what an operator does in an incident, in a cluster and on a server that does not lead the
// stream.

import { encode } from "@msgpack/msgpack";
import { type JetStreamManager, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createCluster } from "../../src/index.ts";
import { waitUntil } from "../support/wait-until.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  panelOf,
  refusals,
} from "./browser-checks.ts";
import { ensureFound, search } from "./searching.ts";
import { waitMillis } from "./test-cluster.ts";

/** More than "Retry all" reads at once. */
const keys = 205;
const [packedAt, largeAt] = [keys + 1, keys + 2];
const large: Uint8Array = new Uint8Array(100_000).fill(0xdc);
const streamPage = "#/stream/$G/PAY";

interface Scene {
  readonly checks: BrowserChecks;
  readonly page: Page;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
}

/** Returns the name of the stream's leader. */
async function fill(
  connection: NatsConnection,
  manager: JetStreamManager,
): Promise<string | undefined> {
  const client = jetstream(connection, { timeout: waitMillis });
  const { cluster } = await manager.streams.add({
    name: "PAY",
    subjects: ["pay.>"],
    num_replicas: 3,
  });
  await manager.streams.add({ name: "COPY" });
  await Promise.all(
    Array.from({ length: keys }, (_, at) =>
      client.publish(`pay.key.${at + 1}`, `{"charge":"#${at + 1}?&"}`),
    ),
  );
  const packed = {
    id: 2n ** 63n + 1n,
    note: "<img src=x onerror=window.attacked=1>",
    raw: Uint8Array.of(1, 255),
  };
  await client.publish("pay.raw", encode(packed, { useBigInt64: true }));
  const tags = headers();
  tags.append("Tag", "a");
  tags.append("Tag", "b");
  await client.publish("pay.raw", large, {
    headers: tags,
    msgID: "once",
    expect: { streamName: "PAY" },
  });
  await manager.consumers.add("PAY", { durable_name: "plain", ack_policy: "explicit" });
  await manager.consumers.add("PAY", {
    durable_name: "keyed",
    ack_policy: "explicit",
    filter_subject: "pay.key.*",
    max_deliver: 1,
    metadata: { "midge.order.key": "subject", "midge.order.on_failure": "block" },
  });
  return cluster?.leader;
}

async function submit(
  page: Page,
  title: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<void> {
  const dialog = await openDialog(page, title, fields);
  await confirm(dialog, title);
  await dialog.waitFor({ state: "detached", timeout: 4 * waitMillis });
}

async function checkBlockedKeys({ checks, page, connection }: Scene): Promise<void> {
  const consumer = await jetstream(connection).consumers.get("PAY", "keyed");
  for await (const message of await consumer.fetch({ max_messages: keys })) {
    message.nak();
  }
  // `next` would ask for heartbeats every half second, which a busy machine misses.
  const pull = JSON.stringify({ expires: 1e9 });
  await connection.request("$JS.API.CONSUMER.MSG.NEXT.PAY.keyed", pull, { timeout: waitMillis });
  await goTo(page, `${streamPage}/keyed`);
  const panel = panelOf(page, "Blocked keys");
  await panel.getByText(`${keys} blocked`).waitFor();
  await panel.getByRole("button", { name: "Next" }).click();
  await panel
    .getByRole("row", { name: "pay.key.22 blocked" })
    .getByRole("button", { name: "Message" })
    .click();
  await panel.getByText('"charge": "#22?&"').waitFor();
  await checks.screenshot(page, "incident-blocked");
  await submit(page, "Retry all");
  await panel.getByText(/^0 blocked/).waitFor();
  ensure((await consumer.info()).num_pending === keys, "not every message is pending again");
}

async function checkReset({ checks, page, connection }: Scene): Promise<void> {
  const consumer = await jetstream(connection).consumers.get("PAY", "plain");
  await goTo(page, `${streamPage}/plain`);
  for (const [fields, next] of [
    [{ sequence: "7" }, 7],
    [{ to: "floor" }, 7],
    [{ to: "time", time: "2020-01-01T00:00" }, 1],
  ] as const) {
    await submit(page, "Reset", fields);
    ensure((await consumer.next())?.seq === next, `the next message is not ${next}`);
  }
  const future = await openDialog(page, "Reset", { to: "time", time: "2120-01-01T00:00" });
  await confirm(future, "Reset");
  await future.getByText("would skip every message").waitFor();
  ensure((await consumer.info()).num_pending > 0, "a future time skipped the messages");
  await confirm(future, "Cancel");
  await submit(page, "Reset", { sequence: String(largeAt + 1) });
  ensure((await consumer.info()).num_pending === 0, "messages are pending");
  await confirm(await openDialog(page, "Reset", { sequence: "9999" }), "Reset");
  await page.getByText(`The stream ends at sequence ${largeAt}.`).waitFor();
  await checks.screenshot(page, "incident-reset");
}

async function checkSubjects({ checks, page }: Scene): Promise<void> {
  await goTo(page, streamPage);
  const panel = panelOf(page, "Subjects");
  await panel.getByRole("button", { name: "List subjects" }).click();
  await panel.getByText(`1–20 of ${keys + 1}`).waitFor();
  ensure(
    (await panel.getByRole("row").nth(1).textContent()) === "pay.raw2",
    "the busiest subject is not first",
  );
  await panel.getByLabel("Matching").fill("pay.*");
  await page.keyboard.press("Enter");
  await panel.getByText("1–20").waitFor({ state: "detached" });
  await panel.getByRole("link", { name: "pay.raw" }).click();
  await page.locator('[name=subject][value="pay.raw"]').waitFor();
  await ensureFound(page, '{"id":', `${largeAt},${packedAt}`);
  await page.getByText('{"id":').click();
  await page.getByText(/"id": "9223372036854775809",.*"raw": "0x01ff"/s).waitFor();
  await checks.screenshot(page, "incident-subjects");
}

async function checkLink({ page }: Scene): Promise<void> {
  await goTo(page, streamPage);
  await page.locator("[name=start]").selectOption("time");
  await search(page, { at: "2020-01-01T10:30", subject: "pay.key.*", text: "#17?&" });
  await ensureFound(page, `${keys} messages searched, 1 found`, "17");
  await goTo(
    page,
    (await page.getByRole("link", { name: "Link to this search" }).getAttribute("href")) ?? "",
  );
  await page.reload();
  await ensureFound(page, `${keys} messages searched, 1 found`, "17");
  ensure(
    (await page.locator("[name=at]").inputValue()) === "2020-01-01T10:30",
    "the form lacks the time",
  );
  await goTo(page, `${streamPage}?since=never&from=-1&header=tag`);
  await ensureFound(page, `${largeAt} messages searched, 1 found`, `${largeAt}`);
}

async function checkExport({ checks, page, manager, connection }: Scene): Promise<void> {
  await goTo(page, `${streamPage}?from=${largeAt}`);
  await panelOf(page, "Messages").locator("summary").click();
  const exported = async (name: string): Promise<Blob> => {
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name }).click(),
    ]);
    return Bun.file(await download.path());
  };
  ensure(
    Bun.deepEquals(await (await exported("Export payload")).bytes(), large),
    "the payload differs",
  );
  const stored = await connection.request("$JS.API.STREAM.MSG.GET.PAY", `{"seq":${largeAt}}`);
  ensure(
    Bun.deepEquals(
      await (await exported("Export message")).json(),
      stored.json<{ message: object }>().message,
    ),
    "the message differs",
  );
  const seq = (await manager.streams.info("COPY")).state.last_seq + 1;
  await submit(page, "Republish", { subject: "COPY" });
  const copy = await manager.streams.getMessage("COPY", { seq });
  ensure(
    copy?.data.length === large.length &&
      `${copy.header.keys()} ${copy.header.values("Tag")}` === "Tag a,b",
    "the copy differs",
  );
  const subscription = connection.subscribe("core", { max: 1 });
  await connection.flush();
  await submit(page, "Republish", { subject: "core", target: "core" });
  await waitUntil("the copy", () => subscription.getReceived() === 1);
  await confirm(await openDialog(page, "Republish", { subject: "$JS.API.INFO" }), "Republish");
  await page.getByText("is reserved").waitFor();
  await checks.screenshot(page, "incident-republish");
}

async function checkVersion({ checks, page, connection }: Scene): Promise<void> {
  const version = String(connection.info?.git_commit).replace("midge-", "");
  await goTo(page, "#/");
  await page.getByRole("link", { name: `Midge ${version}`, exact: true }).waitFor();
  await page.getByText("servers checked").waitFor();
  await checks.screenshot(page, "incident-version");
  // A release's version includes its commit, and busy servers have long counts.
  const clipped = await page.getByRole("region", { name: "Servers" }).evaluate((region) => {
    for (const cell of region.querySelectorAll("td.number.optional")) {
      cell.textContent = "1.3.0+0123abcd";
    }
    return region.scrollWidth - region.clientWidth;
  });
  ensure(clipped === 0, `${clipped} pixels of the server table are clipped`);
}

export async function checkIncident(checks: BrowserChecks): Promise<void> {
  await using cluster = await createCluster({ config: "jetstream { status_in_metadata: false }" });
  const connection = await connect({ servers: cluster.urls, reconnect: false });
  const manager = await jetstreamManager(connection, { timeout: waitMillis });
  const leader = await fill(connection, manager);
  const url = cluster.servers.find(({ name }) => name !== leader)?.monitorUrl ?? null;
  for (const width of [1280, 390]) {
    await using page = await checks.open(url, width, refusals);
    await logIn(page, "none", {});
    for (const [name, check] of [
      ["the header shows the version and the commit", checkVersion],
      ["blocked keys are paged, show their message, and are all retried", checkBlockedKeys],
      ["a consumer is reset to a sequence or a time", checkReset],
      [
        "subjects are counted and lead to their messages, and MessagePack is decoded",
        checkSubjects,
      ],
      ["a link repeats a search", checkLink],
      ["a long message is exported and republished whole", checkExport],
    ] as const) {
      await checks.check(`${name}, ${width} pixels wide`, () =>
        check({ checks, page, connection, manager }),
      );
    }
  }
  await connection.close();
}
