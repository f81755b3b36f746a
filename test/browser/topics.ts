// Checks that the subscriptions of an MQTT client are shown and searched as topics, also on a
// phone, and that the deletion of its session says what it deletes.

import { once } from "node:events";
import { connect } from "node:net";
import type { Page } from "playwright-core";
import { publishPacket, RawMqtt } from "../support/raw-mqtt.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  outcome,
  panelOf,
} from "./browser-checks.ts";
import { packet } from "./mqtt.ts";

const config = `jetstream { store_dir: streams }, mqtt { listen: "127.0.0.1:-1" }`;
const id = "thermostat_0123456789abcdef0123456789abcdef";
const filters = ["commands/#", "v1.0/living room/+", "$share/workers/jobs/#"];

/** The device acknowledges nothing, so its messages stay queued. */
async function checkSessionDeletion(page: Page, port: number): Promise<void> {
  await goTo(page, "#/mqtt");
  const dialog = await openDialog(page, "Delete session");
  await dialog.getByText("It has 3 subscriptions and 0 queued messages.").waitFor();
  using publisher = await RawMqtt.connect(port, "publisher");
  for (const number of [1, 2]) {
    publisher.send(publishPacket("commands/on", "1", { qos: 1, id: number }));
    await publisher.next();
  }
  await dialog.getByText("It has 3 subscriptions and 2 queued messages.").waitFor();
  await confirm(dialog, "Delete session");
  await confirm(dialog, "Delete session anyway");
  await outcome(page, "with 3 subscriptions and 2 queued messages.");
}

export async function checkTopics(checks: BrowserChecks): Promise<void> {
  await using server = await ServerProcess.start({ monitoring: true, config });
  const { mqtt } = (await server.page("/varz")) as { mqtt: { port: number } };
  await using device = connect(mqtt.port, "127.0.0.1");
  device.write(packet(0x10, "MQTT", [4, 0, 0, 0], id));
  await once(device, "data");
  device.write(packet(0x82, [0, 1], ...filters.flatMap((filter) => [filter, [1]])));
  device.write(packet(0x33, `devices/${id}/state`, [0, 2], [...Buffer.from("21.5")]));
  await waitUntil("CONNACK, SUBACK and PUBACK", () => device.bytesRead >= 4 + 7 + 4);
  await using page = await checks.open(`http://127.0.0.1:${server.monitoringPort}`, 390);
  await logIn(page, "none", {});
  const ensureFits = async (name: string): Promise<void> => {
    await checks.screenshot(page, name);
    const scrolls = `[...document.querySelectorAll(".scroll")].some((one) => one.scrollWidth > one.clientWidth)`;
    ensure((await page.evaluate(scrolls)) === false, `a table of ${name} is wider than a phone`);
  };
  await checks.check("a client is found by a topic, and its subscriptions are topics", async () => {
    await goTo(page, "#/connections");
    for (const [topic, found] of [
      ["v1.0/living room/lamp", 1],
      ["v1.0/kitchen/+", 0],
      ["commands/+/off", 1],
    ] as const) {
      await page.getByLabel("Subscribed to").fill(topic);
      await panelOf(page, "Connections").getByText(`${found} open`).waitFor();
    }
    await page.getByRole("button", { name: id }).click();
    const cells = page.getByRole("region", { name: "Subscriptions" }).locator("td:first-child");
    await cells.first().waitFor();
    const shown = await cells.allTextContents();
    ensure(shown.toSorted().join() === filters.toSorted().join(), `it shows ${shown}`);
    await ensureFits("mqtt-connection");
  });
  await checks.check("the MQTT page shows subscriptions on a phone", async () => {
    await goTo(page, "#/mqtt");
    await page.getByText("v1.0/living room/+ (QoS 1)").filter({ visible: true }).waitFor();
    await page.getByText("21.5").waitFor();
    await ensureFits("mqtt-sessions");
  });
  await checks.check("the deletion of a session asks again when messages were queued", () =>
    checkSessionDeletion(page, mqtt.port),
  );
}
