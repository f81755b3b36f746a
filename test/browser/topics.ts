// Checks that the subscriptions of an MQTT client are shown and searched as topics, also on a
// phone.

import { once } from "node:events";
import { connect } from "node:net";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { type BrowserChecks, ensure, goTo, logIn, panelOf } from "./browser-checks.ts";
import { packet } from "./mqtt.ts";

const config = `jetstream { store_dir: streams }, mqtt { listen: "127.0.0.1:-1" }`;
const id = "thermostat_0123456789abcdef0123456789abcdef";
const filters = ["commands/#", "v1.0/living room/+", "$share/workers/jobs/#"];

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
}
