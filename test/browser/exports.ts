// Checks that the results of a search are exported completely and without loss, and that an export
// can be cancelled.

import { jetstream } from "@nats-io/jetstream";
import { headers } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { ensure, goTo } from "./browser-checks.ts";
import type { Workplace } from "./workplace.ts";

const messages = 450;
const path = "#/stream/APP/EXPORTED";

interface Line {
  readonly seq: number;
  readonly subject: string;
  readonly hdrs?: string;
  readonly data: string;
}

/** Every hundredth payload is longer than a listing shows. */
function payloadOf(seq: number): Buffer {
  const length = seq % 100 === 0 ? 100_000 : seq - 1;
  return Buffer.from(Uint8Array.from({ length }, (_, at) => (at + seq) % 256));
}

async function fill({ connection, manager }: Workplace): Promise<void> {
  await manager.streams.add({ name: "EXPORTED", subjects: ["größe.*"], storage: "memory" });
  for (let seq = 1; seq <= messages; seq++) {
    const parity = headers();
    parity.set("Parity", seq % 2 === 0 ? "even" : "odd");
    await jetstream(connection).publish(`größe.${seq % 3}`, payloadOf(seq), { headers: parity });
  }
}

async function exportOf(page: Page, query: string): Promise<readonly Line[]> {
  await goTo(page, `${path}?${query}`);
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Export results" }).click(),
  ]);
  const text = await Bun.file(await download.path()).text();
  return text.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as Line]));
}

async function checkResults({ checks, page }: Workplace): Promise<void> {
  const all = Array.from({ length: messages }, (_, at) => at + 1);
  for (const [query, expected] of [
    ["", all],
    ["header=Parity:+even", all.filter((seq) => seq % 2 === 0)],
    ["subject=größe.1&from=40", all.filter((seq) => seq % 3 === 1 && seq >= 40)],
    ["since=2020-01-01T00:00:00Z&until=2120-01-01T00:00:00Z", all],
  ] as const) {
    const lines = await exportOf(page, query);
    ensure(lines.map(({ seq }) => seq).join() === expected.join(), `"${query}" has other results`);
    for (const { seq, subject, hdrs = "", data } of lines) {
      ensure(payloadOf(seq).equals(Buffer.from(data, "base64")), `payload ${seq} differs`);
      ensure(subject === `größe.${seq % 3}` && atob(hdrs).includes("Parity"), `${seq} differs`);
    }
    await page.getByText(`Exported ${expected.length} messages`).waitFor();
  }
  await checks.screenshotBothWidths(page, "exported");
}

async function checkCancelling({ checks, page }: Workplace): Promise<void> {
  await goTo(page, path);
  const released = Promise.withResolvers<void>();
  const steps: number[] = [];
  await page.route("**/dashboard/messages", async (route) => {
    const { whole, from = 1 } = route.request().postDataJSON();
    if (whole === true && steps.push(from) === 2) {
      await released.promise;
    }
    await route.continue();
  });
  await page.getByRole("button", { name: "Export results" }).click();
  await page.getByText(/Exporting: 100 messages.* of 450/).waitFor();
  await checks.screenshotBothWidths(page, "exporting");
  await page.getByRole("button", { name: "Cancel export" }).click();
  released.resolve();
  await page.getByText("The export was cancelled.").waitFor();
  await page.getByRole("button", { name: "Export results" }).click();
  await page.getByText("Exported 450 messages").waitFor();
  await page.unrouteAll({ behavior: "wait" });
  ensure(steps.join() === "1,101,1,101,201,301,401", `the steps began at ${steps}`);
}

async function checkPermission({ pageOf }: Workplace): Promise<void> {
  await using guest = await pageOf("guest");
  await goTo(guest, path);
  await guest.getByRole("button", { name: "Export results" }).click();
  await guest.getByText("Nothing was exported: This user may not publish to").waitFor();
}

export async function checkExports(place: Workplace): Promise<void> {
  await fill(place);
  for (const [name, check] of [
    ["every result of a search is exported without loss", checkResults],
    ["an export shows its progress and can be cancelled", checkCancelling],
    ["an export needs the permission to read messages", checkPermission],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
